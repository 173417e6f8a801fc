"""A body's clocks are ahead of home's by as much as its node's questions for them were delayed."""

import contextlib
import os
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

from fed_job import FedJob, python
from lab import Lab

SETS_TIMER = python("""
import signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
input()
began = time.monotonic()
signal.setitimer(signal.ITIMER_REAL, 2)
print("started")
signal.sigwait([signal.SIGALRM])
print(time.monotonic() - began)
""")


@contextlib.contextmanager
def congested(lab: Lab) -> Iterator[None]:
    """Each packet takes a tenth of a second, if the lab's round trip is longer than the switch runs in between."""
    switch, = (pid for pid in map(int, subprocess.check_output(["pgrep", "-x", "moslab-switch"]).split())
               if f"moslab-{lab.name}/" in Path(f"/proc/{pid}/cgroup").read_text())
    is_over = threading.Event()

    def stutter() -> None:
        while not is_over.wait(0.003):
            os.kill(switch, signal.SIGSTOP)
            is_over.wait(0.1)
            os.kill(switch, signal.SIGCONT)

    thread = threading.Thread(target=stutter)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def test_a_timer_that_was_started_away_is_not_early_at_home(lab: Callable[..., Lab]) -> None:
    two = lab(2, rtt=10)
    job = FedJob(two, SETS_TIMER)
    job.migrate("home")
    with congested(two):
        job.migrate("n2")
    assert job.ask() == "started"
    job.migrate("home")
    assert float(job.line()) >= 2
