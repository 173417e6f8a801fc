"""A node with more CPUs than the home of its guests."""

import pytest

from conforming import ConformingJob, conforms
from machines import IN_TURN, Machine, Network
from nodes import found_cluster


@pytest.fixture(scope="module")
def nodes(network: Network) -> list[Machine]:
    machines = [network.machine(name, kernel="6.1", cpus=cpus, emulation=IN_TURN)
                for name, cpus in (("laptop", 2), ("server", 8))]
    network.up(*machines)
    found_cluster(machines, with_loadd=False)
    return machines


@pytest.mark.parametrize("program", ["cpu_ids", "cpu_pin", "rseq_ids"])
def test_a_guest_runs_on_cpus_that_its_home_lacks_and_sees_those_of_home(nodes: list[Machine], program: str) -> None:
    laptop, server = nodes
    job = ConformingJob(laptop, program)
    job.move("server")
    body = server.out(f"pidof {program}")
    assert server.out(f"grep Cpus_allowed_list /proc/{body}/status").split()[1] == "0-7"
    server.run(f"taskset -p 80 {body}")
    job.progress()
    assert job.shown()["where"] == "server"
    job.move("home")
    job.finish()


def test_restartable_sequences_stay_safe(nodes: list[Machine]) -> None:
    conforms(nodes[0], "rseq_cs", "server", "home")
