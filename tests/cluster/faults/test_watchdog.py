"""Nobody hangs silently (invariant 5): migrated notices a deputy or guest that is stuck."""

import json
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

from fault_cases import BASE, FaultLab
from lab import wait_until
from numbered_job import NumberedJob

NOTICED = 10  # seconds
LEASE = 14
SLACK = 4
FOR_EVER = "delay=600000"


@pytest.fixture
def watched(request):
    made = FaultLab(lease=LEASE)
    request.node.labs = [made.lab]
    made.prepare({})
    yield made
    made.lab.down()


def state(lab, pid, node="n1", *options):
    shown = json.loads(lab.out(node, ["mosps", "--json", *options]))
    return next((one["state"] for one in shown if one["pid"] == pid), None)


def tracer_on(made, node, pid):
    """The deputy or guest that holds the process with this pid at home, as this machine knows it."""
    for process, _ in made.processes(node, ("numbers",)):
        if re.search(rf"^NSpid:.*\s{pid}$", Path(f"/proc/{process}/status").read_text(), re.M):
            tracer = made.state(process)[1]
            return int(re.search(r"^Tgid:\s+(\d+)", Path(f"/proc/{tracer}/status").read_text(), re.M)[1])
    raise AssertionError(f"{pid} is not on {node}")


def away(lab, **how):
    job = NumberedJob(lab, every_ms=20, **how)
    job.progress(2)
    job.migrate("n2")
    return job


def was_killed_for_its_deputy(job, timeout):
    assert job.process.wait(timeout=timeout) == 128 + signal.SIGKILL
    job.join()
    assert re.fullmatch(rf"drover: {job.pid}: killed: it was on n2, and its deputy at home has not responded "
                        r"for \d+ s\n", job.error), job.error


@pytest.mark.gate
def test_a_job_whose_deputy_is_stuck_is_held_and_then_ended(watched):
    lab = watched.lab
    watched.prepare({"n1": f"deputy.home.laid-out:{FOR_EVER}"})
    lost, killed, spared = away(lab), away(lab), away(lab)
    impatient = away(lab, options=["--on-loss=kill"])
    stopped = tracer_on(watched, "n1", spared.pid)
    began = time.monotonic()
    os.kill(stopped, signal.SIGSTOP)
    movers = [lab.popen("n1", ["mosmigrate", job.pid, "home"]) for job in (lost, killed, impatient)]

    for job in (spared, lost, killed):
        wait_until(lambda pid=job.pid: state(lab, pid) == "held", timeout=NOTICED, what="it is held")
    assert re.search(r"cannot move: is held: its deputy \(pid \d+\) is not responding; if this persists, the "
                     r"process is killed in \d s", lab.out("n1", ["mosps", "--why", spared.pid]))
    os.kill(stopped, signal.SIGCONT)
    lab.exec("n1", ["kill", "-KILL", killed.pid])
    assert killed.process.wait(timeout=SLACK) == 128 + signal.SIGKILL
    was_killed_for_its_deputy(impatient, SLACK)
    assert lost.alive()
    was_killed_for_its_deputy(lost, LEASE)
    assert time.monotonic() - began > LEASE - 1

    assert [mover.wait(timeout=SLACK) for mover in movers] == [1, 1, 1]
    killed.join()
    assert killed.error == ""
    wait_until(lambda: [state(lab, job.pid) for job in (lost, killed, impatient)] == [None] * 3,
               what="the ended jobs are not listed")
    assert state(lab, spared.pid) == "away"
    spared.progress(5)
    spared.finish()
    assert spared.error == ""
    wait_until(lambda: not watched.leftovers(), what="nothing is left")


def test_a_process_whose_deputy_is_stuck_before_the_commit_goes_on_at_home(watched):
    watched.prepare({"n1": f"deputy.outbound.pages-sent:{FOR_EVER}"})
    job = NumberedJob(watched.lab)
    job.progress(5)
    done = job.migrate("n2", check=False, timeout=LEASE + SLACK)
    assert "its deputy died (it was not responding and was killed); it continues at home" in done.stderr
    job.progress(5)
    job.finish()
    assert job.error == ""


@pytest.mark.gate
def test_a_guest_that_is_stuck_is_killed_with_its_body_when_the_lease_ends(watched):
    """A stopped one cannot see to that itself."""
    lab = watched.lab
    lost, spared = away(lab), away(lab)
    guests = [tracer_on(watched, "n2", job.pid) for job in (lost, spared)]
    began = time.monotonic()
    for guest in guests:
        os.kill(guest, signal.SIGSTOP)
    for job in (lost, spared):
        wait_until(lambda pid=job.pid: state(lab, pid, "n2", "--guests") == "stuck", timeout=NOTICED,
                   what="its guest is shown as stuck")
    time.sleep(2)  # past the shortest lease
    os.kill(guests[1], signal.SIGCONT)
    wait_until(lambda: len(watched.processes("n2", ("numbers",))) == 1, timeout=LEASE, what="the body has ended")
    assert LEASE - 2 < time.monotonic() - began < LEASE + SLACK
    assert "it has not responded for" in watched.log("n2").read_text()
    assert lost.process.wait(timeout=SLACK) == 128 + signal.SIGKILL
    spared.progress(5)
    spared.finish()


