"""vmbalanced with libvirtd and QEMU, at its default settings."""

import json
import time
from collections.abc import Callable, Iterator

import pytest

from lab import wait_until
from libvirt_hosts import LibvirtHosts
from machines import PATIENCE
from numbered_job import NumberedJob
from vm_balancing import start_vmbalanced, vm_moves, vm_status

SPINS = "while [ ! -e /tmp/enough ]; do n=0; while [ $n -lt 20000 ]; do n=$((n+1)); done; done; echo counted $n"
ONLY_ON_N1 = [["vm1"], []]


@pytest.fixture
def hosts() -> Iterator[LibvirtHosts]:
    with LibvirtHosts() as lab:
        lab.start_libvirt()
        yield lab


def eventually(condition: Callable, what: str, timeout: float = PATIENCE):
    return wait_until(condition, timeout=timeout, what=what, every=2)


def shares_host_with(hosts: LibvirtHosts, name: str) -> list[str]:
    ids = {node["node"]: node["physical_host"] for node in json.loads(hosts.out("n2", ["mosmon", "--json"]))["nodes"]}
    return [host for host in hosts.nodes if ids[host] and ids[host] == ids.get(name)]


def start_vm_that_cannot_converge(hosts: LibvirtHosts, megabytes: int) -> None:
    hosts.start_vm("vm1", megabytes)
    hosts.virsh("n1", "migrate-setspeed", "vm1", 1)
    hosts.virsh("n1", "migrate-setmaxdowntime", "vm1", 1)


def await_copying(hosts: LibvirtHosts) -> None:
    eventually(lambda: "Memory processed" in hosts.virsh("n1", "domjobinfo", "vm1"), "memory is being sent")


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_four_busy_vms_end_as_two_and_two_until_a_host_is_drained(hosts: LibvirtHosts) -> None:
    with hosts.node_in_vm("vm4"):
        # Unprotected, they can only end right by surviving in the VM.
        on_vm = ["-l", "-r", "vm4", "--cpu", "x86-64", "--protect=off"]
        job = NumberedJob(hosts, user=1000, every_ms=200, options=on_vm)
        spinner = hosts.popen("n1", ["mosrun", *on_vm, "sh", "-c", SPINS], user=1000)

        def jobs() -> list[str]:
            return [one["where"] for one in json.loads(hosts.out("n1", ["mosps", "--json"]))]
        eventually(lambda: jobs() == ["vm4"] * 2, "both jobs are in the VM")
        for name in "vm1", "vm2", "vm3":
            hosts.start_vm(name)
        for node in hosts.nodes:
            start_vmbalanced(hosts, node=node)
        eventually(lambda: len(vm_moves(hosts)) == 2, "two have moved", timeout=400)
        time.sleep(600)
        assert [len(vms) for vms in hosts.vms("--state-running")] == [2, 2]
        assert [move["error"] for move in vm_moves(hosts)] == ["", ""]
        assert all(vm["load"] > 0.7 for vm in vm_status(hosts)["vms"])

        here, there = hosts.nodes if "vm4" in hosts.vms()[0] else hosts.nodes[::-1]
        assert shares_host_with(hosts, "vm4") == [here] and jobs() == ["vm4"] * 2
        hosts.exec(here, ["mosctl", "expel"], timeout=400)
        assert hosts.virsh(here, "list", "--all") == ""
        eventually(lambda: shares_host_with(hosts, "vm4") == [there], "the VM knows its new host")
        job.progress(timeout=PATIENCE)
        assert jobs() == ["vm4"] * 2
        hosts.exec("n1", ["touch", "/tmp/enough"])
        assert spinner.communicate(timeout=PATIENCE) == ("counted 20000\n", "")
        job.finish(PATIENCE)


