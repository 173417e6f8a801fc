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
@pytest.mark.unsanitized  # a slower server counts as a slow link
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


@pytest.mark.without_tsan  # a slower server counts as a slow link
def test_programs_that_mostly_read_soon_stay(office: TaskLab) -> None:
    office.clear("for i in $(seq 30); do head -c 20M /dev/zero > ../data$i; done")
    office.result(office.start("each 30 3 'md5sum ../data$0'", "mosrun"))
    assert 0 < len(office.log.attempts()) < 12


@pytest.mark.unsanitized  # a slower server counts as a slow link
def test_long_programs_are_moved_after_a_short_trial(office: TaskLab) -> None:
    office.clear()
    office.start(BURN + "each 2 2 'exec perl ../burn 600'", "mosrun")
    wait_until(lambda: any(job["state"] == "away" for job in shown(office.lab, "mosps")), 40, "one is moved", 0.3)
    assert [(one.state, one.why) for one in office.log.attempts()] == [
        (DISCARDED, " (time): it needs over 2 s of CPU time")]


@pytest.mark.unsanitized  # a slower server counts as a slow link
def test_only_an_earlier_run_of_the_same_command_extends_the_trial(office: TaskLab) -> None:
    script = "for n in 0.5 1.5 1.5 3 3; do echo $n | $run xargs perl ../burn; done"
    run(office, script, "mosrun -r n2 --tasks=auto")
    assert [one.state for one in office.log.attempts()] == [COMMITTED] * 3 + [DISCARDED, COMMITTED]


def test_a_listed_program_does_not_become_one_task(office: TaskLab) -> None:
    run(office, "seq 12 > list; echo list | $run xargs -I@ xargs -a @ -P4 -n1 perl ../burn 0.3")
    assert len(office.log.outcomes("perl")) > 3 and not office.log.outcomes("xargs")


@pytest.mark.gate
def test_the_children_of_a_script_are_no_tasks(office: TaskLab) -> None:
    sweep = """for $p (1 .. 3) { system "echo $p > config";
        fork or exec "task", "-c", "cat config; perl ../burn 0.7"; select undef, undef, undef, 0.5 } 1 while wait > 0"""
    assert run(office, f"$run perl -e '{sweep}'")[:3] == ["1", "2", "3"]
    assert office.log.attempts() == []
    assert "task-parents" in shown(office.lab, "mosstat", "--last")["tasks"]["none_why"]


def test_the_report_suggests_all_for_a_driver_of_the_users_own(lab: Callable[..., Lab]) -> None:
    office = TaskLab(lab, report_cpus="1,8", conf=["task-parents = make"])
    office.lab.exec("n1", ["mosctl", "tune", "freeze=60"])
    run(office, "each 24 4 'exec perl ../burn 0.06'")
    assert office.log.attempts() == []
    assert "--tasks=all, if the commands of xargs" in office.lab.out("n1", ["mosstat", "--last"])
    run(office, "each 12 1 'exec perl ../burn 0.06'")
    assert "advice" not in shown(office.lab, "mosstat", "--last")["tasks"]
    run(office, "seq 24 | mosrun --tasks=all xargs -P4 -n1 perl ../burn 0.06")
    followed = shown(office.lab, "mosstat", "--last")["tasks"]
    assert followed["committed"] > 0 and "advice" not in followed


@pytest.mark.installed
def test_a_desktop_login_has_tasks_and_a_sandbox_is_told_why_not(office: TaskLab) -> None:
    def run_under(options: str) -> None:
        office.clear()
        launcher = f"setpriv --reuid 1000 --regid 1000 --clear-groups {options} mosrun --tasks=all"
        office.result(office.start("each 4 2 :", launcher, user=0))

    run_under("--inh-caps +wake_alarm --ambient-caps +wake_alarm")
    assert {one.state for one in office.log.outcomes()} == {COMMITTED}
    run_under("--no-new-privs")
    assert "none: task: it runs in a container or sandbox" in office.lab.out("n1", ["mosstat", "--last"])


@pytest.mark.parametrize("grade", [
    "timeout 1.5 python3 ../solve > /dev/null && echo OK",
    "python3 ../solve | bash -c \"read -t 1.5 && echo OK; cat\"",
], ids=["signal", "wait"])
@pytest.mark.unsanitized  # its limit is 1.5 s
def test_a_time_limit_within_a_task_does_not_count_the_link(lab: Callable[..., Lab], grade: str) -> None:
    # Python's start takes over 50 round trips, so the delay alone exceeds the limit, however fast the machine is.
    office = TaskLab(lab, report_cpus="1,8", rtt=40)
    script = f"""echo 'import asyncio, decimal, unittest, email.message, csv; print()' > ../solve
        each 2 2 '{grade}; true'"""
    assert run(office, script, "mosrun --tasks=all")[:2] == ["OK", "OK"]
    assert any("(timer)" in one.why for one in office.log.attempts())
    assert {one.command for one in office.log.attempts()} == {"task"}


def test_a_node_is_not_sent_what_a_job_has_read_that_may_not_use_it(lab: Callable[..., Lab]) -> None:
    def received(node: str) -> int:
        return int(office.lab.out(node, ["sh", "-c", "cat /sys/class/net/*/statistics/rx_bytes | sort -n | tail -1"]))

    office = TaskLab(lab, 4, report_cpus="1,8,8,8", conf=["use-own-files = no"])
    for node in "n3", "n4":
        wait_until(lambda: office.lab.out("n1", ["mosbestnode", "-j", node], check=False) == node, 30, "it is open")
    # What home guesses of the shell's own files depends on its speed, and varies by over 1 MB.
    office.lab.exec("n1", ["sh", "-ec", "for n in $(seq 16); do head -c 1M /dev/urandom > /home/data$n; done"])
    used = {}
    for node, script in ("n4", ":"), ("n2", "cksum /home/data*"), ("n3", ":"):
        before = received(node)
        run(office, f"each 3 1 '{script}' > /dev/null", f"mosrun --tasks=all -j {node}")
        used[node] = received(node) - before
    assert used["n2"] > 16 << 20 and used["n3"] < used["n4"] + (3 << 20), used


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
    # One whose exec is missed is not looked at.
    assert len(moves()) - known <= 3


def test_a_search_through_a_tree_is_soon_discarded(office: TaskLab) -> None:
    run(office, "each 3 3 'exec find /usr/include /usr/share -size +9G'")
    assert {one.why for one in office.log.attempts()} == {" (size): it does little but search directories"}
