"""The self-contained archive under Debian 13's own kernel, with AppArmor and Yama."""

import json
import re

import pytest

import debian_13
from machines import Machine, Network
from nodes import Job, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

PROFILES = "/sys/kernel/security/apparmor/profiles"


@pytest.fixture(scope="module")
def nodes(network: Network) -> tuple[Machine, Machine]:
    one, two = (network.installed(name, debian_13.KERNEL, debian_13.INITRD, debian_13.ARCHIVE_DISK)
                for name in ("one", "two"))
    network.up(one, two)
    for machine in one, two:
        machine.run("systemctl is-system-running --wait; sysctl kernel.yama.ptrace_scope=1")
    debian_13.deploy(one, two)
    return one, two


def test_the_advice_for_a_wrong_clock_helps(nodes: tuple[Machine, Machine]) -> None:
    one, two = nodes
    one.run("timedatectl set-ntp true")
    two.run("date -s '+30 seconds'")
    advice = re.search("^two: its clock .*: (timedatectl .*)", one.out("mosctl check", check=False), re.M)
    assert advice
    two.run(advice[1])
    wait_for(lambda: one.run("mosctl check", check=False).returncode == 0, "the advice has helped")
    two.run(f"timedatectl set-ntp false; /root/same_clock {one.address}")  # tasks need more than a first poll gives


def test_a_deployed_node_runs_guests_and_tasks_and_is_removed_with_its_profiles(nodes: tuple[Machine, Machine]) -> None:
    one, two = nodes
    job = Job(one, "--protect=off", every_ms=1000)
    job.move("two")
    assert two.out("cat /proc/$(pgrep -x numbers)/attr/current") == "drover-opt-guest (unconfined)"
    # A node with work of its own takes no tasks, and the end of a login is much work here.
    wait_for(lambda: two.out("systemctl show -P ActiveState user@0") == "inactive", "root has logged out")
    wait_for(lambda: all(node["load"] < 0.5 for node in json.loads(one.out("mosmon --json"))["nodes"]
                         if node["node"] == "two"), "it is idle")
    one.run("cd /home/anna; seq 4 | mosrun --tasks=all -r two xargs -P2 -n1 touch && ls 1 2 3 4", user="anna")
    assert json.loads(one.out("mosstat --last --json", user="anna"))["tasks"]["committed"] > 0

    one.run(f"mosctl deploy --remove {two.address}", timeout=600)
    job.finish()
    assert "drover" not in two.out(f"cat {PROFILES}; ls /etc/apparmor.d /opt")
