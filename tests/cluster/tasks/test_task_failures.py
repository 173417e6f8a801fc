"""A failure is run again at home once for its kind, and none is hidden without a word."""

import pytest

from endless_task import shown
from task_cases import COMMITTED, DISCARDED, TOOLS, USER, TaskLab
from terminal import Terminal

# Only a task has the view among its mounts.
FAILS_AS_TASK = "burn 0.1; ! grep -q '^drover / fuse' /proc/self/mounts"


def run_lines(task_lab: TaskLab, line: str, driver: str) -> list[str]:
    """What 24 such lines print, three at a time."""
    task_lab.clear()
    task_lab.lab.write("n1", f"{TOOLS}/line", line)
    start = {"xargs": f"seq 24 | $run xargs -P3 -n1 task {TOOLS}/line 2> /dev/null",
             "lines": f"seq -f 'task {TOOLS}/line %g' 24 > lines; $run -r n2 -S 3 lines 2> /dev/null"}
    return task_lab.start(start[driver]).communicate(timeout=120)[0].split()


@pytest.mark.gate
@pytest.mark.parametrize("driver", ["xargs", "lines"])
def test_a_status_that_is_the_same_at_home_is_committed_from_then_on(task_lab: TaskLab, driver: str) -> None:
    printed = run_lines(task_lab, "echo $1; exit $((10 + $1 % 2 * 10))", driver)
    assert sorted(map(int, printed)) == list(range(1, 25))
    states = [one.state for one in task_lab.log.attempts()]
    assert states.count(DISCARDED) == 2 and states.count(COMMITTED) >= 16, task_lab.log.attempts()
    assert shown(task_lab.lab, "mosstat", "--last")["tasks"]["unsteady"] == 0


@pytest.mark.parametrize("driver", ["lines", "xargs"])
def test_a_second_run_that_differs_ends_the_tasks_of_its_kind(task_lab: TaskLab, driver: str) -> None:
    run_lines(task_lab, FAILS_AS_TASK, driver)
    assert 1 <= len(task_lab.log.attempts()) <= 3 and {one.state for one in task_lab.log.attempts()} == {DISCARDED}
    report = shown(task_lab.lab, "mosstat", "--last")["tasks"]
    assert report["last_unsteady"].endswith("it has exited with status 1, but its second run has exited with 0")
    assert report["last_unsteady"] in task_lab.lab.out("n1", ["mosstat", "--last"])


def test_a_terminal_is_told_of_it(task_lab: TaskLab) -> None:
    task_lab.clear()
    task_lab.lab.write("n1", f"{TOOLS}/line", FAILS_AS_TASK)
    script = f"seq 6 | $run xargs -n1 task {TOOLS}/line; read line"
    terminal = Terminal(task_lab.lab, *task_lab.command(script, "mosrun --tasks=all"), user=USER)
    try:
        terminal.expect("a failed task was run again")
    finally:
        terminal.close()


def test_a_failure_on_a_stale_fact_is_only_a_conflict(task_lab: TaskLab) -> None:
    task_lab.clear()
    # No hint tells of a change through another name, in a directory that no task has seen.
    task_lab.result(task_lab.start("""mkdir d; echo 0 > d/real; ln d/real status; $run sh -c '
        for n in 1 0; do echo $n > d/real; task -c "read n < status; exit \\$((n != $n))"; done'"""))
    assert shown(task_lab.lab, "mosstat", "--last")["tasks"]["unsteady"] == 0
    assert {one.state for one in task_lab.log.outcomes()} == {COMMITTED}
