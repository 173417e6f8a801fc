"""User Mode Linux: a node whose jobs stay, and that takes none, for its kernel lacks what moves and tasks need."""

import pytest

from nodes import Job, found_cluster, known_nodes, wait_for

OBJECTION = "is User Mode Linux, which cannot restore CPU flags"
LOG = "cat /var/log/drover/migrated.log"


@pytest.fixture(scope="module")
def nodes(network):
    machines = [network.machine("pc", kernel="6.1"), network.user_mode_linux("uml"),
                network.machine("rack", kernel="6.1")]
    network.up(*machines)
    found_cluster(machines)
    return machines


def test_it_is_known_for_what_it_is(nodes):
    pc, _, _ = nodes
    wait_for(lambda: known_nodes(pc).get("uml", {}).get("state") == "alive", "it is alive")
    uml = known_nodes(pc)["uml"]
    assert uml["virtualization"] == "uml"
    # Its kernel counts the time of processes in ticks: a speed by these would be absurd.
    assert 0.1 < uml["speed"] < 10
    assert uml["block"] and "not accept guests" in uml["why_not"]


def test_what_its_kernel_lacks(nodes):
    """With ns_last_pid, tasks are worth a new try; moves only when nothing is lacking."""
    def lacking(machine):
        return {line.split()[0] for line in machine.out("features").splitlines() if line.endswith(" no")}

    pc, uml, _ = nodes
    assert lacking(pc) == set()
    assert lacking(uml) == {"PR_GET_TID_ADDRESS", "kcmp", "timers", "PR_SET_MM_MAP", "ns_last_pid", "clearing_flags"}


def test_it_takes_no_guests_and_says_why(nodes):
    pc, uml, _ = nodes
    job = Job(pc)
    refused = job.migrate("uml")
    assert f"uml does not accept guests: its kernel {OBJECTION}" in refused.stderr
    uml.run("mosctl noblock")
    assert f"not accepting guests: this kernel {OBJECTION}" in uml.out("mosctl status")
    job.progress()
    job.finish()


def test_its_jobs_stay_and_say_why(nodes):
    _, uml, _ = nodes
    job = Job(uml)
    refused = job.migrate("pc")
    assert f"runs on a kernel that {OBJECTION}" in refused.stderr
    job.progress()
    job.finish()


def test_a_task_for_it_runs_at_home(nodes):
    pc, _, _ = nodes
    # On an emulated CPU, taskd takes longer to start than mosrun waits for it.
    batch = "(sleep 15; seq 2) | mosrun --tasks=all -r uml xargs -P2 -n1 /bin/sh -c 'echo $0' | sort"
    assert pc.out(batch, user="anna").split() == ["1", "2"]
    assert "uml does not accept tasks: its kernel lacks CONFIG_CHECKPOINT_RESTORE" in pc.out(LOG)


def test_no_process_is_recovered_there(nodes):
    """Home is asked first, but has no such pid any more. The node that has lost the process is asked last."""
    pc, _, rack = nodes
    pc.write("/proc/sys/kernel/ns_last_pid", "20000")
    job = Job(pc, every_ms=200)
    job.move("rack")
    pc.write("/proc/sys/kernel/pid_max", "20000")
    rack.run("kill -9 $(pidof guest)")
    wait_for(lambda: "replaying on rack" in pc.out(LOG), "it has a new place")
    assert f"cannot be replayed on uml: uml does not accept guests: its kernel {OBJECTION}" in pc.out(LOG)
    job.progress()
    job.finish()
