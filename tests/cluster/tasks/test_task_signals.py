"""Signals and terminals reach a task as they would its process."""

import time
from collections.abc import Callable

import pytest

from lab import wait_until
from task_cases import COMMITTED, DISCARDED, RUNS_TO_CATCH, SPIN, USER, WITH_TASKS, TaskLab
from terminal import Terminal

FOREVER = "while :; do :; done"
# Becomes `spin` once it handles signals, and starts a child that does too. Each says what it got.
SOLVER = r"""cat > solve <<'E'
$| = 1;
$SIG{$_} = sub { $got ||= shift } for qw(TERM INT USR1 XCPU);
unless ($child = fork) { $0 = "spin"; 1 until $got; print "child: $got\n"; exit }
1 until $got;
select undef, undef, undef, 0.1;
kill XCPU => $child; wait;
print "best so far: $got\n";
E
"""


def send(task_lab: TaskLab, signal: str, to_group: bool = False) -> Callable[[], None]:
    def meanwhile() -> None:
        task_lab.wait_for_spin()
        task_lab.out(f"kill -{signal} " + ("-$(cat ../group)" if to_group else "$(pgrep -P $(cat ../group))"))
    return meanwhile


def in_own_group(script: str) -> str:
    return f"""setsid -w $run sh -c 'trap : TERM; echo $$ > ../group; task -c "$0"; echo status $?' '{script}'"""


@pytest.mark.gate
@pytest.mark.parametrize("signal, to_group", [("TERM", True), ("TERM", False), ("USR1", False)])
def test_a_handled_signal_reaches_whom_it_was_sent_to(task_lab: TaskLab, signal: str, to_group: bool) -> None:
    result = task_lab.compare(SOLVER + in_own_group("exec perl solve"), COMMITTED,
                              meanwhile=send(task_lab, signal, to_group))
    assert result[:2] == [f"child: {signal if to_group else 'XCPU'}", f"best so far: {signal}"]


def test_a_fatal_signal_leaves_what_was_done(task_lab: TaskLab) -> None:
    task_lab.compare(in_own_group(f"echo begun | tee f; exec {SPIN}"), COMMITTED, meanwhile=send(task_lab, "TERM"))


def test_a_handler_may_exit_with_a_failure(task_lab: TaskLab) -> None:
    script = f'trap "wait; echo cleaned > f; exit 3" TERM; {SPIN} & wait'
    task_lab.compare(in_own_group(script) + " 2>/dev/null", COMMITTED, meanwhile=send(task_lab, "TERM", to_group=True))


def test_an_interrupted_make_leaves_no_unfinished_target(task_lab: TaskLab) -> None:
    script = rf"""printf 'SHELL = task\nout:\n\t@echo half > out; {SPIN}\n' > Makefile
        setsid -w $run sh -c 'echo $$ > ../group; exec make' 2> /dev/null"""
    task_lab.compare(script, DISCARDED, meanwhile=send(task_lab, "INT", to_group=True))


def test_a_long_recipe_that_is_terminated_says_that_its_work_is_lost(task_lab: TaskLab) -> None:
    def terminate_late() -> None:
        task_lab.wait_for_spin()
        time.sleep(3)
        task_lab.out("kill -TERM -$(cat ../group)")

    script = rf"""printf 'SHELL = task\nout:\n\t@trap "echo saved > state" TERM; {SPIN}\n' > Makefile
        setsid -w $run sh -c 'echo $$ > ../group; exec make' 2>&1 | cat > ../said"""
    task_lab.run(script, WITH_TASKS, "", USER, terminate_late)
    assert "ended by signal 15; anything that it saved is lost" in task_lab.out("cat ../said"), task_lab.log.attempts()


def test_sigkill_ends_the_task_on_its_node(task_lab: TaskLab) -> None:
    task_lab.compare(in_own_group(f"exec {SPIN}"), DISCARDED, meanwhile=send(task_lab, "KILL"))
    task_lab.wait_for_no_task()


def test_timeout_around_a_task(task_lab: TaskLab) -> None:
    task_lab.compare(f"""$run timeout 2 task -c 'trap "echo best so far; exit" TERM; {FOREVER}' | cat""", COMMITTED)


@pytest.mark.gate
def test_the_group_that_a_task_makes_can_be_signaled(task_lab: TaskLab) -> None:
    def kill_group() -> None:
        task_lab.wait_for_spin()
        task_lab.out("kill -TERM -$(pgrep -x task)")

    script = f"ln -s /usr/bin/timeout task; child ./task 60 sh -c '{SPIN}; echo late > answer' 2> /dev/null"
    task_lab.compare(script, COMMITTED, meanwhile=kill_group)


def test_timeout_inside_a_task(task_lab: TaskLab) -> None:
    task_lab.compare(f"""one 'timeout 0.5 sh -c "{FOREVER}"; echo $?; timeout 60 echo in time'""", COMMITTED)


def at_a_terminal(task_lab: TaskLab, script: str, expected: str, person: Callable[[Terminal], object]) -> None:
    for _ in range(RUNS_TO_CATCH):
        task_lab.clear()
        task_lab.out(SOLVER + f"cat > script <<'E'\n{script}\nE")
        shell = task_lab.command("TERM=xterm PS1='$ ' exec bash --norc -i", WITH_TASKS)
        terminal = Terminal(task_lab.lab, *shell, user=USER)
        try:
            terminal.expect(r"^\$")
            terminal.line("$run sh -c 'trap : INT; task script; echo status $?'")
            person(terminal)
            terminal.expect("^status 0$")
        finally:
            terminal.close()
        if task_lab.log.outcomes() and not task_lab.log.has_collided():
            break
    assert [one.state for one in task_lab.log.outcomes()] == [expected], task_lab.log.attempts()


def test_output_to_a_terminal(task_lab: TaskLab) -> None:
    at_a_terminal(task_lab, "[ -t 0 -a -t 1 -a -t 2 ] && tput cols; ls; echo error >&2", COMMITTED,
                  lambda terminal: terminal.expect(r"^80\nscript\s+solve\nerror$"))


@pytest.mark.parametrize("source", ["", "< /dev/tty"])
def test_input_from_a_terminal(task_lab: TaskLab, source: str) -> None:
    def person(terminal: Terminal) -> None:
        terminal.expect("^name:$")
        terminal.line("Anna")
        terminal.expect("^hello Anna$")
    at_a_terminal(task_lab, f"echo name:; read name {source}; echo hello $name", DISCARDED, person)


def test_ctrl_c(task_lab: TaskLab) -> None:
    def person(terminal: Terminal) -> None:
        task_lab.wait_for_spin()
        terminal.keys("C-c")
        terminal.expect("child: INT\nbest so far: INT$")
    at_a_terminal(task_lab, "exec perl solve", COMMITTED, person)


def test_ctrl_z(task_lab: TaskLab) -> None:
    def person(terminal: Terminal) -> None:
        task_lab.wait_for_spin()
        terminal.keys("C-z")
        terminal.expect("Stopped")
        wait_until(lambda: not task_lab.lab.processes("n2", ["spin"]), what="nothing computes")
        wait_until(lambda: task_lab.out("ps -o state= -C task") == "T", what="the process is stopped")
        terminal.line("touch go; fg")
    at_a_terminal(task_lab, f"echo once >> f; {SPIN}", DISCARDED, person)
    assert task_lab.out("cat f") == "once"
