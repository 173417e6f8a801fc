"""Stopping Drover's units drains the node, in whatever order; restarting a daemon moves nothing."""

import json
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from fed_job import FedJob, shell
from lab import ROOT, Lab, wait_until
from systemd_node import SystemdNode

pytestmark = pytest.mark.unsanitized

SOURCES = ROOT / "tools/install"
PROGRAMS = "/usr/libexec/drover"
UNITS = ("migrated", "loadd", "drover-drain")


@pytest.fixture(scope="module")
def installed(module_lab: Callable[..., Lab]) -> SystemdNode:
    lab = module_lab(2)
    lab.stop_daemon("n2", "TERM")
    programs = ("migrated", "loadd", "guest", "deputy", "contentd", "mosctl", "mosps")
    lab.exec("n2", ["sh", "-c", 'mkdir -p "$0" && cp $(which "$@") "$0"', PROGRAMS, *programs])
    for script in ("drain-node", "stop-node", "firewall"):
        lab.write("n2", f"{PROGRAMS}/{script}", (SOURCES / script).read_text(), "755")
    lab.write("n2", "/root/prerm", (SOURCES / "debian/drover.prerm").read_text(), "755")
    for name in (*UNITS, "drover-guests", "drover-deputies"):
        text = (SOURCES / f"systemd/{name}.service.in").read_text()
        text = text.replace("@programs@", PROGRAMS).replace("@capabilities@", "~")
        lab.write("n2", f"/etc/systemd/system/{name}.service", text + "[Unit]\nStartLimitIntervalSec=0\n")
    lab.exec("n2", ["rm", "-f", "/usr/sbin/policy-rc.d"])
    return SystemdNode(lab, "n2")


def status(node: SystemdNode) -> Any:
    def answer() -> Any:
        told = json.loads(node.out("mosctl", "status", "--json", check=False) or "{}")
        return "stay" in told and told
    return wait_until(answer, timeout=30, every=0.2, what="migrated answers")


@pytest.fixture
def node(installed: SystemdNode) -> SystemdNode:
    installed.run("systemctl", "start", *UNITS)
    now = status(installed)
    assert not (now["block"] or now["stay"]), "the last drain is undone"
    return installed


@pytest.fixture
def guest(node: SystemdNode) -> FedJob:
    return FedJob(node.lab, shell("cat"), "--protect=off")


def assert_came_home(guest: FedJob) -> None:
    assert guest.listed()["where"] == "n1"
    assert guest.finish("alive\n")[:2] == (0, "alive\n")


@pytest.mark.parametrize("commands", ["migrated loadd drover-drain", "drover-drain loadd migrated",
                                      "loadd; migrated; drover-drain"])
def test_any_order_drains(node: SystemdNode, guest: FedJob, commands: str) -> None:
    for units in commands.split(";"):
        node.run("systemctl", "stop", *units.split())
    assert_came_home(guest)
    assert node.out("systemctl", "is-active", *UNITS, check=False).split() == ["inactive"] * 3
    node.run("systemctl", "start", "migrated")
    assert status(node)["block"], "until drover-drain is started"


def test_a_drain_may_outlast_the_timeout_of_a_stop_and_is_undone_by_a_start(node: SystemdNode, guest: FedJob) -> None:
    drop_ins = "/run/systemd/system/migrated.service.d"
    node.run("sh", "-c", 'mkdir -p "$0" && cat >"$0/short.conf" && systemctl daemon-reload', drop_ins,
             input="[Service]\nTimeoutStopSec=4\n")
    node.lab.stop_daemon("n1", "TERM")
    assert node.run("timeout", "6", "systemctl", "stop", "migrated", check=False).returncode == 124
    node.lab.start_daemon("n1")
    node.run("systemctl", "stop", "migrated")
    node.run("sh", "-c", 'rm -r "$0" && systemctl daemon-reload', drop_ins)
    assert_came_home(guest)
    node.run("systemctl", "start", "migrated")
    assert not status(node)["block"]


@pytest.mark.parametrize("verb", ["restart", "try-restart"])
def test_a_restart_moves_nothing(node: SystemdNode, guest: FedJob, verb: str) -> None:
    node.run("systemctl", verb, "migrated", "loadd")
    assert not status(node)["block"] and guest.listed()["where"] == "n2"
    assert guest.finish("alive\n")[:2] == (0, "alive\n")


@pytest.mark.parametrize("daemon", ["loadd", "migrated"])
def test_removing_the_package_drains_although_a_daemon_is_down(node: SystemdNode, guest: FedJob, daemon: str) -> None:
    node.run("kill", node.out("systemctl", "show", "-P", "MainPID", daemon))
    wait_until(lambda: not node.is_active(daemon))
    assert "no guest is here" in node.out("/root/prerm", "remove")
    assert_came_home(guest)


@pytest.fixture
def stuck_guest(node: SystemdNode, guest: FedJob) -> Iterator[None]:
    """Its home does not take it back, and a drain gives up soon. It has to survive."""
    script = (SOURCES / "drain-node").read_text()
    impatient = script.replace("seconds=60", "seconds=3").replace("overtime=1440", "overtime=0")
    node.lab.write("n2", f"{PROGRAMS}/drain-node", impatient, "755")
    node.lab.stop_daemon("n1", "TERM")
    yield
    node.lab.start_daemon("n1")
    node.lab.write("n2", f"{PROGRAMS}/drain-node", script, "755")
    assert guest.finish("alive\n")[:2] == (0, "alive\n")


@pytest.mark.usefixtures("stuck_guest")
@pytest.mark.parametrize("units", ["drover-drain", "migrated", "migrated loadd drover-drain"])
def test_a_failed_drain_fails_the_stop_and_the_removal(node: SystemdNode, units: str) -> None:
    assert node.run("systemctl", "stop", *units.split(), check=False).returncode != 0
    removal = node.run("/root/prerm", "remove", check=False)
    assert removal.returncode == 1 and "not removed: some jobs could not be moved" in removal.stderr


def test_check_names_units_that_are_disabled_or_stopped(node: SystemdNode) -> None:
    def faults() -> list[str]:
        return [line for line in node.out("mosctl", "check", check=False).splitlines() if ".service" in line]
    assert faults() == [f"n2: {unit}.service is not enabled at boot: systemctl enable --now {unit}" for unit in UNITS]
    node.run("systemctl", "enable", *UNITS)
    assert faults() == []
    node.run("systemctl", "stop", "drover-drain")
    assert faults()[0].endswith("systemctl start drover-drain")
