"""Processes that share something by clone(2) are not parted (migrate/deputy/stopping/clones.h)."""

import pytest

from fault_cases import FaultLab
from fed_job import USER, FedJob
from lab import Lab, wait_until
from numbered_job import PROGRAMS

VM, FS, FILES, SIGHAND, VFORK, SYSVSEM, IO = 0x100, 0x200, 0x400, 0x800, 0x4000, 0x40000, 0x80000000
# Only the stack of a waiting thread points to each block: the leak check has to trace them all.
SANITIZED = r"""
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
static int never[2];
static void* hold(void* unused) { char* volatile block = malloc(9); read(never[0], block, 1); return unused; }
int main(void) {
  pthread_t thread;
  pipe(never);
  for (int i = 0; i < 20; i++) pthread_create(&thread, 0, hold, 0);
  dprintf(1, "%d\n", getpid());
  getchar();
}
"""


def pair(lab: Lab, flags: int, *more: str, node: str = "home") -> FedJob:
    return FedJob(lab, [str(PROGRAMS / "pair"), str(flags), *more], node=node)


def refusal(lab: Lab, pid: int | str) -> str:
    return str(lab.exec("n1", ["mosmigrate", pid, "n2"], check=False).stderr)


@pytest.mark.parametrize("flags, part", [
    pytest.param(VM, "address space", marks=pytest.mark.gate), (VM | SIGHAND, "address space"),
    (FILES, "descriptor table"), (FS, "working directory")])
def test_a_pair_is_made_at_home_and_both_stay(nodes: Lab, flags: int, part: str) -> None:
    job = pair(nodes, flags, node="n2")
    child = job.ask()
    job.await_listed(state="home")
    assert f"shares its {part} with process {child}" in refusal(nodes, job.pid)
    assert f"shares its {part} with process {job.pid}" in refusal(nodes, child)
    assert job.finish() == (0, "42\n" if flags & VM else "0\n", "")


def test_what_only_the_kernel_at_home_uses_is_no_obstacle(nodes: Lab) -> None:
    job = pair(nodes, SYSVSEM | IO)
    assert refusal(nodes, job.ask()) == refusal(nodes, job.pid) == ""
    assert job.finish() == (0, "0\n", "")


def test_a_child_of_vfork_stays(nodes: Lab) -> None:
    job = pair(nodes, VM | VFORK)
    job.feed()
    child = wait_until(lambda: nodes.read("n1", f"/proc/{job.pid}/task/{job.pid}/children").strip())
    assert "shares its address space" in refusal(nodes, child)
    assert job.finish() == (0, f"{child}\n42\n", "")


def test_a_process_without_its_main_thread_counts(nodes: Lab) -> None:
    job = pair(nodes, VM, "leaderless")
    child = job.ask()
    wait_until(lambda: "zombie" in nodes.read("n1", f"/proc/{child}/status"))
    assert "shares its address space" in refusal(nodes, job.pid)
    assert job.finish() == (0, "42\n", "")


def test_a_pair_that_is_made_during_the_move_counts(fault_lab: FaultLab) -> None:
    fault_lab.prepare({"n1": "deputy.outbound.pre-copied:delay=3000"})
    lab = fault_lab.lab
    job = pair(lab, VM)
    mover = lab.popen("n1", ["mosmigrate", job.pid, "n2"])
    wait_until(lambda: "deputy.outbound.pre-copied" in lab.daemon_logs())
    job.ask()
    assert "shares its address space" in mover.communicate()[1]
    assert job.finish() == (0, "42\n", "")


def test_the_leak_check_of_a_program_that_exits_away_can_trace_its_threads(nodes: Lab) -> None:
    nodes.exec("n1", ["gcc", "-fsanitize=address", "-o", "/tmp/sanitized", "-xc", "-"], input=SANITIZED, user=USER)
    for _ in range(10):
        assert FedJob(nodes, ["/tmp/sanitized"]).finish() == (0, "", "")
