"""A cluster behind firewalld (n1, n2) and ufw (n3), on systems without tar. Each test goes on from the one before."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import wait_until
from systems import System, advised

pytestmark = pytest.mark.timeout(600)

# Its settings for the kernel are no part of the rules.
START_UFW = "sed -i /^IPT_SYSCTL/d /etc/default/ufw && ufw allow 22/tcp && ufw --force enable"
RULES = """if systemctl -q is-active firewalld; then firewall-cmd --list-all; firewall-cmd --permanent --list-all
else ufw status; fi"""
UPDATE = "/opt/drover/current/libexec/drover/firewall update"
BLOCKED = "is up, but a firewall blocks TCP ports 7471-7473"


@pytest.fixture(scope="module")
def systems(boot: Callable[..., list[System]], tree: Path) -> list[System]:
    made = boot("firewalls", "firewalls", "firewalls")
    copy = made[0].receive(tree)
    for system, start in zip(made, ["systemctl start firewalld", "systemctl start firewalld", START_UFW]):
        system.sh(f"rm /usr/bin/tar && {start}")
    made[0].sh(f"{copy}/install --init")
    return made


def admitted(system: System) -> set[str]:
    return {f"n{number}" for number in re.findall(r"10\.77\.0\.(\d+)", system.sh(RULES))}


def await_admitted(system: System, *names: str) -> None:
    wait_until(lambda: admitted(system) == set(names), timeout=60, every=1, what=f"{system.name} admits {names}")


def test_deploy_names_the_firewall_and_its_advice_opens_the_ports_to_members_only(systems: list[System]) -> None:
    first = systems[0]
    errors = first.anna("mosctl deploy n2 n3", check=False).stderr
    for number in 2, 3:
        assert f"10.77.0.{number} {BLOCKED}" in errors
        first.anna(advised(errors, f"mosctl deploy --open-ports n{number}$"))
    for system in systems:
        await_admitted(system, *{"n1", "n2", "n3"} - {system.name})
    first.sh("firewall-cmd --reload")
    assert systems[1].sh("mosctl check").endswith("no problems found on n2 and 2 other nodes")


def test_a_rule_that_is_refused_holds_up_no_other(systems: list[System]) -> None:
    first, _, third = systems
    third.sh("sed -i s/^IPV6=.*/IPV6=no/ /etc/default/ufw")
    first.sh("mosctl add n2 --address 10.77.0.2,fd00::2")
    wait_until(lambda: "fd00::2" in third.sh("mosctl nodes"), timeout=60, what="the list has arrived")
    refused = third.run("bash", "-c", UPDATE, check=False)
    assert refused.returncode == 1 and refused.stderr.startswith("ufw: ")
    first.sh("mosctl add n2 --address 10.77.0.2,10.77.0.42")
    await_admitted(third, "n1", "n2", "n42")
    third.sh(UPDATE)


def test_a_name_that_cannot_be_looked_up_keeps_its_rules(systems: list[System]) -> None:
    first = systems[0]
    # The rules stay the same, so they would not show whether the service has looked the name up yet.
    first.sh(f"mosctl add n2 --address n2 && {UPDATE}")
    await_admitted(first, "n2", "n3")
    hosts = first.sh("cat /etc/hosts") + "\n"
    first.sh(f": >/etc/hosts; ! getent ahosts n2 && {UPDATE}")
    first.sh("cat >/etc/hosts", input=hosts)
    assert admitted(first) == {"n2", "n3"}
    first.sh("mosctl add n2 --address 10.77.0.2")


def test_a_boot_makes_up_for_a_change_that_the_firewall_has_missed(systems: list[System]) -> None:
    first, _, third = systems
    await_admitted(third, "n1", "n2")
    third.sh("systemctl stop drover-firewall.path drover-firewall.service")
    first.sh("mosctl add n2 --address 10.77.0.2,10.77.0.43")
    wait_until(lambda: "10.77.0.43" in third.sh("mosctl nodes"), timeout=60, what="the list has arrived")
    third.sh("systemctl start drover-firewall.path")
    await_admitted(third, "n1", "n2", "n43")
    first.sh("mosctl add n2 --address 10.77.0.2")


def test_a_removal_closes_them_there_and_on_the_others(systems: list[System]) -> None:
    first, second, third = systems
    first.anna("mosctl deploy --remove n3")
    assert "7471" not in third.sh(RULES) and "22/tcp" in third.sh(RULES)
    assert [line for line in third.inventory() if "drover" in line] == []
    for system, other in (first, "n2"), (second, "n1"):
        await_admitted(system, other)


def test_deploy_tells_the_others_of_a_new_address_of_the_first_node(systems: list[System]) -> None:
    first, second, _ = systems
    for number in 11, 1:
        first.sh(f"ip -4 address flush dev eth0 && ip address add 10.77.0.{number}/24 dev eth0")
        first.sh(f"mosctl add n1 --address 10.77.0.{number}")
        first.anna("mosctl deploy n2")
        assert admitted(second) == {f"n{number}"}


def test_a_host_that_fails_is_closed_again_but_for_the_rules_of_its_administrator(systems: list[System]) -> None:
    first, _, host = systems
    host.sh("ufw limit from 10.77.0.1 to any port 7471:7473 proto tcp")
    host.sh("mkdir /etc/drover; echo lease-seconds=1 >/etc/drover/drover.conf")
    before = host.sh(RULES), host.inventory()
    assert "migrated does not start" in first.anna("mosctl deploy --open-ports n3", check=False).stderr
    assert (host.sh(RULES), host.inventory()) == before


def test_install_opens_them_and_closes_them_also_while_firewalld_is_stopped(systems: list[System]) -> None:
    first, host, _ = systems
    first.sh("/opt/drover/current/libexec/drover/firewall close")
    assert admitted(first) == set() and BLOCKED in host.sh("mosctl check n1", check=False)
    first.sh("/opt/drover/current/install --open-ports")
    assert admitted(first) == {"n2"}
    host.sh("systemctl stop firewalld && /opt/drover/current/install --remove && systemctl start firewalld")
    assert admitted(host) == set()
