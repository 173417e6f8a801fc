"""Jobs of a desktop login, which has CAP_WAKE_ALARM from pam_systemd."""

import json
import subprocess

import pytest

from lab import wait_until

CAP_WAKE_ALARM = 35
# For each line it says its three sets of capabilities, and whether it gets a timer that wakes the machine. After
# "exec" it is a new program.
ASKS = """
import ctypes, os, sys
libc = ctypes.CDLL(None)
print(os.getpid(), flush=True)
for line in sys.stdin:
    if line == "exec\\n":
        os.execv(sys.executable, sys.orig_argv)
    sets = (ctypes.c_uint32 * 6)()
    assert libc.capget((ctypes.c_uint32 * 2)(0x20080522, 0), sets) == 0
    print(*(sets[i] | sets[i + 3] << 32 for i in range(3)), libc.timerfd_create(9, 0) >= 0, flush=True)
"""


@pytest.fixture(scope="module")
def two(module_lab):
    return module_lab(2)


def start(lab, capabilities):
    job = lab.popen("n1", ["setpriv", "--reuid=1000", "--regid=1000", "--clear-groups", f"--inh-caps={capabilities}",
                           f"--ambient-caps={capabilities}", "mosrun", "/usr/bin/python3", "-c", ASKS],
                    stdin=subprocess.PIPE)
    return job, int(job.stdout.readline())


def say(job, line):
    print(line, file=job.stdin, flush=True)
    return job.stdout.readline().split()


def place_of(lab, pid):
    return next(job["where"] for job in json.loads(lab.out("n1", ["mosps", "--json"])) if job["pid"] == pid)


@pytest.mark.parametrize("capabilities, sets", [("+wake_alarm", 1 << CAP_WAKE_ALARM), ("-all", 0)])
def test_it_moves_and_has_away_what_it_has_at_home(two, capabilities, sets):
    job, pid = start(two, capabilities)
    expected = [str(sets)] * 3 + [str(sets != 0)]
    assert say(job, "") == expected
    two.exec("n1", ["mosmigrate", pid, "n2"], user=1000)
    assert say(job, "") == expected
    assert place_of(two, pid) == "n2"
    assert say(job, "exec") == [str(pid)]
    assert say(job, "") == expected
    job.stdin.close()
    assert job.wait(timeout=10) == 0
    wait_until(lambda: two.out("n2", ["mosps", "--guests", "--json"]) == "[]", what="the guest has gone")


def test_with_another_capability_it_stays(two):
    job, pid = start(two, "+wake_alarm,+net_raw")
    assert "has capabilities (0x2000)" in two.exec("n1", ["mosmigrate", pid, "n2"], check=False).stderr
    job.stdin.close()
    assert job.wait(timeout=10) == 0
