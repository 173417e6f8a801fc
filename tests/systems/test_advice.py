"""The commands that messages advise are run as they are printed, by a user with sudo, and help.

Each test goes on from the one before."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import wait_until
from systems import UNITS, Counter, System, advised

pytestmark = pytest.mark.timeout(600)

CONFIG = "/etc/drover/drover.conf"
INSTALL = "/opt/drover/current/install"
# How n2 is spoilt, and the node whose mosctl check is to tell what to run there.
SERVICE_FAULTS = {
    "no daemons": ("systemctl kill --kill-who=main migrated loadd", "n1"),
    "no migrated": ("systemctl kill --kill-who=main migrated", "n1"),
    "no loadd": ("systemctl stop loadd", "n1"),
    "no loadd, seen there": ("systemctl stop loadd", "n2"),
    "disabled": ("systemctl disable loadd", "n2"),
    "masked": ("systemctl mask loadd", "n2"),
    "drained": ("systemctl stop drover-drain", "n2"),
}


@pytest.fixture(scope="module")
def systems(boot: Callable[..., list[System]], tree: Path) -> list[System]:
    made = boot("oldest", "newest", "newest")
    made[0].anna(f"sudo {made[0].receive(tree)}/install --init && mosctl deploy n2 n3")
    return made


def check(system: System, node: str = "n2") -> str:
    return system.anna(f"sudo mosctl check {node}", check=False).stdout


def await_no_problems(system: System, node: str = "n2") -> None:
    wait_until(lambda: check(system, node).endswith(f"no problems found on {node}\n"), timeout=60,
               what="the advice has helped")


def move(first: System, host: System, address: str) -> None:
    host.sh(f"ip -4 address flush dev eth0 && ip address add {address}/24 dev eth0")
    first.sh("cat >/etc/hosts", input=f"{address} {host.name}\n" + first.sh(f"grep -vw {host.name} /etc/hosts") + "\n")


@pytest.mark.parametrize("fault", SERVICE_FAULTS)
def test_for_a_service(systems: list[System], fault: str) -> None:
    first, host, _ = systems
    cause, witness = SERVICE_FAULTS[fault]
    host.sh(cause)
    host.anna("sudo " + advised(check(first if witness == "n1" else host), "systemctl [^;\n]*"))
    await_no_problems(host)
    await_no_problems(first)


def test_for_a_port_that_the_list_does_not_have(systems: list[System]) -> None:
    first, host, _ = systems
    host.sh(f"echo data-port = 7461 >{CONFIG} && systemctl restart migrated")
    first.anna(advised(check(host), "sudo mosctl add .*"))
    await_no_problems(first)


def test_for_a_new_address(systems: list[System]) -> None:
    first, host, _ = systems
    move(first, host, "10.77.0.22")
    first.anna(advised(check(host), "sudo mosctl add .*").replace("ADDRESS", "10.77.0.22"))
    assert "10.77.0.22:7461" in first.sh("mosctl nodes")
    await_no_problems(first)


def test_deploy_needs_none_for_a_new_address(systems: list[System]) -> None:
    first, _, host = systems
    move(first, host, "10.77.0.33")
    assert "n3: listed at its new address 10.77.0.33, instead of 10.77.0.3\n" in first.anna("mosctl deploy n3").stdout
    assert "10.77.0.33:7471" in first.sh("mosctl nodes")


def test_for_nodes_whose_administrators_key_is_lost(systems: list[System], tree: Path) -> None:
    first, host, other = systems
    job = Counter(host, "n3")
    first.sh(f"rm -r /var/lib/drover/admin && {INSTALL} --purge && /root/{tree.name}/install --init")
    take_over = advised(first.anna("mosctl deploy n2", check=False).stderr, "mosctl deploy --take-over .*")

    before = host.sh("cat /etc/drover/*")
    assert "puts it in zone default" in first.anna(f"{take_over} --zone far", check=False).stderr
    assert host.sh("cat /etc/drover/*") == before and all(map(host.is_active, UNITS))
    await_no_problems(other)

    assert "n2: joined as n2" in first.anna(take_over).stdout
    assert host.members() == {"n1", "n2"} and host.sh(f"cat {CONFIG}") == "data-port = 7461"
    assert host.sh("find /etc/drover /var/lib/drover -name '*.former'") == ""
    job.answers_on("n2")
    job.end()
    first.anna(advised(first.anna("mosctl deploy --remove n3", check=False).stderr, "mosctl deploy --take-over .*"))
    assert [line for line in other.inventory() if "drover" in line] == []


def test_for_a_purge_of_the_administrators_key_that_others_need(systems: list[System], tree: Path) -> None:
    first = systems[0]
    refused = first.anna(f"sudo {INSTALL} --purge", check=False)
    assert refused.returncode == 1 and all(map(first.is_active, UNITS))
    first.sh(f"{INSTALL} --remove")
    assert first.run(f"/root/{tree.name}/install", "--purge", check=False).stderr == refused.stderr
    first.sh("mv /etc/drover/members /root")
    assert "not purged" in first.run(f"/root/{tree.name}/install", "--purge", check=False).stderr
    first.sh(f"mv /root/members /etc/drover && /root/{tree.name}/install --init")
    first.anna(advised(refused.stderr, "mosctl deploy --remove [^']*"))
    first.anna(f"sudo {INSTALL} --purge")
    assert [line for system in systems for line in system.inventory() if "drover" in line] == []
