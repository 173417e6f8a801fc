"""Nodes whose CPUs differ in what they can do, and in the registers that they have."""

import pytest

from conforming import conforms
from matrix import check_documented, try_all
from nodes import found_cluster

# QEMU's models, as far as it can emulate them: none has XSAVEC, or traps CPUID.
MODELS = {
    "nehalem": "Nehalem",  # no XSAVE
    "sandybridge": "SandyBridge",
    "haswell": "Haswell",
    "epyc": "EPYC,+pku",
    "haswell-mpx": "Haswell,+pku,+mpx",
}


@pytest.fixture(scope="module")
def nodes(network):
    """By name. Without loadd, which has no part in it: five machines are enough for this one's CPUs."""
    machines = [network.machine(name, kernel="6.1", cpu=f"{model},-cx16", options="mitigations=off")
                for name, model in MODELS.items()]
    network.up(*machines)
    found_cluster(machines, ["allow-narrower-cpus = yes"], with_loadd=False)
    return {machine.name: machine for machine in machines}


def test_a_job_goes_where_the_cpu_fits_and_is_told_why_not(nodes):
    check_documented(try_all(list(nodes.values()), "regs_handler"), "processors")


@pytest.mark.parametrize("home, program", [("nehalem", "regs_sse"), ("nehalem", "regs_x87"),
                                           ("sandybridge", "regs_handler"), ("sandybridge", "thr_fp")])
def test_registers_are_translated_on_every_way(nodes, home, program):
    conforms(nodes[home], program, "epyc", "haswell", "epyc", "home")


@pytest.mark.parametrize("program", ["regs_avx", "mem_shared_others"])
def test_so_are_vectors_and_those_of_instructions_that_home_executes(nodes, program):
    conforms(nodes["haswell"], program, "epyc", "home")


@pytest.mark.parametrize("program", ["regs_avx", "regs_handler", "thr_fp"])
def test_and_those_of_a_newer_cpu_of_the_other_vendor(nodes, program):
    conforms(nodes["epyc"], program, "haswell", "home", "haswell", "home")
