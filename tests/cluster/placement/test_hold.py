"""A job whose node falls silent is held for hold-seconds, or ends at once, as its owner chose."""

import json
import re
import signal
import time

import pytest

from core_limit import needs_cores
from fault_cases import FaultLab, deafen, names_node, without_silences
from lab import PATIENCE, UNPROTECTED, wait_until
from numbered_job import NumberedJob

NOTICED = 8.0  # seconds: kLease of migrate/lease.h
SLACK = 3.0
LEASE = 14  # lease-seconds in the tests that wait for its end


@pytest.fixture(scope="module")
def default_lab(module_lab):
    return module_lab(3, conf=[UNPROTECTED])


@pytest.fixture
def short_lab():
    """Its leases end while a test can wait for it."""
    made = FaultLab(lease=LEASE)
    made.prepare({})
    yield made
    made.lab.down()


def shown(lab, pid):
    jobs = json.loads(lab.out("n1", ["mosps", "--json"]))
    return next(job for job in jobs if job["pid"] == pid)


def wait_for_state(lab, pid, state, timeout):
    wait_until(lambda: shown(lab, pid)["state"] == state, timeout=timeout,
               what=f"{pid} is {state}")


WRITER = """
import os, sys, time
print(os.getpid(), flush=True)
with open(sys.argv[1], "wb", buffering=0) as out:
    until, count = time.monotonic() + float(sys.argv[2]), 0
    while time.monotonic() < until:
        count += 1
        out.seek(0)
        assert out.write(bytes([count % 256]) * (4 << 20)) == 4 << 20
print(count)
"""


class Writer:
    """Writes four mebibytes at a time, so that a cut comes in the midst of them."""

    def __init__(self, lab, path, seconds):
        self.lab, self.path = lab, path
        self.job = lab.popen("n1", ["mosrun", "/usr/bin/python3", "-c", WRITER, path, str(seconds)])
        self.pid = int(self.job.stdout.readline())

    def check(self):
        out, error = self.job.communicate(timeout=60 * PATIENCE)
        assert self.job.returncode == 0, error
        last = int(out) % 256
        found = self.lab.out("n1", ["sh", "-c", f"od -An -v -tu1 -w1 {self.path} | sort | uniq -c"])
        assert found.split() == [str(4 << 20), str(last)]


@pytest.mark.gate
def test_a_job_on_a_node_that_is_heard_again_goes_on(default_lab):
    lab = default_lab
    held, ended = NumberedJob(lab), NumberedJob(lab, options=["--on-loss=kill"])
    called = NumberedJob(lab)
    writer = Writer(lab, "/root/written", 25 * PATIENCE)
    for pid in (held.pid, ended.pid, called.pid, writer.pid):
        lab.exec("n1", ["mosmigrate", pid, "n2"])
    held.progress(10)
    lab.cut("n1", "n2")
    began = time.monotonic()
    mover = lab.popen("n1", ["mosmigrate", called.pid, "home"])

    assert ended.process.wait(timeout=NOTICED + SLACK) == 128 + signal.SIGKILL
    assert time.monotonic() - began > NOTICED - 2
    ended.join()
    assert names_node(ended.error, ended.pid)
    # Who has called one home just then is not kept waiting for its lease.
    _, refusal = mover.communicate(timeout=SLACK)
    assert mover.returncode == 1 and "no response for " in refusal

    wait_for_state(lab, called.pid, "held", SLACK)
    wait_for_state(lab, held.pid, "held", SLACK)
    why = lab.out("n1", ["mosps", "--why", held.pid])
    # The 300 seconds began when it was heard last.
    assert re.search("cannot move: is held: n2 is unreachable; if this persists, the process is killed "
                     r"in (28\d|29[0-2]) s\n", why + "\n"), why
    for target in ("home", "n3"):
        refused = held.migrate(target, check=False)
        assert refused.returncode == 1
        assert "is held: n2 is unreachable" in refused.stderr

    # The next migrated knows it, too.
    lab.stop_daemon("n1")
    lab.start_daemon("n1")
    for pid in (held.pid, called.pid):
        wait_for_state(lab, pid, "held", SLACK)

    lab.heal()
    wait_for_state(lab, held.pid, "away", 20)
    for job in (held, called):
        job.progress(10, timeout=20)
        job.migrate("home")
        job.progress(10)
        job.finish()
        assert job.error.count("\n") == 1 and without_silences(job.error) == ""
    writer.check()


def test_a_large_first_call_does_not_keep_a_job_from_getting_its_lease(lab):
    """Home grants the lease after the call is made, and reads nothing before the cut."""
    two = lab(2, conf=[UNPROTECTED,
                       "fault = deputy.outbound.running:delay=300,deputy.outbound.memory-dropped:delay=2000"])
    writer = Writer(two, "/root/written", 5 * PATIENCE)
    two.popen("n1", ["mosmigrate", writer.pid, "n2"])
    wait_until(lambda: re.search("memory-dropped(?!:delay)", two.read("n1", "/var/log/drover/migrated.log")))
    two.cut("n1", "n2")
    wait_for_state(two, writer.pid, "held", NOTICED + 2 * SLACK)
    two.heal()
    writer.check()


