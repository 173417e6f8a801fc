"""Where a move that goes wrong costs a body, it costs a process whose memory is kept
(mosrun --keep-memory) no more than the work since it left.

The steps are those at which the first table of docs/internals/fault-matrix.md has a body lost, but for the
death of its deputy, which ends P. A run writes the table as observed into the build directory and
compares it with the document's.
"""

import re
import signal
import subprocess
import time

import pytest

from computing_job import ComputingJob, shown
from fault_cases import (Bench, MATRIX, Observation, all_cases, chosen_cases, clean_up, documented, heal,
                         names_node)
from lab import BIN, wait_until
from faults.test_failed_moves import cells

pytestmark = [pytest.mark.matrix, pytest.mark.slow]

ACTIONS = ("fail", "kill", "cut")
DOCUMENTED = cells(MATRIX.read_text())
CASES = [case for case in all_cases()
         if re.search("lost|recovered", DOCUMENTED[case.move, case.point][case.action])
         and not (case.action == "kill" and case.point.startswith("deputy."))]
# Seconds until it runs again: until the silence is noticed, and until its body has surely ended.
SETTLED = 40


def observe_kept(fault_lab, case):
    """Runs a case with a process that computes, and has no effect."""
    seen = Observation()
    lab = fault_lab.lab
    fault_lab.prepare({case.node: case.fault})
    job = ComputingJob(fault_lab, str(case))
    hit = f"fault point {case.point}: "
    try:
        for node in case.before:
            job.migrate(node)
        began = time.monotonic()
        mover = lab.popen("n1", ["mosmigrate", job.pid, case.target])
        if case.action == "cut":
            wait_until(lambda: hit in fault_lab.log(case.node).read_text(), what=hit, timeout=15)
            lab.cut(*case.links)
        _, seen.words = mover.communicate(timeout=SETTLED)
        seen.status = mover.returncode
        seen.outcome = settle(fault_lab, job, case, began + SETTLED)
        seen.seconds = time.monotonic() - began
        seen.stderr = job.error()
        if seen.outcome != "lost":
            job.finish()
        elif job.process.returncode != 128 + signal.SIGKILL:
            seen.problem = f"it ended with {job.process.returncode}"
    except (AssertionError, TimeoutError, RuntimeError, subprocess.TimeoutExpired) as problem:
        seen.problem = f"{type(problem).__name__}: {problem}"
    finally:
        seen.hit = hit in fault_lab.log(case.node).read_text()
        heal(fault_lab, case)
    return clean_up(fault_lab, seen)


def settle(fault_lab, job, case, deadline):
    """Waits until it has ended or is served where it is, and home has heard of that."""
    served, grown = None, 0
    while time.monotonic() < deadline:
        if job.process.poll() is not None:
            return "lost"
        row = shown(job.lab, job.pid)
        if row and row["recoveries"] > 0:
            return "recovered"
        if row and row["state"] == "home":
            assert fault_lab.where_it_runs() == "home"
            if "the process resumes at home from where it left" in job.error():
                return "goes on"
            return "moved" if case.target == "home" else "stays"
        # Its deputy tells of its calls every second: of some when it hears no more.
        grown = grown + 1 if row and row["state"] == "away" and row["calls"] != served else 0
        if grown > 3:
            where = fault_lab.where_it_runs()
            return {case.target: "moved", case.source: "stays"}.get(where, f"on {where}")
        served = row and row["calls"]
        time.sleep(1.5)
    return "hangs"


@pytest.fixture(scope="module")
def bench(request):
    made = Bench(chosen_cases(request), observe=observe_kept, program="computes", lease=8)
    yield made
    made.close()


def row_of(case):
    return f"{case.move}: {case.point}"


@pytest.mark.parametrize("case", CASES, ids=str)
def test_a_kept_process_is_not_lost(bench, case):
    seen = bench.result(case)
    try:
        assert seen.hit, "the step was not reached"
        assert not seen.problem
        assert not seen.left
        assert seen.outcome in ("goes on", "stays", "moved", "recovered") or case.costs_the_deputy
        outcomes = documented(ACTIONS)[row_of(case)][case.action].split(" or ")
        if seen.outcome == "recovered":
            assert case.action == "cut"
            return
        if seen.outcome in ("goes on", "lost"):
            assert names_node(seen.stderr, r"\d+")
        else:
            assert not re.search("drover:", seen.stderr)
        assert seen.outcome in outcomes
    except AssertionError:
        print(f"{case}: {seen}".replace("\\n", "\n"))
        raise


def test_the_table_has_every_case(bench, request):
    chosen = {item.callspec.params["case"] for item in request.session.items
              if item.module is request.module and hasattr(item, "callspec")}
    lines = ["| move and step | it fails | its program is killed | the link is cut |",
             "| --- | --- | --- | --- |"]
    for row in dict.fromkeys(map(row_of, CASES)):
        of = {case.action: case for case in CASES if row_of(case) == row}
        found = [bench.result(of[action]).outcome if of.get(action) in chosen else "-"
                 for action in ACTIONS]
        lines.append(f"| {row} | {' | '.join(found)} |")
    (BIN.parent / "kept-matrix.md").write_text("\n".join(lines) + "\n")
    assert set(documented(ACTIONS)) == set(map(row_of, CASES))
