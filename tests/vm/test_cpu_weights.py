"""Who gets the CPU on a node with version 2 of control groups alone."""

import re

import pytest

from machines import ROOT, Machine, Network
from nodes import Job, found_cluster, wait_for

TOP = "/sys/fs/cgroup"
QUOTA = "300000 100000"  # of guest-cpus
# Each move pauses at these steps. One long pause would get its supervisor killed as hung.
STEPS = [f"guest.image.{step}" for step in ("begun", "place-made", "laid-out", "pages-taken", "loaded")]
# Runs a busy loop in each of two groups, and prints the CPU time that each loop has got.
RACE = """for group in {}; do
  sh -c 'echo 0 >$0/cgroup.procs; kill -STOP $$; while :; do :; done' $group & loops="$loops $!"
done
used() { for loop in $loops; do cut -d ' ' -f 1 /proc/$loop/schedstat; done; }
for loop in $loops; do until grep -q '^State:.T' /proc/$loop/status; do sleep 0.1; done; done
used; kill -CONT $loops; sleep 2; kill -STOP $loops; used; kill -KILL $loops"""


@pytest.fixture(scope="module")
def nodes(network: Network) -> list[Machine]:
    """Each has one CPU. The users of the first have a group with the usual weight, as under systemd."""
    machines = [network.machine(name, kernel="6.1") for name in ("desk", "away")]
    network.up(*machines)
    machines[0].run(f"echo +cpu >{TOP}/cgroup.subtree_control && mkdir {TOP}/users")
    faults = ",".join(f"{step}:delay=3000" for step in STEPS)
    found_cluster(machines, [f"fault = {faults}", "guest-cpus = 3"], with_loadd=False)
    return machines


def advantage(machine: Machine, group: str, other: str) -> float:
    """How many times as much CPU time a busy loop gets in the one group as in the other."""
    before, other_before, after, other_after = map(int, machine.out(RACE.replace("{}", f"{group} {other}")).split())
    return (after - before) / max(other_after - other_before, 1)


def group_of_newest(machine: Machine, program: str) -> str:
    return TOP + machine.out(f"cut -d : -f 3 /proc/$(pidof {program} | tr ' ' '\\n' | sort -n | tail -n 1)/cgroup")


def test_a_move_comes_first_on_both_nodes_and_deputies_keep_a_lead(nodes: list[Machine]) -> None:
    home, away = nodes
    first, second = Job(home, every_ms=200), Job(home, every_ms=200)
    first.move("away")
    deputies, users = f"{TOP}/drover-deputies", f"{TOP}/users"
    settled = group_of_newest(away, "numbers")
    assert away.out(f"cat {settled}/../cpu.max") == QUOTA

    move = home.start(f"mosmigrate {second.pid} away")
    wait_for(lambda: away.out(f"grep -c 'fault point {STEPS[0]}' /var/log/drover/migrated.log") == "2", "it arrives")
    arriving = away.out(f"ls -d {TOP}/drover-guests/*/ | grep -v {settled}/")
    assert advantage(away, arriving, settled) > 16
    assert advantage(home, deputies, users) > 8
    assert move.wait(120).returncode == 0

    assert 0.5 < advantage(away, arriving, settled) < 2
    assert 2 < advantage(home, deputies, users) < 8
    first.finish()
    second.finish()


def command_of_unit(key: str) -> str:
    text = (ROOT / "tools/install/systemd/drover-guests.service.in").read_text().replace("\\\n", " ")
    found = re.search(rf"^{key}=-?(.*)", text, re.M)
    assert found
    return found[1].replace("%n", "drover-guests.service")


def test_the_unit_hands_the_controllers_down_and_can_be_restarted_under_a_guest(nodes: list[Machine]) -> None:
    """Its commands are run as systemd would, in the unit's group."""
    home, away = nodes
    unit = f"{TOP}/drover-guests.service"

    def start() -> None:
        away.run(f"(echo 0 >{unit}/cgroup.procs && exec {command_of_unit('ExecStart')}) </dev/null >/dev/null 2>&1 &")
        wait_for(lambda: away.out(f"cat {unit}/cgroup.subtree_control") == "cpu memory", "the unit has started")

    away.run(f"echo +cpu +memory >{TOP}/cgroup.subtree_control && mkdir {unit} && echo 10 >{unit}/cpu.weight")
    start()
    job = Job(home, every_ms=200)
    job.move("away")
    group = group_of_newest(away, "numbers")
    assert group.startswith(unit) and away.out(f"cat {group}/cpu.weight") == "100"
    assert away.out(f"cat {group}/../cpu.max") == QUOTA
    away.run(f"kill $(cat {unit}/holder/cgroup.procs); {command_of_unit('ExecStopPost')}")
    assert away.out(f"cat {unit}/cgroup.subtree_control") == ""
    start()
    job.finish()
