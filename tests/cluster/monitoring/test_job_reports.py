"""mosstat --last, mosrun --report, and the notice of a job that cannot move."""

import json
import os
import pty
import re
import shlex
import subprocess

import pytest

from fed_job import USER
from lab import Lab, wait_until

COMPUTE = "import time\nballast = b'x' * (40 << 20)\nwhile time.process_time() < 1.5: sum(range(100000))"
SHARING = """import mmap, os, select
shared = mmap.mmap(-1, 1 << 20)
os.fork(), os.fork()
while not select.select([0], [], [], 0)[0]: sum(range(1000000))
"""


@pytest.fixture(scope="module")
def two(module_lab: type[Lab]) -> Lab:
    return module_lab(2, cpus=0.5, loadd=True)


@pytest.mark.gate
def test_a_report_is_of_the_whole_job(two: Lab) -> None:
    script = '/usr/bin/python3 -c "$0" & mosrun -l -r n2 /usr/bin/python3 -c "$0"; wait; exit 3'
    done = two.exec("n1", ["mosrun", "-l", "--report", "sh", "-c", script, COMPUTE], user=USER, check=False)
    assert (done.returncode, done.stdout) == (3, "")
    pid = re.match(r"job +(\d+) \(sh\), 3 processes\n", done.stderr)
    assert pid, done.stderr
    report = json.loads(two.out("n1", ["mosstat", "--report", pid[1], "--json"], user=USER))
    assert sum(report["cpu_s"].values()) == pytest.approx(3, rel=0.15)
    assert report["cpu_s"]["n2"] > 0 and report["peak_bytes"] > 40 << 20
    assert report["alone_s"] >= report["elapsed_s"]
    assert "no such job" in two.exec("n1", ["mosstat", "--last"], user=USER + 1, check=False).stderr


def test_the_commands_of_a_file_are_reported_together(two: Lab) -> None:
    lines = (shlex.join(["/usr/bin/python3", "-c", f"exec({COMPUTE!r})"]) + "\n") * 2
    done = two.exec("n1", ["mosrun", "--report", "-S", 2, "-"], input=lines, user=USER)
    report = json.loads(two.out("n1", ["mosstat", "--last", "--json"], user=USER))
    assert re.search(rf"^job +{report['pid']} \(mosrun\)", done.stderr, re.M), done.stderr
    assert sum(report["cpu_s"].values()) == pytest.approx(3, rel=0.15)


def test_a_reported_job_gets_each_signal_once(two: Lab) -> None:
    count = """import os, signal
waited = {signal.SIGUSR1, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, waited)
print(os.getppid())
while signal.sigwait(waited) == signal.SIGUSR1: print("got")"""
    job = two.popen("n1", ["setsid", "-fw", "mosrun", "-l", "--report", "/usr/bin/python3", "-uc", count], user=USER)
    parent = int(job.stdout.readline())
    # Stopped, it cannot pass the signal on while that is still pending.
    two.exec("n1", ["sh", "-c", f"kill -STOP {parent}; kill -USR1 -{parent}"])
    assert job.stdout.readline() == "got\n"
    two.exec("n1", ["sh", "-c", f"kill -CONT {parent}; kill -TERM {parent}"])
    assert job.communicate()[0] == ""


def test_a_job_that_cannot_move_says_why_on_its_terminal(two: Lab) -> None:
    ours, theirs = pty.openpty()
    job = two.popen("n1", ["mosrun", "/usr/bin/python3", "-c", SHARING], user=USER, stdin=subprocess.PIPE,
                    stderr=theirs)
    assert re.match(rb"drover: \d+: python3 stays on n1: .*memory is shared", os.read(ours, 999))
    job.communicate("")
    assert re.search(r"stayed at home .*memory is shared.*\n  what to do +let the processes use pipes",
                     two.out("n1", ["mosstat", "--last"], user=USER))
    os.close(ours)
    os.close(theirs)


def test_mosps_knows_a_job_in_the_queue(two: Lab) -> None:
    for _ in range(4):
        two.popen("n1", ["mosrun", "-q", "sh", "-c", "while :; do :; done"], user=USER)

    def last_is_explained() -> bool:
        queue = json.loads(two.out("n1", ["mosps", "--queue", "--json"], user=USER))
        return bool(queue) and "waits in the queue" in two.exec("n1", ["mosps", "--why", queue[-1]["pid"]],
                                                                user=USER, check=False).stdout
    wait_until(last_is_explained)