READER = """
import os
print(os.getpid(), flush=True)
with open("/dev/zero", "rb", buffering=0) as zero:
    while True: zero.read(16 << 20)
"""


def test_a_process_can_be_killed_whose_silent_node_was_being_sent_much(default_lab):
    lab = default_lab
    job = lab.popen("n1", ["mosrun", "/usr/bin/python3", "-c", READER])
    pid = int(job.stdout.readline())
    lab.exec("n1", ["mosmigrate", pid, "n2"])
    wait_until(lambda: shown(lab, pid)["calls_per_second"] > 0, what="it reads")
    lab.cut("n1", "n2")
    lab.exec("n1", ["kill", "-KILL", pid])
    assert job.wait(timeout=SLACK) == 128 + signal.SIGKILL
    lab.heal()


@pytest.mark.parametrize("deaf, other", [("n1", "n2"), ("n2", "n1")])
def test_one_direction_is_enough_to_be_held_for(default_lab, deaf, other):
    lab = default_lab
    job = NumberedJob(lab)
    job.migrate("n2")
    job.progress(10)
    deafen(lab, deaf, other)
    wait_for_state(lab, job.pid, "held", NOTICED + SLACK)
    lab.exec(other, ["ip", "neigh", "flush", "all", "nud", "permanent"])
    wait_for_state(lab, job.pid, "away", 20)
    job.progress(10, timeout=20)
    job.finish()
    assert job.error.count("\n") == 1 and without_silences(job.error) == ""


COMPUTES = "import os\nprint(os.getpid(), flush=True)\nwhile True: pass"


@pytest.mark.parametrize("targets", [["n2"], ["n2", "n3"]], ids="-".join)
def test_a_job_that_has_only_just_come_has_its_lease_too(default_lab, targets):
    """Also one that asks nothing of its home: that speaks first."""
    lab = default_lab
    job = lab.popen("n1", ["mosrun", "/usr/bin/python3", "-c", COMPUTES])
    pid = int(job.stdout.readline())
    for target in targets:
        lab.exec("n1", ["mosmigrate", pid, target])
    lab.cut("n1", targets[-1])
    wait_for_state(lab, pid, "held", NOTICED + SLACK)
    time.sleep(2)  # its node has noticed as well
    lab.heal()
    wait_for_state(lab, pid, "away", 25)
    lab.exec("n1", ["mosmigrate", pid, "home"])
    lab.exec("n1", ["kill", pid])
    assert job.wait(timeout=10) == 128 + signal.SIGTERM


def test_both_ends_keep_to_the_same_lease(short_lab):
    lab = short_lab.lab
    job = NumberedJob(lab)
    job.migrate("n2")
    time.sleep(2)
    lab.cut("n1", "n2")
    began = time.monotonic()
    wait_until(lambda: "its lease has ended" in short_lab.log("n2").read_text(), timeout=LEASE + SLACK)
    assert time.monotonic() - began > LEASE - 2
    assert job.process.wait(timeout=SLACK) == 128 + signal.SIGKILL
    assert LEASE - 2 < time.monotonic() - began < LEASE + SLACK
    job.join()
    assert names_node(job.error, job.pid)
    lab.heal()
    wait_until(lambda: not short_lab.processes("n2", ("numbers",)), timeout=2 * LEASE, what="the body has ended")


@needs_cores
def test_what_takes_a_held_process_home_does_so_when_its_node_is_heard_again(lab):
    lab = lab(2, conf=[UNPROTECTED])  # a short lease does not outlast TCP's backoff after such a cut
    job = NumberedJob(lab)
    job.migrate("n2")
    job.progress(10)
    lab.cut("n1", "n2")
    wait_for_state(lab, job.pid, "held", NOTICED + SLACK)
    # It dies of this at home, for its memory is to be in its core.
    lab.exec("n1", ["prlimit", f"--pid={job.pid}", "--core=unlimited"])
    lab.exec("n1", ["kill", "-QUIT", job.pid])
    time.sleep(1)
    assert job.alive()
    lab.heal()
    assert job.process.wait(timeout=20) == 128 + signal.SIGQUIT
    job.join()
    assert "moved from n2 to n1, frozen" in lab.daemon_logs()
    assert job.error.count("\n") == 1 and without_silences(job.error) == ""


def test_an_unknown_choice_is_a_usage_error(default_lab):
    wrong = default_lab.exec("n1", ["mosrun", "--on-loss=pray", "true"], check=False)
    assert wrong.returncode == 2
    assert wrong.stderr == "mosrun: --on-loss: must be hold, wait, kill or restart, not pray\n"
