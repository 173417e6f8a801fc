"""Nodes as careful administrators set them up, with Yama and AppArmor, and with different numbers of
CPUs, some of which are two threads of one core."""

import pytest

from machines import CPU, IN_TURN
from nodes import Job, found_cluster, go_there_and_back, known_nodes, wait_for

pytestmark = pytest.mark.slow

PROFILE = """
profile caged /usr/local/bin/caged {
  file,
  signal,
  ptrace,
}
"""


@pytest.fixture(scope="module")
def nodes(network):
    """By name: one with eight CPUs on four cores, and one with two."""
    # The emulated CPU is AMD's by default, and as such has one thread a core.
    machines = [network.machine("wide", kernel="6.1", cpus="8,cores=4,threads=2",
                                cpu=f"{CPU},vendor=GenuineIntel", emulation=IN_TURN),
                network.machine("narrow", kernel="6.1", cpus=2, emulation=IN_TURN)]
    network.up(*machines)
    for machine in machines:
        machine.run("echo 1 >/proc/sys/kernel/yama/ptrace_scope; "
                    "mount -t securityfs securityfs /sys/kernel/security")
        machine.run("cp /usr/local/bin/numbers /usr/local/bin/caged; "
                    "apparmor_parser --replace --skip-cache", data=PROFILE.encode())
    found_cluster(machines)
    return {machine.name: machine for machine in machines}


def test_each_has_its_cpus_and_restrictions(nodes):
    wait_for(lambda: len(known_nodes(nodes["narrow"])) == 2, "it knows both")
    cpus = {name: node["cpus"] for name, node in known_nodes(nodes["narrow"]).items()}
    assert cpus == {"wide": 8, "narrow": 2}
    siblings = nodes["wide"].out("cat /sys/devices/system/cpu/cpu0/topology/thread_siblings_list")
    assert siblings == "0-1"
    for machine in nodes.values():
        assert machine.out("cat /proc/sys/kernel/yama/ptrace_scope") == "1"
        assert machine.out("cat /sys/module/apparmor/parameters/enabled") == "Y"


@pytest.mark.parametrize("home, other", [("wide", "narrow"), ("narrow", "wide")])
def test_a_job_goes_to_the_other_and_back(nodes, home, other):
    go_there_and_back(nodes[home], other)


def test_a_job_on_a_cpu_that_the_other_node_does_not_have_goes_there(nodes):
    wide = nodes["wide"]
    job = Job(wide)
    wide.run(f"taskset -p 80 {job.pid}")
    job.move("narrow")
    # As its home sees it.
    assert wide.out(f"taskset -p {job.pid}").endswith(": 80")
    job.move("home")
    assert wide.out(f"taskset -p {job.pid}").endswith(": 80")
    job.finish()


def test_a_confined_job_stays_and_says_why(nodes):
    job = Job(nodes["wide"], program="caged")
    refused = job.migrate("narrow")
    assert "is confined by security profile caged" in refused.stderr
    job.progress()
    job.finish()
