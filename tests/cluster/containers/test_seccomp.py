"""A process takes its seccomp filter with it."""

import errno
import re
import select
import signal
import subprocess
from collections.abc import Iterable

import pytest

from fed_job import USER, FedJob
from lab import ROOT, Lab, wait_until
from numbered_job import PROGRAMS

pytestmark = pytest.mark.gate

DENIED = 3999
KILL, ERRNO, TRACE = 0x80000000, 0x50000 | DENIED, 0x7ff00000
TABLE = (ROOT / "remote-syscall/table/syscall_table.def").read_text()
# The kernel lets no filter see these two.
CALLS = {name: int(number) for number, name in re.findall(r'^\w+\((\d+), "(\w+)"', TABLE, re.M)
         if name not in ("uretprobe", "uprobe")}


def filtered(action: int, names: Iterable[str]) -> list[str]:
    return [str(word) for word in (PROGRAMS / "filtered", action, *(CALLS[name] for name in names))]


def refusal(lab: Lab, argv: list[str]) -> str:
    """Empty if it moves. Either way it has to go on."""
    job = lab.popen("n1", ["mosrun", "-l", *argv], user=USER, stdin=subprocess.PIPE)
    moved = lab.exec("n1", ["mosmigrate", int(job.stdout.readline()), "n2"], check=False)
    job.communicate("")
    assert job.returncode == 0
    return str(moved.stderr)


@pytest.fixture(scope="module")
def deniable(nodes: Lab) -> set[str]:
    """The calls that Drover does not ask for."""
    names = set(CALLS) - {"read", "write", "exit_group"}
    while why := refusal(nodes, filtered(KILL, names)):
        needed = re.search(r"its seccomp filter restricts (\w+), which a move requires", why)
        assert needed, why
        names.remove(needed[1])
    assert len(names) > 300
    return names


def test_each_call_that_is_denied_at_home_is_denied_away(nodes: Lab, deniable: set[str]) -> None:
    job = FedJob(nodes, filtered(ERRNO, deniable - {"vfork"}))
    for name in sorted(deniable - {"vfork"}):
        assert job.ask(str(CALLS[name])) == str(DENIED), name
    for name in "sched_yield", "setsid":
        assert job.ask(f"vfork {CALLS[name]}") == str(DENIED), name
    assert job.listed()["where"] == "n2"
    assert job.finish()[0] == 0


def test_drover_makes_no_call_that_it_has_not_asked_for(nodes: Lab, deniable: set[str]) -> None:
    job = FedJob(nodes, filtered(KILL, deniable - {"clone3", "futex", "tgkill", "rt_sigreturn", "vfork"}))
    for node in "n2", "home", "n2":
        job.migrate(node)
        assert (job.ask("work"), job.ask(f"vfork {CALLS['getpid']}")) == ("0", "0")
    assert job.finish(f"{CALLS['sched_yield']}\n")[0] in (-signal.SIGSYS, 128 + signal.SIGSYS)


def test_a_filter_that_needs_another_process_stays(nodes: Lab) -> None:
    assert "passes calls to another process" in refusal(nodes, filtered(TRACE, ["mkdir"]))


def test_the_filter_holds_after_a_hop_and_a_recovery(lab: type[Lab]) -> None:
    three = lab(3)
    job = FedJob(three, filtered(ERRNO, ["sched_yield", "getuid"]))
    for step in lambda: job.migrate("n3"), lambda: (job.await_snapshot(), three.kill("n3")):
        step()
        assert [job.ask(str(CALLS[name])) for name in ("sched_yield", "getuid")] == [str(DENIED)] * 2
    assert job.finish()[0] == 0


def blocked_in(lab: Lab, call: str, command: str, denied: str) -> tuple[subprocess.Popen, int]:
    job = lab.popen("n1", ["mosrun", "-l", *filtered(KILL, [denied])], user=USER, stdin=subprocess.PIPE)
    pid = int(job.stdout.readline())
    print(command, file=job.stdin, flush=True)
    wait_until(lambda: lab.read("n1", f"/proc/{pid}/syscall").startswith(f"{CALLS[call]} "))
    return job, pid


def test_one_that_sleeps_while_its_filter_is_read_moves_or_sleeps_on(nodes: Lab) -> None:
    for denied, moves in ("mkdir", True), ("restart_syscall", False):
        job, pid = blocked_in(nodes, "clock_nanosleep", "sleep", denied)
        moved = nodes.exec("n1", ["mosmigrate", pid, "n2"], check=False)
        assert (moved.returncode == 0) == moves, moved.stderr
        wait_until(lambda: nodes.exec("n1", ["kill", "-USR1", pid]) and select.select([job.stdout], [], [], 0.2)[0])
        assert job.communicate("")[0] == f"{errno.EINTR}\n"


def test_a_refused_move_does_not_restart_a_sleep(nodes: Lab) -> None:
    job, pid = blocked_in(nodes, "clock_nanosleep", "sleep", "mprotect")
    assert "restricts mprotect" in nodes.exec("n1", ["mosmigrate", pid, "n2"], check=False).stderr
    wait_until(lambda: nodes.read("n1", f"/proc/{pid}/syscall").startswith(f"{CALLS['restart_syscall']} "))
    nodes.exec("n1", ["kill", "-USR1", pid])
    assert job.communicate("")[0] == f"{errno.EINTR}\n"


def test_a_blocked_write_is_completed_whether_its_process_moves_or_not(nodes: Lab) -> None:
    for denied, moves in ("mkdir", True), ("mprotect", False):
        job, pid = blocked_in(nodes, "write", "fill", denied)
        moved = nodes.exec("n1", ["mosmigrate", pid, "n2"], check=False)
        assert moved.returncode == 0 if moves else "restricts mprotect" in moved.stderr, moved.stderr
        assert job.communicate("") == (f"{1 << 20}\n", "\0" * (1 << 20))


def test_a_refused_move_does_not_go_on_with_the_write_of_a_stopped_process(nodes: Lab) -> None:
    job, pid = blocked_in(nodes, "write", "fill", "mprotect")
    nodes.exec("n1", ["kill", "-STOP", pid])
    wait_until(lambda: "State:\tT" in nodes.read("n1", f"/proc/{pid}/status"))
    assert "restricts mprotect" in nodes.exec("n1", ["mosmigrate", pid, "n2"], check=False).stderr
    assert "TracerPid:\t0\n" in nodes.read("n1", f"/proc/{pid}/status")
    nodes.exec("n1", ["kill", "-CONT", pid])
    result, written = job.communicate("")
    assert int(result) == len(written) < 1 << 20
