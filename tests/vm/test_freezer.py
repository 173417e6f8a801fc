"""The kernel's freezer, which stops all processes before a suspend and before Xen saves a DomU."""

import pytest

from nodes import Job, found_cluster

# Freezes all processes and thaws them again (Documentation/power/basic-pm-debugging.rst).
PREPARE = ("echo freezer >/sys/power/pm_test; echo 0 >/sys/module/suspend/parameters/pm_test_delay; "
           "echo 5000 >/sys/power/pm_freeze_timeout")
FREEZE = "for _ in $(seq 30); do echo freeze >/sys/power/state || exit 1; sleep 0.1; done"


@pytest.fixture(scope="module")
def nodes(network):
    """By name. Debian's kernels for clouds have no pm_test."""
    machines = [network.machine(name, kernel="6.1-suite") for name in ("desk", "away")]
    network.up(*machines)
    found_cluster(machines, ["freezable-guests = yes"], with_loadd=False)
    for machine in machines:
        machine.run(PREPARE)
    return {machine.name: machine for machine in machines}


@pytest.mark.parametrize("frozen", ["desk", "away"])
def test_a_node_is_frozen_while_a_job_calls_home_all_the_time(nodes, frozen):
    job = Job(nodes["desk"], every_ms=0, program="numbers /dev/null")
    job.move("away")
    nodes[frozen].run(FREEZE)
    job.progress()
    assert job.shown()["state"] == "away"
    job.finish()
