"""Signals and terminals reach a task as they would its process."""

from collections.abc import Callable

import pytest

from lab import wait_until
from task_cases import COMMITTED, DISCARDED, RUNS_TO_CATCH, SPIN, USER, WITH_TASKS, TaskLab
from terminal import Terminal

# Its handler of SIGINT begins by restoring the default action.
UNTIL_MAKE_ENDS = "while grep -q '^SigCgt:.*[2367abef]$' /proc/$(cat ../group)/status; do :; done"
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


@pytest.mark.gate
def test_a_signal_may_follow_one_to_the_group_at_any_moment(task_lab: TaskLab) -> None:
    """As when make passes on the SIGTERM that its whole group has got."""
    script = r"""cat > solve <<'E'
$SIG{TERM} = sub {};
$SIG{USR1} = sub { $done = 1 };
unless ($child = fork) { $0 = "spin"; 1 until $done; exit }
1 until $done;
kill USR1 => $child; wait;
print "saved\n";
E
"""

    def meanwhile() -> None:
        task_lab.wait_for_spin()
        task_lab.out("""perl -MTime::HiRes=time,sleep -e '($group, $task) = @ARGV; $end = time + 0.5;
            kill TERM => -$group and sleep 0.0001 while time < $end;
            kill USR1 => $task' $(cat ../group) $(pgrep -P $(cat ../group))""")
    assert task_lab.compare(script + in_own_group("exec perl solve"), COMMITTED, meanwhile=meanwhile)[0] == "saved"


def test_a_fatal_signal_leaves_what_was_done(task_lab: TaskLab) -> None:
    task_lab.compare(in_own_group(f"echo begun | tee f; exec {SPIN}"), COMMITTED, meanwhile=send(task_lab, "TERM"))


def test_a_handler_may_exit_with_a_failure(task_lab: TaskLab) -> None:
    script = f'trap "wait; echo cleaned > f; exit 3" TERM; {SPIN} & wait'
    task_lab.compare(in_own_group(script) + " 2>/dev/null", COMMITTED, meanwhile=send(task_lab, "TERM", to_group=True))


def test_an_interrupted_make_leaves_no_unfinished_target(task_lab: TaskLab) -> None:
    """Only a failure is compared. Make ends by the signal, or with 2 if it has just reaped the recipe."""
    script = rf"""printf 'SHELL = task\nout:\n\t@echo half > out; {SPIN}\n' > Makefile
        ! setsid -w $run sh -c 'echo $$ > ../group; exec make' 2> /dev/null"""
    task_lab.compare(script, COMMITTED, meanwhile=send(task_lab, "INT", to_group=True))


def interrupt_make(task_lab: TaskLab, recipe: str, kill: str, prepare: str = "", state: str = COMMITTED) -> str:
    """Runs that command once the recipe spins as a task. Returns what make and the recipe have printed."""
    for _ in range(RUNS_TO_CATCH):
        task_lab.clear()
        job = task_lab.start(f"""{prepare}
cat > Makefile <<'E'
SHELL = task
{recipe}
E
setsid -w $run sh -c 'echo $$ > ../group; exec make -s' 2>&1""")
        is_task = task_lab.wait_for_spin() == "n2"
        task_lab.out(kill)
        said = job.communicate(timeout=60)[0]
        if is_task:
            break
    assert [one.state for one in task_lab.log.outcomes()] == [state], (said, task_lab.log.attempts())
    return said


@pytest.mark.gate
@pytest.mark.parametrize("kill", ["kill -INT -$(cat ../group)", "kill -TERM -$(cat ../group)"], ids=["INT", "TERM"])
def test_an_interrupted_make_keeps_what_a_handler_saves_but_no_unfinished_target(task_lab: TaskLab, kill: str) -> None:
    recipe = f'out:\n\t@trap "echo saved > state; exit" INT TERM; echo 1 > state; echo half > out; {SPIN}'
    interrupt_make(task_lab, recipe, kill)
    assert task_lab.out("cat state; ls -A") == "saved\nMakefile\nstate"


def saving_script(before: str) -> str:
    return f"""echo 'trap "echo saved > state; exit 1" INT TERM; {before}; {SPIN} & wait' > script"""


@pytest.mark.parametrize("rule, prepare", [("out: script", "touch -d 2020-01-01 out"), ("out:", ":"),
                                           ("link/../out:", "mkdir sub; ln -s sub link")],
                         ids=["overwritten", "new", "through-a-link"])
def test_an_unfinished_target_that_the_recipe_does_not_name_is_removed(task_lab: TaskLab, rule: str,
                                                                       prepare: str) -> None:
    script = saving_script("echo half > out") + f"; {prepare}"
    interrupt_make(task_lab, f"{rule}\n\t@. ./script", "kill -TERM -$(cat ../group)", script)
    assert task_lab.out("cat state; test -e out; echo $?") == "saved\n1"