@pytest.mark.parametrize("tunnel", ["yes", "no"])
def test_a_drain_moves_only_named_vms_and_keeps_their_state(hosts: LibvirtHosts, tunnel: str) -> None:
    for name in "vm1", "vm2", "other":
        hosts.start_vm(name)
    hosts.virsh("n1", "autostart", "vm1")
    for name in "vm2", "other":
        hosts.virsh("n1", "suspend", name)
    for node in hosts.nodes:
        start_vmbalanced(hosts, f"--vm-tunnel={tunnel}", node=node)
    hosts.exec("n1", ["mosctl", "expel"], timeout=PATIENCE)
    assert hosts.vms("--all", "--persistent") == [["other"], ["vm1", "vm2"]]
    assert hosts.vms("--state-running") == hosts.vms("--autostart") == [[], ["vm1"]]
    assert ("vm1", "ordered elsewhere") in [(move["vm"], move["reason"]) for move in vm_moves(hosts, "n2")]
    hosts.exec("n1", ["mosctl", "noblock"])
    hosts.exec("n2", ["mosctl", "expel"], timeout=PATIENCE)
    assert hosts.vms() == [["other", "vm1", "vm2"], []]


def test_a_migration_that_does_not_converge_is_cancelled_and_not_repeated(hosts: LibvirtHosts) -> None:
    start_vm_that_cannot_converge(hosts, 2)
    start_vmbalanced(hosts)
    drain = hosts.exec("n1", ["mosctl", "expel"], check=False, timeout=2 * PATIENCE)
    assert drain.returncode == 1 and "VM vm1 is still here" in drain.stderr and "faster than the link" in drain.stderr
    assert len(vm_moves(hosts)) == 1
    assert hosts.vms("--all") == hosts.vms("--state-running") == ONLY_ON_N1


def test_a_cut_during_a_migration_leaves_one_running_copy(hosts: LibvirtHosts) -> None:
    start_vm_that_cannot_converge(hosts, 128)
    for node in hosts.nodes:
        start_vmbalanced(hosts, node=node)
    hosts.popen("n1", ["mosctl", "expel"])
    await_copying(hosts)
    eventually(lambda: vm_status(hosts, "n2")["migrating"], "the host that only watches sees it", timeout=30)
    hosts.cut("n1", "n2")

    def has_ended() -> bool:
        assert hosts.vms("--state-running") == ONLY_ON_N1
        return bool(vm_moves(hosts)) and hosts.vms("--all") == ONLY_ON_N1
    eventually(has_ended, "both hosts have given up")
    hosts.heal()
    eventually(lambda: not vm_status(hosts)["hosts"][1]["why_not"], "n2 is available again")
    assert vm_moves(hosts)[0]["error"] and hosts.vms("--state-running") == ONLY_ON_N1


@pytest.mark.parametrize("signal", ["TERM", "KILL"])
def test_a_restart_leaves_no_migration_behind(hosts: LibvirtHosts, signal: str) -> None:
    start_vm_that_cannot_converge(hosts, 128)
    assert "vmbalanced is not running" in hosts.exec("n1", ["mosctl", "expel"], check=False).stderr
    daemon = start_vmbalanced(hosts)
    await_copying(hosts)
    hosts.exec("n1", ["kill", f"-{signal}", hosts.out("n1", ["pgrep", "-x", "vmbalanced"])])
    daemon.wait(PATIENCE)
    start_vmbalanced(hosts, "--vm-balancing=advise")
    move, = eventually(lambda: vm_moves(hosts), "its end is in the history")
    assert move["error"] == "vmbalanced was stopped"
    eventually(lambda: hosts.vms("--all") == hosts.vms("--state-running") == ONLY_ON_N1, "the copy is gone")


def test_a_migration_that_outlives_vmbalanced_is_completed(hosts: LibvirtHosts) -> None:
    start_vm_that_cannot_converge(hosts, 128)
    hosts.virsh("n1", "autostart", "vm1")
    start_vmbalanced(hosts)
    hosts.popen("n1", ["mosctl", "expel"])
    await_copying(hosts)
    hosts.exec("n1", ["kill", "-KILL", hosts.out("n1", ["pgrep", "-x", "vmbalanced"])])
    hosts.virsh("n1", "migrate-setmaxdowntime", "vm1", 9000)
    eventually(lambda: hosts.vms() == [[], ["vm1"]], "it has arrived")
    start_vmbalanced(hosts)
    move, = eventually(lambda: vm_moves(hosts), "its end is in the history")
    assert move["error"] == "" and hosts.vms("--autostart") == [[], ["vm1"]]
