"""The kernel ends a process that faults although it ignores the signal (sigaction(2)). So it does away."""

import signal

import pytest

from fed_job import FedJob, python
from lab import Lab

FAULTS = {
    signal.SIGSEGV: "ctypes.string_at(0)",
    signal.SIGILL: "ctypes.CFUNCTYPE(None)(ctypes.addressof(ctypes.c_char.from_buffer(code)))()",
}


@pytest.mark.gate
@pytest.mark.parametrize("number", FAULTS)
def test_a_fault_ends_a_process_that_ignores_its_signal(nodes: Lab, number: signal.Signals) -> None:
    job = FedJob(nodes, python(f"""
import ctypes, mmap, os, signal
signal.signal({int(number)}, signal.SIG_IGN)
code = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE, mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC)
code.write(bytes([0x0f, 0x0b]))
sys.stdin.readline()
os.kill(os.getpid(), {int(number)})
print("ignored", flush=True)
sys.stdin.readline()
{FAULTS[number]}"""))
    assert job.ask() == "ignored"
    assert job.finish("\n")[0] == 128 + number
