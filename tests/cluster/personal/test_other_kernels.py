"""Personal clusters where the kernel has less, or allows less. Only tests/vm runs these under Yama."""

import errno
import subprocess
import sys
from collections.abc import Callable

import pytest

from lab import ROOT, wait_until
from numbered_job import PROGRAMS, NumberedJob
from personal_lab import AccountsLab, PersonalLab

sys.path.append(str(ROOT / "tests/conformance"))

from mover import run_moved  # noqa: E402
from program import all_programs, few_programs, run_here  # noqa: E402

OLDER = PROGRAMS / "older_kernel"
ROUNDS = 80
CHILDREN = """
import os, subprocess, time
child = os.fork()
if child == 0:
    print(os.getpid(), flush=True)
    while not os.path.exists("go"):
        sum(range(100000))
    os._exit(7)
if os.fork() == 0:
    print(subprocess.Popen(["perl", "-e", "1 until -e q(go)"]).pid, flush=True)
    os._exit(0)
print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
"""


@pytest.fixture(scope="module")
def older(module_lab: Callable[..., PersonalLab]) -> PersonalLab:
    """Its hosts lack what came after Linux 5.14."""
    return module_lab(3, kind=PersonalLab, sshd_under=[OLDER], loadd=True)


@pytest.mark.gate
@pytest.mark.all_parameters
@pytest.mark.parametrize("kind", ["file", "sig", "thr", "sleep"])
def test_a_program_conforms_on_older_hosts(older: PersonalLab, kind: str) -> None:
    name = min(name for name in few_programs() if name.startswith(f"{kind}_"))
    (program,) = (one for one in all_programs() if one.name == name)
    older.sh("mosctl stay")
    moved = run_moved(older, program, program.rounds(ROUNDS), 1)
    older.sh("mosctl nostay")
    assert moved.outcome == run_here(program, program.rounds(ROUNDS)), moved.outcome.stdout[-500:]
    assert moved.job["moves"] > 0, moved.moves


def test_tasks_and_recoveries_work_on_older_hosts(older: PersonalLab) -> None:
    wait_until(lambda: older.sh("mosbestnode -j n2", check=False).stdout == "n2\n", 30)
    assert older.sh("seq 3 | mosrun -r n2 --tasks=all xargs -n1 expr 2 '*'").stdout == "2\n4\n6\n"
    assert older.shown("mosstat --last")["tasks"]["committed"] == 3
    job = NumberedJob(older, options=["-l"])
    job.migrate("n3")
    job.progress(20)
    older.exec("n3", ["pkill", "-KILL", "-x", "guest"])
    wait_until(lambda: older.shown("mosps")[0]["recoveries"] == 1, 60, "it is recovered", 0.2)
    job.progress(20)
    job.finish()


def test_a_call_that_the_host_lacks_is_made_at_home(older: PersonalLab) -> None:
    script = """import ctypes, os
libc = ctypes.CDLL(None, use_errno=True); print(os.getpid(), flush=True); input()
print(libc.syscall(449, 0, 0, 0, 0, 0), ctypes.get_errno())  # futex_waitv"""
    job = older.start_sh(f"exec mosrun -l python3 -c '{script}'", stdin=subprocess.PIPE)
    older.sh(f"mosmigrate {job.stdout.readline().strip()} n2")
    assert job.communicate("\n", timeout=100) == (f"-1 {errno.EINVAL}\n", "")


def test_a_host_with_the_filter_of_a_container_is_named(lab: Callable[..., AccountsLab]) -> None:
    done = lab(2, kind=AccountsLab, sshd_under=[OLDER, "-v"]).sh("mosrun --hosts n2 echo at home")
    assert done.stdout == "at home\n" and "n2 is left out: logins there have a seccomp filter" in done.stderr


def test_locked_memory_stays_at_an_older_home(lab: Callable[..., AccountsLab]) -> None:
    office = lab(2, kind=AccountsLab)
    office.exec("n1", [OLDER, "setpriv", "--reuid=1000", "--regid=1000", "--clear-groups",
                       *office.as_typed("mosctl borrow n2")])
    job = office.start_sh("""exec mosrun python3 -uc 'import ctypes, os, signal
page = ctypes.create_string_buffer(4096); assert ctypes.CDLL(None).mlock(page, 1) == 0
print(os.getpid()); signal.pause()'""")
    pid = job.stdout.readline().strip()
    assert "before Linux 5.18" in office.sh(f"mosmigrate {pid} n2", check=False).stderr
    assert job.poll() is None


@pytest.mark.all_parameters
@pytest.mark.parametrize("start", ["mosrun --hosts n2", "mosctl borrow n2 >/dev/null; mosrun"])
def test_a_forked_child_and_an_orphan_can_be_moved(lab: Callable[..., AccountsLab], start: str) -> None:
    office = lab(2, kind=AccountsLab)
    office.sh("cat >children.py", input=CHILDREN)
    job = office.start_sh(f"{start} -l python3 children.py")
    for pid in [job.stdout.readline().strip() for _ in range(2)]:
        office.sh(f"mosmigrate {pid} n2")
    office.await_away(2)
    office.sh("touch go")
    assert job.communicate(timeout=100) == ("7\n", "")
