"""A guest runs on all CPUs of its node, and sees only the numbers that it has at home."""

import os
from collections.abc import Callable

import pytest

from fed_job import FedJob, python
from lab import Lab

CPUS = os.sched_getaffinity(0)
FIRST, LAST = min(CPUS), max(CPUS)
pytestmark = pytest.mark.skipif(len(CPUS) < 2, reason="it needs two CPUs")

# numbers(): by the rseq area, the vDSO and the system call.
PINNED = ["taskset", "-c", str(FIRST), *python("""
import ctypes
from concurrent.futures import ThreadPoolExecutor
libc, thread = ctypes.CDLL(None), ThreadPoolExecutor(1)
def numbers():
    by_vdso, by_call = ctypes.c_int(-1), ctypes.c_int(-1)
    libc.getcpu(ctypes.byref(by_vdso), None)
    libc.syscall(309, ctypes.byref(by_call), None, None)
    return {libc.sched_getcpu(), by_vdso.value, by_call.value}
for line in sys.stdin:
    print(eval(line))
""")]


def body(lab: Lab, node: str) -> int:
    return int(lab.processes(node, ["python3"])[0][0])


def seen(job: FedJob) -> str:
    return job.ask("[*numbers(), *thread.submit(numbers).result()]")


@pytest.mark.gate
def test_a_pinned_guest_gets_the_whole_node_and_sees_its_own_cpus(lab: Callable[..., Lab]) -> None:
    three = lab(3)
    job = FedJob(three, PINNED)
    assert os.sched_getaffinity(body(three, "n2")) == CPUS
    os.sched_setaffinity(body(three, "n2"), {LAST})
    assert seen(job) == str([FIRST, FIRST])
    job.ask(f"thread.submit(os.sched_setaffinity, 0, [{LAST}]).result()")
    for moves, node in enumerate(["n2", "n3", "home"], 1):
        job.migrate(node)
        assert seen(job) == str([FIRST, LAST])
        assert job.listed()["moves"] == moves
    job.ask(f"thread.submit(os.sched_setaffinity, 0, [{FIRST}]).result()")
    assert seen(job) == str([FIRST, FIRST]), "the area that it registered away is kept up at home"


def test_a_library_with_restartable_sequences_gets_the_real_numbers(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    two.exec("n1", ["gcc", "-shared", "-o", "/tmp/section.so", "-xc", "-"],
             input='void section(void) { asm("ret; ud1 0x53053053(%rip), %edi"); }')
    job = FedJob(two, PINNED)
    job.ask("ctypes.CDLL('/tmp/section.so')")
    job.await_listed(state="home")
    job.migrate("n2")
    assert os.sched_getaffinity(body(two, "n2")) == {FIRST}
    assert seen(job) == str([FIRST, FIRST])
