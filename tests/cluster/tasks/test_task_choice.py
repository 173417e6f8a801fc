"""Which programs become tasks with the default settings."""

from collections.abc import Callable

import pytest

from endless_task import shown
from lab import Lab, wait_until
from task_cases import COMMITTED, DISCARDED, TaskLab, assert_same

# Uses so many seconds of CPU time.
BURN = "echo 'until ((times)[0] > $ARGV[0]) { $x++ for 1 .. 1e5 }' > ../burn\n"


@pytest.fixture
def office(lab: Callable[..., Lab]) -> TaskLab:
    """A new one has learned nothing."""
    return TaskLab(lab, report_cpus="1,8")


def run(office: TaskLab, script: str, launcher: str = "mosrun") -> list[str]:
    office.clear()
    return office.result(office.start(BURN + script, launcher))


@pytest.mark.gate
def test_make_and_xargs_use_tasks_by_themselves(office: TaskLab) -> None:
    script = r"""printf 'all: $(shell seq 8)\n$(shell seq 8):\n\t@perl ../burn 0.1; echo $@ > $@\n' > Makefile
        $run make -j4; each 8 4 'perl ../burn 0.1; gzip -n $0'"""
    plain = run(office, script, "")
    assert_same(run(office, script), plain, office.log)
    for command in "sh", "task":
        assert {one.state for one in office.log.outcomes(command)} == {COMMITTED}, office.log.attempts()


def test_programs_that_run_one_at_a_time_stay(office: TaskLab) -> None:
    run(office, "each 4 1 'perl ../burn 0.1'")
    assert office.log.attempts() == []


def test_tiny_programs_soon_stay(office: TaskLab) -> None:
    run(office, "each 500 4 :")
    assert len(office.log.attempts()) < 50


def test_programs_that_mostly_read_soon_stay(office: TaskLab) -> None:
    office.clear("for i in $(seq 30); do head -c 20M /dev/zero > ../data$i; done")
    office.result(office.start("each 30 3 'md5sum ../data$0'", "mosrun"))
    assert 0 < len(office.log.attempts()) < 12


def test_long_programs_are_moved_after_a_short_trial(office: TaskLab) -> None:
    office.clear()
    office.start(BURN + "each 2 2 'exec perl ../burn 600'", "mosrun")
    wait_until(lambda: any(job["state"] == "away" for job in shown(office.lab, "mosps")), 40, "one is moved", 0.3)
    assert [(one.state, one.why) for one in office.log.attempts()] == [
        (DISCARDED, " (time): it needs over 2 s of CPU time")]


def test_a_sibling_that_has_ended_extends_the_trial(office: TaskLab) -> None:
    run(office, "echo 0.5 0.5 3 | $run xargs -P3 -n1 perl ../burn")
    assert {one.state for one in office.log.attempts()} == {COMMITTED}


def test_a_driver_does_not_become_one_task(office: TaskLab) -> None:
    for _ in range(2):
        run(office, "seq 12 > list; $run sh -c 'perl ../burn 0.2 | xargs -a list -P4 -n1 perl ../burn 0.3 < list'")
        assert len(office.log.outcomes("perl")) > 3


def test_a_script_that_gives_its_programs_time_to_start_can_count_on_that(office: TaskLab) -> None:
    sweep = """for p in 1 2 3; do echo $p > config; task -c "cat config; perl ../burn 1.5" & sleep 1; done; wait"""
    assert run(office, f"$run sh -c '{sweep}'")[:3] == ["1", "2", "3"], office.log.attempts()


@pytest.mark.unsanitized  # tasks so brief would not pay
def test_after_a_failure_its_siblings_run_only_once(office: TaskLab) -> None:
    run(office, "each 30 3 'perl ../burn 0.1; [ $(($0 % 2)) = 0 -o $0 -lt 16 ]'")
    assert 1 <= sum(one.state == DISCARDED for one in office.log.attempts()) <= 3


@pytest.mark.unsanitized  # moves of runs so brief would not pay
def test_brief_runs_that_stay_are_not_moved_for_the_long_runs_of_their_program(office: TaskLab) -> None:
    def moves() -> list[str]:
        return [move["reason"] for move in shown(office.lab, "mosstat", "--moves", 1000)]

    office.lab.exec("n1", ["mosctl", "tune", "freeze=0.02"])
    run(office, "seq 12 | $run xargs -P4 -n1 perl ../burn 0.5", "mosrun --tasks=off")
    assert any(reason.startswith("at exec") for reason in moves())
    failing = "seq {} | $run xargs -P8 -n1 perl -e 'select(undef, undef, undef, 0.1); exit 1'"
    run(office, failing.format(8))
    known = len(moves())
    run(office, failing.format(80))
    # The first has no sibling and is not looked at, nor is one whose exec is missed.
    assert len(moves()) - known <= 3


def test_a_search_through_a_tree_is_soon_discarded(office: TaskLab) -> None:
    run(office, "each 3 3 'exec find /usr/include /usr/share -size +9G'")
    assert {one.why for one in office.log.attempts()} == {" (size): it does little but search directories"}
