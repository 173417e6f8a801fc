"""Realtime signals that are sent to a process while it is moved come in order, once each.

DROVER_STRESS_MOVES says how often it is moved (default 15)."""

import ctypes
import itertools
import os
import random
import signal
import subprocess
from collections.abc import Callable

import pytest

from kept_job import KeptJob
from lab import Lab, wait_until
from numbered_job import PROGRAMS
from processes.test_threads import Progress

MOVES = int(os.environ.get("DROVER_STRESS_MOVES", "15"))


@pytest.fixture(scope="module")
def made(module_lab):
    return module_lab(3)


HOW = ["handler", "blocked", "waited", "thread"]
# The kernel counts the signals that wait for a user of this machine, whichever lab's.
LONELY_USER = 1077
MOST = 3000
# Takes all the room that there is for the user's signals, and leaves it, five times a second.
FILL = f"""
import ctypes, os, signal, time
signals = {{signal.SIGRTMIN + 10}}
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
queue = ctypes.CDLL(None).sigqueue
queue.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_void_p]
while True:
    for _ in range({MOST}):
        queue(os.getpid(), *signals, None)
    time.sleep(0.1)
    while signal.sigtimedwait(signals, 0):
        pass
    time.sleep(0.1)
"""


@pytest.mark.gate
@pytest.mark.parametrize("how", HOW)
def test_they_come_in_order_once_each(made, how):
    check_order(made, KeptJob(made, "rtorder", how, user=1000, lines=Progress()))


@pytest.mark.parametrize("how", HOW)
def test_they_do_so_while_others_take_the_room_of_those_that_wait(made, how):
    job = KeptJob(made, "rtorder", how, user=LONELY_USER, lines=Progress())
    made.exec("n1", ["prlimit", f"--pid={job.pid}", f"--sigpending={MOST}:"], user=LONELY_USER)
    filler = made.popen("n1", ["/usr/bin/python3", "-c", FILL], user=LONELY_USER)
    check_order(made, job)
    made.exec("n1", ["pkill", "-f", "sigqueue", "-u", LONELY_USER])
    filler.wait(timeout=10)


def test_a_timer_tells_of_the_signal_that_the_program_has_got(made):
    """Home may have taken the next one from P already."""
    job = KeptJob(made, "overruns", lines=Progress())
    job.migrate("n2")
    job.send(signal.SIGUSR1)
    wait_until(lambda: job.lines.done >= 600 or job.problem, timeout=30, what="signals of the timer")
    job.finish(-signal.SIGTERM, signal.SIGTERM)


def test_a_backlog_that_does_not_grow_brings_it_home(lab: Callable[..., Lab]) -> None:
    """Each handler takes a round trip, and the signals come about as fast."""
    slow = lab(2, rtt=20)
    job = KeptJob(slow, "rtorder", "handler", user=LONELY_USER, lines=Progress())
    job.migrate("n2")
    values = itertools.count()

    def has_printed_after(signals: int) -> bool:
        for value in itertools.islice(values, signals):
            ctypes.CDLL(None).sigqueue(job.host_pid, signal.SIGRTMIN, ctypes.c_void_p(value))
        return bool(job.lines.done > 200)

    has_printed_after(200)
    wait_until(lambda: has_printed_after(1), what="it runs between its handlers")
    wait_until(lambda: "signals arriving faster" in slow.daemon_logs())
    job.finish()


def check_order(made, job):
    seed = int(os.environ.get("DROVER_SIGNAL_SEED", random.randrange(1 << 30)))
    print("seed", seed)
    sender = subprocess.Popen([PROGRAMS / "rtsender", str(job.host_pid), str(seed)],
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    try:
        for target in itertools.islice(itertools.cycle(["n2", "home", "n2", "n3", "home", "n3"]),
                                       MOVES):
            done = job.migrate(target, check=False)
            assert done.returncode == 0, done.stderr
            job.check()
            before = job.lines.done
            wait_until(lambda before=before: job.lines.done > before or job.problem or not job.alive(),
                       what="more of them")
    finally:
        sent = sender.communicate(timeout=20)[0]
    wait_until(lambda: job.lines.done >= int(sent) or job.problem or not job.alive(), timeout=30,
               what="all of them")
    job.check()
    assert job.lines.done == int(sent)
    job.finish()
