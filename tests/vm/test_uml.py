"""User Mode Linux: a node whose jobs stay, and that takes none, for its kernel lacks what moves need."""

import pytest

from nodes import Job, found_cluster, known_nodes, wait_for


@pytest.fixture(scope="module")
def nodes(network):
    machines = [network.machine("pc", kernel="6.1"), network.user_mode_linux("uml")]
    network.up(*machines)
    found_cluster(machines)
    return machines


def test_it_is_known_for_what_it_is(nodes):
    pc, _ = nodes
    wait_for(lambda: known_nodes(pc).get("uml", {}).get("state") == "alive", "it is alive")
    uml = known_nodes(pc)["uml"]
    assert uml["virtualization"] == "uml"
    # Its kernel counts the time of processes in ticks: a speed by these would be absurd.
    assert 0.1 < uml["speed"] < 10
    assert uml["block"] and "not accept guests" in uml["why_not"]


def test_its_kernel_is_built_without_checkpoint_restore(nodes):
    """When this fails, Debian has changed that, and moves are worth a new try."""
    def lacking(machine):
        return {line.split()[0] for line in machine.out("features").splitlines() if line.endswith(" no")}

    pc, uml = nodes
    assert lacking(pc) == set()
    assert lacking(uml) == {"PR_GET_TID_ADDRESS", "kcmp", "timers", "PR_SET_MM_MAP"}


def test_it_takes_no_guests_and_says_why(nodes):
    pc, uml = nodes
    job = Job(pc)
    refused = job.migrate("uml")
    assert "uml does not accept guests: its kernel lacks CONFIG_CHECKPOINT_RESTORE" in refused.stderr
    uml.run("mosctl noblock")
    assert "not accepting guests: this kernel lacks CONFIG_CHECKPOINT_RESTORE" in uml.out("mosctl status")
    job.progress()
    job.finish()


def test_its_jobs_stay_and_say_why(nodes):
    _, uml = nodes
    job = Job(uml)
    refused = job.migrate("pc")
    assert "runs on a kernel without CONFIG_CHECKPOINT_RESTORE" in refused.stderr
    job.progress()
    job.finish()