def test_an_unfinished_target_that_is_written_only_after_the_signal_is_removed(task_lab: TaskLab) -> None:
    script = saving_script('exec 3> out; trap "echo half >&3" EXIT')
    interrupt_make(task_lab, "out:\n\t@. ./script", "kill -TERM -$(cat ../group)", script)
    assert task_lab.out("cat state; test -e out; echo $?") == "saved\n1"


@pytest.mark.parametrize("whom", ["", "-"], ids=["make", "group"])
@pytest.mark.parametrize("rule, left", [("out:", "Makefile\nlate"), ("late:", "Makefile\nlate\nout")],
                         ids=["early", "late"])
def test_a_recipe_that_outlives_makes_signal_keeps_only_a_later_target(task_lab: TaskLab, whom: str, rule: str,
                                                                       left: str) -> None:
    first_line = f"trap '' INT; trap 'kill $$!' USR1; echo half > out; {SPIN} & wait; wait; echo whole > late"
    interrupt_make(task_lab, f"{rule}\n\t@{first_line}\n\t@echo second line >> out",
                   f"kill -INT {whom}$(cat ../group); {UNTIL_MAKE_ENDS}; kill -USR1 $(pgrep -P $(cat ../group))")
    assert task_lab.out("LC_ALL=C ls -A") == left


def test_the_discarded_recipe_of_an_interrupted_make_does_not_start_again(task_lab: TaskLab) -> None:
    recipe = f"out:\n\t@echo half > out; {SPIN}\n\t@echo second line >> out"
    said = interrupt_make(task_lab, recipe, f"kill -INT $(cat ../group); {UNTIL_MAKE_ENDS}; touch go", state=DISCARDED)
    assert "not started again" in said
    assert task_lab.out("LC_ALL=C ls -A") == "Makefile\ngo"


def test_an_interrupted_make_leaves_other_files_and_their_times_alone(task_lab: TaskLab) -> None:
    script = saving_script("echo new > header; echo half > out")
    script += "; touch -d 2020-01-01 header; touch -d 2021-01-01 object"
    interrupt_make(task_lab, ".PRECIOUS: out\nout:\n\t@. ./script", "kill -TERM -$(cat ../group)", script)
    assert task_lab.out("cat state out; find header -newer object") == "saved\nhalf\nheader"


@pytest.mark.installed
def test_make_is_traced_only_while_it_has_tasks_and_can_be_stopped(task_lab: TaskLab) -> None:
    def status(line: str) -> str:
        return task_lab.out(f"awk '/^{line}:/ {{ print $2 }}' /proc/$(cat ../group)/status")

    def stop_and_continue() -> None:
        task_lab.wait_for_spin()
        if task_lab.lab.processes("n2", ["spin"]):
            wait_until(lambda: status("TracerPid") != "0", what="make is traced")
        task_lab.out("kill -STOP -$(cat ../group)")
        wait_until(lambda: (status("TracerPid"), status("State")) == ("0", "T"), what="make is stopped, untraced")
        task_lab.out("kill -CONT -$(cat ../group)")
        task_lab.wait_for_spin()
        task_lab.out("kill -INT -$(cat ../group)")

    script = rf"""printf 'SHELL = task\nout:\n\t@echo half > out; {SPIN}\n' > Makefile
        setsid -w $run sh -c 'echo $$ > ../group; exec make' 2> /dev/null"""
    task_lab.compare(script, DISCARDED, meanwhile=stop_and_continue)


@pytest.mark.parametrize("signal", ["USR1", "TERM"])
def test_a_recipe_goes_on_after_a_signal_that_it_handles(task_lab: TaskLab, signal: str) -> None:
    program = f'$$SIG{{{signal}}} = sub {{ $$got = print "at work" }}; $$0 = "spin"; 1 until $$got'
    recipe = f"out:\n\t@echo whole > out; exec perl -e '{program}'"
    assert interrupt_make(task_lab, recipe, f"kill -{signal} $(pgrep -P $(cat ../group))") == "at work"
    assert task_lab.out("cat out") == "whole"


def test_the_second_run_gets_a_signal_that_its_task_has_handled(task_lab: TaskLab) -> None:
    script = """echo '$SIG{USR1} = sub { $got = 1 }; $0 = "spin"; 1 until $got;
        open F, ">result"; flock F, 2; print F "done"' > solve; """
    task_lab.compare(script + in_own_group("exec perl solve"), DISCARDED, meanwhile=send(task_lab, "USR1"))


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
