"""Nodes that stand still for a while and know nothing of it, as a virtual machine does that is paused,
or saved and restored; and one that is set back to what it was."""

import time

import pytest

from machines import QemuMachine
from nodes import Job, found_cluster, known_nodes, set_clock, wait_for

pytestmark = pytest.mark.slow

SECONDS = 5
WAITS = "--protect=off"  # else it is recovered from a silent node


@pytest.fixture(scope="module")
def nodes(network):
    """By name: the home of all jobs, and where they go."""
    machines = [network.machine(name, kernel="6.1") for name in ("desk", "away")]
    network.up(*machines)
    found_cluster(machines)
    return {machine.name: machine for machine in machines}


def come_home(job, late):
    """The job goes on as if nothing had been, and so do moves once the clock of `late`, which has stood
    still, is right again."""
    job.progress()
    wait_for(lambda: job.shown()["state"] == "away", "nothing is amiss")
    set_clock(late)
    for target in ("home", "away", "home"):
        job.move(target)
    job.finish()


@pytest.mark.parametrize("paused", ["desk", "away"])
def test_a_job_outlives_a_pause(nodes, paused):
    job = Job(nodes["desk"], WAITS if paused == "away" else "")
    job.move("away")
    nodes[paused].pause()
    time.sleep(SECONDS)
    other = nodes["away" if paused == "desk" else "desk"]
    assert known_nodes(other)[paused]["state"] != "dead"
    nodes[paused].go_on()
    come_home(job, nodes[paused])


def test_a_job_outlives_that_its_node_is_saved_and_restored(nodes):
    job = Job(nodes["desk"], WAITS)
    job.move("away")
    nodes["away"].save()
    time.sleep(SECONDS)
    nodes["away"].restore()
    come_home(job, nodes["away"])


def test_the_restored_copy_of_a_recovered_job_has_no_effect(nodes: dict[str, QemuMachine]) -> None:
    job = Job(nodes["desk"])
    job.move("away")
    nodes["away"].save()
    wait_for(lambda: job.shown()["state"] == "home", "it is recovered")
    nodes["away"].restore()
    wait_for(lambda: not nodes["away"].out("pidof numbers", check=False), "the copy has ended")
    set_clock(nodes["away"])
    job.progress()
    assert job.shown()["recoveries"] == 1
    job.finish()


def test_a_node_that_is_set_back_is_fenced_until_its_administrator_has_looked(nodes):
    home, away = nodes["desk"], nodes["away"]

    def state():
        return known_nodes(home)["away"]["state"]

    wait_for(lambda: state() == "alive", "it is alive")
    away.save()
    away.go_on()
    time.sleep(2 * SECONDS)
    away.restore()
    wait_for(lambda: state() == "fenced", "it is fenced")
    away.run("mosctl unfence")
    wait_for(lambda: state() == "alive", "it is alive again")
