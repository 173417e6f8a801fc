"""Nodes whose kernel has the module mos_acct: what a job has used away is seen at home, too."""

import json
import re
import time

import pytest

from lab import wait_until
from machines import VM, Machine
from mos_acct import MODULE
from nodes import Job, found_cluster, known_nodes, wait_for

pytestmark = pytest.mark.slow

TICKS = 100  # a second, of /proc/PID/stat


@pytest.fixture(scope="module")
def nodes(network):
    """Two of them; the module is loaded at home."""
    home, away = machines = [network.machine(name, kernel="6.1") for name in ("desk", "away")]
    network.up(*machines)
    home.write(MODULE, (VM / "kernels/6.1/mos_acct/mos_acct.ko").read_bytes())
    home.run(f"insmod {MODULE}")
    found_cluster(machines)
    for machine in machines:
        wait_for(lambda: len(known_nodes(machine)) == 2, "it knows both")
    return home, away


def seconds_of_times(line):
    """User and system time, as the shell's `times` prints them."""
    return sum(int(minutes) * 60 + float(seconds)
               for minutes, seconds in re.findall(r"(\d+)m([\d.]+)s", line))


class Counter(Job):
    """A shell that counts down from each number that it is given, and says what it has used."""

    SCRIPT = "while read -r n; do while [ $n -gt 0 ]; do n=$((n-1)); done; times; done"

    def __init__(self, machine):
        self.machine = machine
        self.file = f"/home/anna/counter{time.monotonic_ns()}"
        machine.write(f"{self.file}.sh", self.SCRIPT)
        self._running = machine.start(
            f"mkfifo {self.file}.orders; exec 3<>{self.file}.orders; "
            f"sh -c 'echo $$ >{self.file}.pid; exec mosrun -l sh {self.file}.sh "
            f"<&3 >{self.file} 2>{self.file}.error'; times", user="anna")
        self.used = self.count(1)
        self.pid = int(machine.out(f"cat {self.file}.pid"))

    def count(self, numbers, timeout=180):
        """Returns how many seconds it says that it has used."""
        before = self.lines()
        self.machine.run(f"echo {numbers} >{self.file}.orders", user="anna")
        wait_until(lambda: self.lines() == before + 2, timeout=timeout, every=0.5,
                   what="it has counted")
        return seconds_of_times(self.machine.out(f"tail -n 2 {self.file} | head -n 1"))

    def progress(self, lines=1):
        self.count(lines)

    def used_at_home(self):
        """What home's kernel says."""
        user, system = map(int, self.machine.out(f"cut -d' ' -f14,15 /proc/{self.pid}/stat").split())
        return (user + system) / TICKS

    def end(self):
        """Returns what its parent is told of it."""
        self.machine.run(f"kill -TERM {self.pid}")
        return seconds_of_times(self._running.wait(60).stdout.splitlines()[-1])


def used_by_body(machine):
    """What the kernel there says of the shell that has used most."""
    return max(int(time) for time in machine.out("/bin/ps -C sh -o times=").split())


def close(a, b):
    return abs(a - b) <= 0.02 * max(a, b)


def test_ps_shows_what_was_used_away(nodes):
    home, away = nodes
    job = Counter(home)
    job.move("away")
    told = job.count(400000)
    body = used_by_body(away)
    assert told > 2 and abs(told - body) <= 1.5, (told, body)
    wait_until(lambda: close(job.used_at_home(), told), timeout=5, every=0.5,
               what=f"{told} s are seen at home, not {job.used_at_home()}")
    shown = int(home.out(f"/bin/ps -o times= -p {job.pid}"))
    assert abs(shown - told) <= 0.02 * told + 1, (shown, told)
    assert job.shown()["cpu_home_s"] <= 0.1 * told + 1, job.shown()

    again = job.count(50000)
    assert again > told
    job.move("home")
    at_home = job.count(1)
    assert at_home >= again and close(at_home, again), (again, at_home)
    assert close(job.used_at_home(), at_home)
    of_child = job.end()
    assert close(of_child, at_home), (at_home, of_child)


def test_time_shows_the_peak_memory_that_was_used_away(nodes: tuple[Machine, Machine]) -> None:
    home, _ = nodes
    grows_on_input = """awk '{ s = sprintf("%20000000s", ""); exit }'"""
    job = home.start(f"cd /home/anna; mkfifo input; time -f %M mosrun -l {grows_on_input} <>input 2>peak", user="anna")
    pid = wait_for(lambda: home.run("pidof awk", check=False).stdout.strip(), "it runs")
    home.run(f"mosmigrate {pid} away")
    home.run("echo >/home/anna/input", user="anna")
    job.wait(60)
    assert "(awk): moved from away" not in home.out("cat /var/log/drover/migrated.log")
    unmoved = int(home.out(f"echo | time -f %M {grows_on_input} 2>&1"))
    assert int(home.out("tail -n 1 /home/anna/peak")) == pytest.approx(unmoved, rel=0.1)


def test_the_module_may_go_and_come_back(nodes):
    home, _ = nodes
    job = Counter(home)
    job.move("away")
    source = lambda: json.loads(home.out("mosctl status --json"))["load_source"]
    assert source() == "mos_acct"
    home.run("rmmod mos_acct")
    told = job.count(300000)
    assert job.used_at_home() <= 0.5 * told
    wait_until(lambda: source() == "proc", timeout=30, every=0.5, what="loadd does without it")
    home.run(f"insmod {MODULE}")
    wait_until(lambda: source() == "mos_acct", timeout=30, every=0.5, what="loadd finds it again")
    wait_until(lambda: close(job.used_at_home(), told), timeout=10, every=0.5,
               what=f"{told} s are seen at home")
    job.move("home")
    job.end()
