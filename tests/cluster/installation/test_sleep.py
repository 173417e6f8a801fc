"""A node that sleeps or shuts down, with a systemd, a system bus and a logind of its own.

Nothing really sleeps: the targets that logind starts are replaced by ones that wait for the test, and the
node's /sys/power is an ordinary directory."""

import json
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from lab import ROOT, Lab, wait_until
from systemd_node import SystemdNode

SOURCES = ROOT / "tools/install"
PROGRAMS = "/usr/libexec/drover"
UNITS = "/etc/systemd/system"
LOGIND = ("org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager")
USER = 1000

TARGET = """[Unit]
DefaultDependencies=no
StopWhenUnneeded=yes
Requires=asleep.service
After=asleep.service
"""
# /run/asleep has the node's status at the moment when it would have gone to sleep. Removing it wakes the node.
ASLEEP = f"""[Service]
Type=oneshot
ExecStart=/bin/sh -c '{PROGRAMS}/mosctl status --json >/run/status; mv /run/status /run/asleep; \\
  while [ -e /run/asleep ]; do sleep 0.1; done'
"""


class Laptop:
    """n2 of a lab. Its migrated is the lab's, beside systemd."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        lab.exec("n2", ["sh", "-c", 'mkdir -p "$0" && ln -sf $(which mosctl mosps) "$0"', PROGRAMS])
        for name in ("drain-node", "sleep-watch", "network-pre-down.in"):
            self._install(name, PROGRAMS, "755")
        for name in ("drover-drain", "drover-sleep"):
            self._install(f"systemd/{name}.service.in", UNITS, "644")
        for name, text in (("suspend.target", TARGET), ("poweroff.target", TARGET), ("asleep.service", ASLEEP)):
            lab.exec("n2", ["rm", "-f", f"{UNITS}/{name}"])
            lab.write("n2", f"{UNITS}/{name}", text)
        for name in ("systemd-suspend", "systemd-poweroff", "migrated"):
            lab.exec("n2", ["ln", "-sf", "/dev/null", f"{UNITS}/{name}.service"])
        self.boot()

    def _install(self, name: str, directory: str, mode: str) -> None:
        source = SOURCES / name
        self.lab.write("n2", f"{directory}/{source.stem}", source.read_text().replace("@programs@", PROGRAMS), mode)

    def boot(self) -> None:
        self.node = SystemdNode(self.lab, "n2")
        self.node.run("sh", "-c", "mount -t tmpfs none /sys/power && echo freeze >/sys/power/state")
        self.node.run("systemctl", "start", "dbus", "systemd-logind", "drover-drain")
        self.await_service()

    def await_service(self) -> None:
        wait_until(lambda: "Drover" in self.node.out("systemd-inhibit", "--list"), every=0.1, what="the lock is held")
        wait_until(lambda: not self.exists("/var/lib/drover/drained"), every=0.1, what="the drain is undone")

    def exists(self, path: str) -> bool:
        return bool(self.node.run("test", "-e", path, check=False).returncode == 0)

    def request(self, operation: str = "Suspend") -> None:
        self.node.run("busctl", "call", *LOGIND, operation, "b", "false")

    def await_sleep(self) -> None:
        wait_until(lambda: self.exists("/run/asleep"), timeout=40, every=0.1, what="it sleeps")

    def sleep(self, operation: str = "Suspend") -> None:
        self.request(operation)
        self.await_sleep()

    def stranded(self) -> int:
        """How many guests were here and jobs away when it went to sleep."""
        status = json.loads(self.lab.read("n2", "/run/asleep"))
        return int(status["guests"] + status["jobs_away"])

    def wake(self) -> None:
        self.node.run("rm", "-f", "/run/asleep")
        ask = ("busctl", "get-property", *LOGIND, "PreparingForSleep", "PreparingForShutdown")
        wait_until(lambda: "true" not in self.node.out(*ask), every=0.1, what="it is awake")

    def status(self) -> Any:
        return json.loads(self.lab.out("n2", ["mosctl", "status", "--json"], check=False))  # there is no loadd

    def policy(self) -> set[str]:
        status = self.status()
        return {flag for flag in ("stay", "spare", "block", "draining") if status[flag]}


class Job:
    """One that waits for its input on another node."""

    def __init__(self, lab: Lab, home: str, node: str) -> None:
        self.process = lab.popen(home, ["mosrun", "sh", "-c", 'echo $$; read -r line; echo "$line"'],
                                 user=USER, stdin=subprocess.PIPE)
        lab.exec(home, ["mosmigrate", int(self.process.stdout.readline()), node])

    def finish(self) -> None:
        assert self.process.communicate("alive\n", timeout=30)[0] == "alive\n"
        assert self.process.returncode == 0


@pytest.fixture(scope="module")
def shared_laptop(module_lab: Callable[..., Lab]) -> Laptop:
    return Laptop(module_lab(2))


@pytest.fixture
def laptop(shared_laptop: Laptop, request: pytest.FixtureRequest) -> Iterator[Laptop]:
    request.node.labs = [shared_laptop.lab]
    yield shared_laptop
    shared_laptop.lab.heal()
    shared_laptop.wake()
    shared_laptop.node.run("systemctl", "start", "drover-drain")
    shared_laptop.await_service()
    shared_laptop.lab.exec("n2", ["sh", "-c", "mosctl nospare && mosctl noblock && mosctl nostay"])


@pytest.mark.parametrize("operation", [pytest.param("Suspend", marks=pytest.mark.gate), "PowerOff"])
@pytest.mark.unsanitized  # logind waits five seconds
def test_guests_leave_and_jobs_come_home_each_time(laptop: Laptop, operation: str) -> None:
    for _ in range(2):
        guest, own = Job(laptop.lab, "n1", "n2"), Job(laptop.lab, "n2", "n1")
        laptop.sleep(operation)
        assert laptop.stranded() == 0
        assert laptop.policy() == {"stay", "block", "draining"}
        assert "Drover" not in laptop.node.out("systemd-inhibit", "--list")
        guest.finish()
        laptop.wake()
        laptop.await_service()
        assert laptop.policy() == set()
        own.finish()


@pytest.mark.parametrize("order", ["block", "expel", "stay", "spare"])
def test_the_administrators_policy_outlasts_a_sleep(laptop: Laptop, order: str) -> None:
    laptop.lab.exec("n2", ["mosctl", order])
    before = laptop.policy()
    laptop.sleep()
    laptop.wake()
    laptop.await_service()
    assert laptop.policy() == before


@pytest.mark.parametrize("room", ["size=4k", "nr_inodes=2"])
def test_a_full_disk_neither_prevents_a_drain_nor_its_undoing(laptop: Laptop, room: str) -> None:
    guest = Job(laptop.lab, "n1", "n2")
    laptop.lab.exec("n2", ["mosctl", "block"])
    laptop.node.run("sh", "-ec", f"mkdir -p /run/full; mount -t tmpfs -o {room} none /run/full; echo >/run/full/file")
    drain = ("env", "STATE_DIRECTORY=/run/full", f"{PROGRAMS}/drain-node")
    laptop.node.run(*drain)
    assert laptop.status()["guests"] == 0
    laptop.node.run(*drain, "undo")
    laptop.node.run("umount", "/run/full")
    assert laptop.policy() == {"block"}
    guest.finish()


def test_a_drained_node_stays_drained(laptop: Laptop) -> None:
    laptop.node.run("systemctl", "stop", "drover-drain")
    laptop.sleep()
    laptop.wake()
    laptop.node.run("systemctl", "start", "drover-sleep", check=False)
    assert not laptop.node.is_active("drover-sleep")
    assert laptop.policy() == {"stay", "block", "draining"}


def test_the_network_is_kept_up_only_for_a_drain(laptop: Laptop) -> None:
    hook = f"{PROGRAMS}/network-pre-down"
    laptop.node.run(hook, "eth0", "pre-down", timeout=5)
    guest = Job(laptop.lab, "n1", "n2")
    home = laptop.lab.daemon("n1")
    laptop.lab.exec("n1", ["kill", "-STOP", home])
    laptop.lab.popen("n1", ["sh", "-c", f"sleep 1; kill -CONT {home}"])
    laptop.request()
    laptop.node.run(hook, "eth0", "pre-down")
    assert laptop.status()["guests"] == 0
    laptop.await_sleep()
    guest.finish()


def test_a_drain_that_runs_out_of_time_is_reported_and_undone(laptop: Laptop) -> None:
    guest = Job(laptop.lab, "n1", "n2")
    laptop.lab.cut("n1", "n2")
    laptop.sleep()
    assert laptop.stranded() == 1
    laptop.wake()
    laptop.await_service()
    assert laptop.policy() == set()
    assert "not all jobs and guests have moved" in laptop.node.out("journalctl", "-t", "sleep-watch")
    laptop.lab.heal()
    guest.finish()


def test_a_crash_of_the_watcher_leaves_nothing_blocked(laptop: Laptop) -> None:
    laptop.sleep()
    laptop.node.run("systemctl", "kill", "--signal=KILL", "drover-sleep")
    laptop.wake()
    laptop.await_service()
    assert laptop.policy() == set()


def test_a_sleep_without_migrated_changes_no_policy(laptop: Laptop) -> None:
    laptop.lab.exec("n2", ["mosctl", "stay"])
    laptop.lab.stop_daemon("n2")
    laptop.sleep()
    laptop.lab.start_daemon("n2")
    laptop.wake()
    laptop.await_service()
    assert laptop.policy() == {"stay"}


def test_a_power_loss_during_sleep_leaves_nothing_blocked(laptop: Laptop) -> None:
    laptop.sleep()
    laptop.lab.kill("n2")
    laptop.lab.start("n2")
    laptop.boot()
    assert laptop.policy() == set()


def test_without_logind_nothing_runs_or_fails(laptop: Laptop) -> None:
    node = laptop.node
    node.run("systemctl", "mask", "--now", "systemd-logind")
    try:
        node.run("systemctl", "restart", "drover-sleep")
        assert node.out("systemctl", "show", "-P", "ActiveState", "drover-sleep") == "inactive"
        assert node.run(f"{PROGRAMS}/network-pre-down", "eth0", "pre-down").stderr == ""
        assert laptop.policy() == set()
    finally:
        node.run("systemctl", "unmask", "systemd-logind")
        node.run("systemctl", "start", "systemd-logind")