def test_the_next_migrated_watches_what_it_finds(watched):
    lab = watched.lab
    job = away(lab)
    wait_until(lambda: state(lab, job.pid, "n2", "--guests") == "running", what="the guest has told its lease")
    for node in ("n1", "n2"):
        os.kill(tracer_on(watched, node, job.pid), signal.SIGSTOP)
        watched.stop_daemon(node)
    watched.conf = BASE  # a shorter lease, for jobs that leave from now on
    watched.prepare({})
    began = time.monotonic()
    wait_until(lambda: not watched.processes("n2", ("numbers",)), timeout=LEASE + SLACK, what="the body has ended")
    assert time.monotonic() - began > LEASE - 2
    was_killed_for_its_deputy(job, SLACK)
    assert f"for {LEASE + 1} s" in job.error


def test_a_pause_of_migrated_is_not_held_against_its_programs(fault_lab):
    """As when the whole machine stands still, and the daemon is the first to go on."""
    job = NumberedJob(fault_lab.lab, every_ms=20)
    job.progress(2)
    job.migrate("n2")
    daemons = [pid for node in ("n1", "n2") for pid, _ in fault_lab.processes(node, ("migrated",))]
    for number in (signal.SIGSTOP, signal.SIGCONT):
        for daemon in daemons:
            os.kill(daemon, number)
        time.sleep(NOTICED + 1 if number == signal.SIGSTOP else 2)
    job.migrate("home")
    job.finish()
    assert "respond" not in fault_lab.lab.daemon_logs()


def test_a_deputy_in_a_frozen_control_group_is_not_taken_for_stuck(fault_lab):
    """As one of an earlier release is with its job. Its body waits for it."""
    lab = fault_lab.lab
    job = lab.popen("n1", ["mosrun", "--keep-memory", "sh", "-c", "echo $$; while :; do :; done"])
    pid = int(job.stdout.readline())
    lab.exec("n1", ["mosmigrate", pid, "n2"])
    (deputy, _), = fault_lab.processes("n1", ("deputy",))
    mount = next(line.split()[1] for line in Path("/proc/mounts").read_text().splitlines() if " cgroup2 " in line)
    own = re.search(r"^0::(.*)", Path(f"/proc/{deputy}/cgroup").read_text(), re.M)[1]
    group = Path(mount + own) / "frozen"
    group.mkdir()
    (group / "cgroup.procs").write_text(str(deputy))
    (group / "cgroup.freeze").write_text("1")
    time.sleep(NOTICED + 2)
    (group / "cgroup.freeze").write_text("0")
    wait_until(lambda: "responding again" in fault_lab.log("n2").read_text(), what="it goes on")
    lab.exec("n1", ["mosmigrate", pid, "home"])
    assert job.poll() is None


FULL_QUEUE = """
import os, resource, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGRTMIN])
count = min(resource.getrlimit(resource.RLIMIT_SIGPENDING)[0] % 2**63, 100_000) - 100
for _ in range(count):
    os.kill(os.getpid(), signal.SIGRTMIN)
print(os.getpid(), flush=True)
input()
while signal.sigtimedwait([signal.SIGRTMIN], 0):
    count -= 1
print(count, "missing")
"""


def test_a_full_queue_of_signals_does_not_hold_the_deputy_up(fault_lab):
    """The queue is its user's, whom no other test has."""
    lab = fault_lab.lab
    job = lab.popen("n1", ["mosrun", "/usr/bin/python3", "-c", FULL_QUEUE], stdin=subprocess.PIPE, user=4242)
    pid = job.stdout.readline().strip()
    for place in ("n2", "n3", "home"):
        lab.exec("n1", ["mosmigrate", pid, place])
    assert job.communicate("\n", timeout=20) == ("0 missing\n", "")


@pytest.mark.slow
def test_moves_that_take_long_are_not_taken_for_stuck(lab):
    made = lab(3, rate=10, conf=["lease-seconds = 8"])
    job = NumberedJob(made, ballast_mb=14, every_ms=20)
    job.progress(2)
    for place in ("n2", "n3", "home"):
        began = time.monotonic()
        job.migrate(place)
        assert time.monotonic() - began > NOTICED
    job.finish()
    assert "respond" not in made.daemon_logs()
