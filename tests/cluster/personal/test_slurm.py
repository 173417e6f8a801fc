"""Personal clusters in the allocations of Debian's Slurm, with its control groups."""

import json
from collections.abc import Callable, Iterator

import pytest

from lab import wait_until
from numbered_job import PROGRAMS, NumberedJob
from personal_lab import SlurmLab

# Sanitized daemons need more memory than the allocations have.
pytestmark = pytest.mark.unsanitized


@pytest.fixture(scope="module")
def shared(module_lab: Callable[..., SlurmLab]) -> SlurmLab:
    return module_lab(3, kind=SlurmLab)


@pytest.fixture
def slurm(shared: SlurmLab, request: pytest.FixtureRequest) -> Iterator[SlurmLab]:
    request.node.labs = [shared]
    yield shared
    shared.sh("mosctl release", check=False)
    wait_until(lambda: not shared.sh("squeue -h").stdout, 30, "no job is left", 0.2)
    # When a batch script ends, Slurm kills all else at once. The next cluster removes the sockets and the log.
    for node in shared.nodes:
        assert not [name for name in shared.leftovers(node) if "key" in name or not name.startswith("0/")]


def submit(slurm: SlurmLab, options: str, script: str) -> str:
    return slurm.sh(f"rm -f out; sbatch --parsable -o out {options}", input=f"#!/bin/sh\n{script}\n").stdout.strip()


def output_of(slurm: SlurmLab, options: str, script: str) -> str:
    job = submit(slurm, options, script)
    wait_until(lambda: not slurm.sh(f"squeue -h -j {job}").stdout, 60, "the job has ended", 0.1)
    return slurm.sh("cat out").stdout


def await_guest(slurm: SlurmLab) -> str:
    """Its control groups."""
    pid = wait_until(lambda: slurm.out("n2", ["pgrep", "-x", "burn"], check=False), 30, "it runs on n2", 0.1)
    return slurm.read("n2", f"/proc/{pid}/cgroup")


@pytest.mark.gate
def test_the_allocation_is_the_cluster_with_what_was_granted(slurm: SlurmLab) -> None:
    count, steps, nodes = output_of(slurm, "-N3 --mem=700", "mosrun -w sh -c 'nproc; squeue -hs | grep -c drover; "
                                    "mosmon --json'").split("\n", 2)
    assert (count, steps) == ("3", "1")
    assert sorted((one["node"], one["cpus"], one["total_bytes"] >> 20) for one in json.loads(nodes)["nodes"]) == [
        (node, 1, 700) for node in slurm.nodes]


@pytest.mark.parametrize("options, script, output", [
    ("-N2 -c2", "mosrun -w nproc", "4\n"),
    ("-N1", "set -e; mosctl borrow; mosrun -w nproc; mosctl release; echo 0", "1\n0\n"),
    ("-N2", "srun mosrun mosnproc", "1\n1\n"),
    ("-N2", "mosctl borrow >/dev/null; mosrun mosnproc; mosrun true; squeue -hs | grep -c drover", "2\n1\n"),
])
def test_each_shape_of_job_gets_its_own_cpus(slurm: SlurmLab, options: str, script: str, output: str) -> None:
    assert output_of(slurm, options, script) == output


@pytest.mark.gate
def test_guests_are_in_slurms_accounting_and_scancel_leaves_nothing(slurm: SlurmLab) -> None:
    job = submit(slurm, "-N2", f"mosrun -l -r n2 {PROGRAMS}/burn 10000000")
    assert f"/job_{job}/step_0" in await_guest(slurm)
    slurm.sh(f"scancel {job}")
    wait_until(lambda: not any(slurm.processes(node, ["burn"]) for node in slurm.nodes), 20, "it has ended")


def test_a_job_survives_the_scancel_of_a_borrowed_allocation(slurm: SlurmLab) -> None:
    slurm.sh("mosctl borrow --via 'srun -w n2 -c 2 -t 10'")
    job = NumberedJob(slurm, options=["-l"])
    job.migrate("n2")
    job.progress(5)
    slurm.sh("scancel -u ann")
    slurm.await_nothing_left("n2")
    job.progress(200, timeout=60)
    job.finish()


@pytest.mark.slow
def test_a_process_outlives_the_time_limit_by_moving_to_the_next_allocation(slurm: SlurmLab) -> None:
    slurm.sh("mosctl borrow --via 'srun -w n2 -t 1'; mosctl spare")
    job = slurm.start_sh(f"exec mosrun {PROGRAMS}/burn 10000000")
    assert slurm.await_away()[0]["where"] == "n2"
    slurm.sh("mosctl borrow --via 'srun -w n3 -t 10'")
    slurm.await_nothing_left("n2", timeout=120)
    (process,) = slurm.await_away()
    assert (process["where"], process["recoveries"], job.poll()) == ("n3", 0, None)
    slurm.sh("pkill -x burn")
