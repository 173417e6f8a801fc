"""What differs for tasks without root: one user ID on the node, and a tracer at home."""

import subprocess
from collections.abc import Callable

import pytest

from lab import Lab, wait_until
from personal_lab import USER, PersonalLab
from task_cases import COMMITTED, DISCARDED, Case, TaskLab, assert_same, case

OWNERS = "echo > root; echo > other; chown 7:8 other; echo > mine; chown 1000:8 mine; ln -s other link"
MAKEFILE = r"""printf 'all: 1 2 3 4\n1 2 3 4:\n\t@task -c "burn 0.1; echo $@ > $@"\n' > Makefile; """
SET_UID = "install -m 4755 /usr/bin/id ../as-root; install -m 4711 /usr/bin/id ../unreadable"


@pytest.fixture(scope="module")
def personal(module_lab: Callable[..., Lab]) -> TaskLab:
    return TaskLab(module_lab, kind=PersonalLab, report_cpus="1,8")


@pytest.mark.gate
@pytest.mark.all_parameters
@pytest.mark.parametrize("one", [
    case("owners", COMMITTED, """one 'ls -lnd /usr /dev/null . root other mine link; stat -c "%u %g %b" * - < other
        find . -user 7; test -O other; echo $?; test -O mine; echo $?; echo > new; stat -c %u:%g new' | cut -c -40""",
         as_root=OWNERS),
    case("own-ids", COMMITTED, "one 'id; nice; nice -n 15 nice; echo > f; chown 1000:1000 f; cp -p f g'"),
    case("other-ids", DISCARDED, "one 'echo > f; chown 7 f; true'"),
    case("small-niceness", DISCARDED, "one 'nice -n 3 nice'"),
    case("acl", (COMMITTED, DISCARDED), "one 'getfacl -c g'; one 'getfacl -c f'",
         as_root="echo > f; echo > g; setfacl -m u:7:r f"),
    case("no-atime", COMMITTED, "one 'dd if=root iflag=noatime status=none; true'", as_root=OWNERS),
])
def test_same_as_without_tasks(personal: TaskLab, one: Case) -> None:
    personal.check(one)


@pytest.mark.gate
def test_the_first_commands_of_a_make_below_a_shell_are_tasks(personal: TaskLab) -> None:
    script = MAKEFILE + r"printf '#!/bin/sh\ntrue; env nice make -j4; :' > build; chmod +x build; $run ./build"
    plain = personal.run(script, "")
    assert_same(personal.run(script, "mosrun -r n2 --tasks=auto"), plain, personal.log)
    assert [one.state for one in personal.log.attempts()] == [COMMITTED] * 4


def test_a_parent_of_brief_commands_is_released_and_followed_again(personal: TaskLab) -> None:
    personal.clear()
    job = personal.lab.popen("n1", personal.command("exec mosrun xargs -n1 true", ""), user=USER, stdin=subprocess.PIPE)
    wait_until(lambda: personal.lab.processes("n1", ["xargs"]))

    def is_traced() -> bool:
        return personal.out("awk '/^TracerPid/ { print $2 }' /proc/$(pgrep -o -x xargs)/status") != "0"

    def feed_until_released() -> bool:
        print("a " * 50, file=job.stdin, flush=True)
        return not is_traced()
    wait_until(is_traced)
    wait_until(feed_until_released, 60)
    wait_until(is_traced, 60)
    job.communicate(timeout=100)
    assert job.returncode == 0


def test_the_commands_of_a_script_are_tasks_with_all(personal: TaskLab) -> None:
    personal.compare("$run python3 -c 'import subprocess; subprocess.run([\"task\", \"-c\", \"echo > f\"])'", COMMITTED)


def test_a_make_below_another_program_is_found(personal: TaskLab) -> None:
    script = r"""printf 'all: first\n\t@task -c "burn 0.1"\nfirst:\n\t@sleep 1\n' > Makefile
        $run awk 'BEGIN { system("make") }'"""
    personal.run(script, "mosrun -r n2 --tasks=auto")
    assert [one.state for one in personal.log.outcomes("sh")] == [COMMITTED]


@pytest.mark.gate
def test_a_set_user_id_program_keeps_its_privileges(personal: TaskLab) -> None:
    script = """for p in ../as-root ../unreadable; do $run $p -u; child $p -u; echo -u | $run xargs $p
        $run python3 -c "import subprocess, time; time.sleep(0.5); subprocess.run(['$p', '-u'])"; done"""
    for launcher in ("", "mosrun", "mosrun --tasks=all", "mosrun -l -r n2"):
        assert personal.run(script, launcher, SET_UID)[:8] == ["0"] * 8, launcher


def test_a_shell_that_computes_is_released_for_its_move(personal: TaskLab) -> None:
    personal.clear()
    job = personal.start("exec mosrun sh -c 'echo $$; while :; do :; done'")
    pid = job.stdout.readline().strip()
    personal.out(f"mosmigrate {pid} n2; kill {pid}")
    wait_until(lambda: job.poll() is not None, what="it has ended")
