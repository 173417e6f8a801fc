"""Runs many jobs for an hour, and checks that Drover's memory, descriptors and disk use level off (../README.md)."""

import argparse
import json
import os
import signal
import sys
import threading
from pathlib import Path
from typing import Any

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "cluster"))
os.environ.setdefault("MOSLAB_TEST_PREFIX", f"uptime{os.getpid()}")
import verdict  # noqa: E402
from cluster import Cluster  # noqa: E402
from lab import Lab  # noqa: E402
from run import Run  # noqa: E402

SAVE_EVERY_S = 60


def main() -> int:
    options = parse()
    if not options.judge:
        soak(options)
    record = json.loads(options.report.read_text())
    problems = record["problems"] + verdict.problems(record)
    print(verdict.table(record), f"problems: {len(problems)}", *problems, sep="\n")
    return 1 if problems else 0


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("tests/soak/uptime", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="the length of the run (60)")
    parser.add_argument("--jobs", type=int, help="the number of jobs (20,000 for each hour)")
    parser.add_argument("--cpus", default="0.4,0.2,0.2", help="the CPUs of the three nodes (%(default)s)")
    parser.add_argument("--report", type=Path, default=Path("uptime.json"), help="where the samples go (%(default)s)")
    parser.add_argument("--judge", action="store_true", help="run nothing, and judge an existing report")
    return parser.parse_args()


def soak(options: argparse.Namespace) -> None:
    """Writes the report, also every minute and after an interrupt, and keeps the daemons' logs beside it."""
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: sys.exit(130))
    options.report.parent.mkdir(parents=True, exist_ok=True)
    with Lab(3, cpus=options.cpus, loadd=True) as lab:
        cluster = Cluster(lab)
        run = Run(cluster, options.minutes * 60, options.jobs or round(options.minutes * 20_000 / 60))
        over = threading.Event()

        def save_now_and_then() -> None:
            while not over.wait(SAVE_EVERY_S):
                save(run.record(), options.report)
        saver = threading.Thread(target=save_now_and_then)
        saver.start()
        try:
            run.run()
        finally:
            over.set()
            saver.join()
            save(run.record(), options.report)
            cluster.keep_logs(options.report.with_suffix(".logs"))


def save(record: dict[str, Any], path: Path) -> None:
    draft = path.with_suffix(".new")
    draft.write_text(json.dumps(record) + "\n")
    draft.replace(path)


if __name__ == "__main__":
    sys.exit(main())
