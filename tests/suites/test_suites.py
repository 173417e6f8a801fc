"""Test suites that others wrote give the same verdicts under moves, cuts and node kills as in a plain run."""

import math
import os
import random
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from disturbed_run import DisturbedRun, start
from foreign_suites import SUITES, Suite
from lab import Lab

SEED = os.environ.get("DROVER_SUITES_SEED", "1")
KILLS_EACH = math.ceil(int(os.environ.get("DROVER_SUITES_KILLS", 200)) / len(SUITES))
# Without any output, a run counts as hung.
SECONDS_OF_SILENCE = 240
# Some suites are seldom away when a kill is due.
MOST_RUNS = 2 * KILLS_EACH + 1


def disturb_to_the_end(run: DisturbedRun, counts: Counter[str], kills: int) -> None:
    size, grown = 0, time.monotonic()
    while not run.is_over():
        run.disturb(may_kill=counts["kills"] < kills)
        if (now := run.log.stat().st_size) > size:
            size, grown = now, time.monotonic()
        assert time.monotonic() - grown < SECONDS_OF_SILENCE, f"it hangs: {run.log}"
    run.clear_away()


def compare_runs(lab: Lab, suite: Suite, dice: random.Random, logs: Path, counts: Counter[str]) -> list[str]:
    """Gives the differences. At least one run is whole: the last one loses no node if none was before."""
    status = start(lab, suite, 0, logs / "plain").wait()
    expected = suite.verdicts((logs / "plain").read_text(errors="replace"))
    assert expected.total() >= 10, f"it has not run: {logs}/plain"
    differences = []
    while not counts["whole runs"] or (counts["kills"] < KILLS_EACH and counts["runs"] < MOST_RUNS):
        counts["runs"] += 1
        run = DisturbedRun(lab, suite, dice, logs / str(counts["runs"]), counts)
        disturb_to_the_end(run, counts, KILLS_EACH)
        is_whole = run.output_before_loss is None
        seen = suite.verdicts(run.output() if run.output_before_loss is None else run.output_before_loss)
        counts.update({"verdicts": seen.total(), "whole runs": int(is_whole)})
        differences += [f"{run.log}: {name}: {verdict}" for name, verdict in seen - expected]
        if is_whole and (run.process.returncode, seen.total()) != (status, expected.total()):
            differences.append(f"{run.log}: status {run.process.returncode}, {seen.total()} verdicts")
    return differences


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("name", SUITES)
def test_its_verdicts_are_those_of_a_plain_run(name: str, tmp_path: Path,
                                               record_property: Callable[[str, object], None]) -> None:
    counts: Counter[str] = Counter()
    with Lab(3) as lab:
        try:
            differences = compare_runs(lab, SUITES[name], random.Random(f"{SEED} {name}"), tmp_path, counts)
        finally:
            record_property("counts", dict(counts))
            (tmp_path / "daemons").write_text(lab.daemon_logs())
    assert not differences, f"with DROVER_SUITES_SEED={SEED}:\n" + "\n".join(differences)
    assert counts["moves"] > 0
