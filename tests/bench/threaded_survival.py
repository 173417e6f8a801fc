#!/usr/bin/python3
"""Switches off the node of a program with threads at a random moment, and compares its result with a run at home."""

import argparse
import random
import re
import shutil
import sys
import time
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "cluster"))
from lab import Lab, wait_until  # noqa: E402

USER, WORK = 1000, "/var/tmp/threaded"
LONGEST_RUN_SECONDS = 300


@dataclass(frozen=True)
class Program:
    command: str  # {} stands for mosrun; the result goes to the file `out`
    result: str = "cat out"  # prints what is the same in each run


PROGRAMS = {
    "java": Program("{} java -XX:-UsePerfData Collatz | cat >out"),
    "go": Program("{} ./search | cat >out"),
    "go-test": Program("{} ./search.test -test.v -test.parallel 4 >out",
                       r"grep -E -- '--- |_test.go|^PASS' out | sed 's/ (.*s)//' | sort"),
    "node": Program(f"{{}} {shutil.which('node')} workers.js | cat >out"),
    "python": Program("{} /usr/bin/python3 packer.py part* | cat >out"),
    "queue": Program("{} ./queue >out", "sort out"),
    "xz": Program("{} xz -T4 -3 --block-size=1M -c short >out"),
    "xz-pipes": Program("cat short | {} xz -T4 -3 --block-size=1M | cat >out"),
    "zstd": Program("{} zstd -T4 -15 -B1M -f short -o out 2>log"),
    "x264": Program("{} x264 --threads 4 --preset slow -o out film.y4m 2>log"),
    "rav1e": Program("{} rav1e --threads 4 --tiles 4 -s 10 -l 40 -y -o out film.y4m 2>log"),
    "povray": Program("{} povray +WT4 -D +W320 +H240 +FP +Oout.ppm scene.pov 2>log", "tail -c 230400 out.ppm"),
}


def run(lab: Lab, program: Program, mosrun: str, kill_after: float | None = None) -> tuple[float, bool, str]:
    """Gives the seconds that it has been away, whether it has succeeded, and a digest of its result."""
    script = f"cd {WORK}; rm -f out*; set -o pipefail; {program.command.format(mosrun)} && {program.result} | sha256sum"
    job = lab.popen("n1", ["env", f"HOME={WORK}", "bash", "-c", script], user=USER)
    if mosrun:
        wait_until(lambda: job.poll() is not None or " away " in lab.out("n1", ["mosps"]), timeout=60)
    began = time.monotonic()
    if kill_after is not None:
        time.sleep(kill_after)
        lab.kill("n2")
    while job.poll() is None and time.monotonic() - began < LONGEST_RUN_SECONDS:
        time.sleep(0.05)
    seconds = time.monotonic() - began
    lab.exec("n1", ["pkill", "-KILL", "-u", USER], check=False)
    return seconds, job.wait() == 0, job.communicate()[0]


def try_program(lab: Lab, name: str, rounds: int, dice: random.Random) -> tuple[int, int]:
    """Gives how often it has survived, and how often its result was wrong. A loss that it has not met is repeated."""
    program = PROGRAMS[name]
    seconds, succeeded, expected = run(lab, program, "")
    assert succeeded, f"{name} fails at home"
    log, other_log = (Path(f"/proc/{lab.status()[node]['init']}/root/var/log/drover/migrated.log")
                      for node in ("n1", "n3"))
    losses = survived = wrong = 0
    for _ in range(3 * rounds):
        logged, other_logged, moment = len(log.read_text()), len(other_log.read_text()), dice.uniform(0, seconds)
        took, succeeded, result = run(lab, program, "mosrun -l -r n2", moment)
        news = log.read_text()[logged:]
        lab.start("n2")
        wait_until(lambda: lab.exec("n1", ["mosrun", "-r", "n2", "true"], user=USER, check=False).returncode == 0)
        if succeeded and result == expected and "recovered" not in news:
            continue
        losses += 1
        survived += succeeded
        wrong += succeeded and result != expected
        print(f"{name}: lost after {moment:.1f} s of {seconds:.1f}, ended after {took:.1f} s and",
              f"{news.count('replay failed')} failed replays:",
              "LOST" if not succeeded else "right" if result == expected else "WRONG", flush=True)
        if not succeeded or news.count("replay failed") > 1:
            reasons = re.findall(r"(?:rerun|replay failed): .*", news + other_log.read_text()[other_logged:])
            print(*dict.fromkeys(reasons), sep="\n", file=sys.stderr)
        if losses == rounds:
            break
    print(f"| `{name}` | {losses} | {survived} | {wrong} |", flush=True)
    return losses - survived, wrong


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="*", default=list(PROGRAMS), help=f"of {', '.join(PROGRAMS)}")
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    with Lab(3, conf=["hold-seconds = 10", "lease-seconds = 8"], report_cpus="8,8,8") as lab:
        lab.exec("n1", ["install", "-d", "-o", USER, WORK])
        prepare = Path(__file__).resolve().parent / "threaded/prepare"
        lab.exec("n1", ["env", "-C", WORK, f"HOME={WORK}", "PATH=/usr/bin", prepare], user=USER, timeout=300)
        outcomes = [try_program(lab, name, arguments.rounds, random.Random(f"{name} {arguments.seed}"))
                    for name in arguments.programs]
    return int(any(wrong for _, wrong in outcomes))


if __name__ == "__main__":
    sys.exit(main())
