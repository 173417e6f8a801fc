"""What migrated and loadd gain by the kernel module mos_acct, and that they go on without it."""

import re

import pytest

from machines import VM
from mos_acct import CAP_NET_ADMIN, MODULE, ask
from nodes import found_cluster, known_nodes, wait_for

pytestmark = pytest.mark.slow

SLEEPERS = 300
# Waits for a line, computes, and says what it has used.
COMPUTES = "echo $$ >/tmp/computer; read _ </tmp/go; n=40000; while [ $n -gt 0 ]; do n=$((n-1)); done; times"


def load_module(machine, kernel):
    machine.write(MODULE, (VM / "kernels" / kernel / "mos_acct/mos_acct.ko").read_bytes())
    machine.run(f"insmod {MODULE}")


@pytest.fixture(scope="module")
def node(network):
    """Its daemons were started before the module; migrated, as by its unit, without CAP_NET_ADMIN."""
    machine = network.machine("gains", kernel="6.12")
    network.up(machine)
    machine.run("mkdir /real && mv /usr/local/bin/migrated /real")
    machine.write("/bin/migrated", f"#!/bin/sh\nexec acct without {CAP_NET_ADMIN} /real/migrated\n")
    machine.run("chmod +x /bin/migrated")
    found_cluster([machine], ["adopt = user=anna command=burn cpu=1", "log-level = debug"])
    return machine


@pytest.fixture
def module(node):
    load_module(node, "6.12")
    yield
    node.run("rmmod mos_acct", check=False)


def reads_by_migrated(node):
    """In a second or two, in which loadd asks at least once."""
    count = "grep syscr /proc/$(pidof migrated)/io | cut -d' ' -f2"
    before, after = map(int, node.out(f"{count}; sleep 1.5; {count}").split())
    return after - before


def adopted_burner(node):
    """Starts a process that will fit the rule, and waits until loadd knows it."""
    pid = int(node.out("burn 1000000 >/dev/null 2>&1 & echo $!", user="anna"))
    wait_for(lambda: is_job(node, pid), "it is adopted")
    return pid


def is_job(node, pid):
    return node.run(f"mosctl explain {pid}", check=False).returncode == 0


def test_processes_are_adopted_without_a_scan(node, module):
    sleepers = node.out(f"for _ in $(seq {SLEEPERS}); do sleep 1000 >/dev/null 2>&1 & echo $!; done").split()
    wait_for(lambda: all(reads_by_migrated(node) < SLEEPERS for _ in range(2)), "migrated does not scan")
    # Each minute's scan could find one of them, but not both.
    for _ in range(2):
        scans = []
        pid = int(node.out("burn 1000000 >/dev/null 2>&1 & echo $!", user="anna"))
        wait_for(lambda: scans.append(reads_by_migrated(node) >= SLEEPERS) or is_job(node, pid), "it is adopted")
        if not any(scans):
            break
        node.run(f"kill {pid}")
    assert not any(scans)
    node.run(f"kill -STOP {pid}")
    wait_for(lambda: pid not in [task["process"] for task in ask(node, "top", count=128)["tasks"]],
             "the module does not list it")
    reads_by_migrated(node)
    assert is_job(node, pid)

    node.run(f"kill -KILL {pid}; rmmod mos_acct")
    pid = adopted_burner(node)
    assert reads_by_migrated(node) >= SLEEPERS
    node.run(f"kill {pid} {' '.join(sleepers)}")


def run_unseen(node, is_known):
    """A job's child computes and ends between two of loadd's looks. Returns the CPU seconds that it
    has used, and those that loadd has learned."""
    node.write("/tmp/computes", COMPUTES)
    node.run("rm -f /tmp/go /tmp/computer; mkfifo /tmp/go", user="anna")
    job = node.start("mosrun -l sh -c 'sh /tmp/computes; true'", user="anna")
    wait_for(lambda: node.run("test -s /tmp/computer", check=False).returncode == 0, "it runs")
    pid = int(node.out("cat /tmp/computer"))
    wait_for(lambda: is_job(node, pid) and is_known(), "loadd knows it")
    node.run("kill -STOP $(pidof loadd); echo >/tmp/go")
    times = job.wait(120).stdout.splitlines()[0]
    node.run("kill -CONT $(pidof loadd)")
    learned = f"sed -n 's/.*process {pid} ended after \\([0-9.]*\\) s.*/\\1/p' /var/log/drover/loadd.log"
    wait_for(lambda: node.out(learned), "loadd sees that it has ended")
    return sum(map(float, re.findall(r"0m([\d.]+)s", times))), float(node.out(learned))


def test_loadd_learns_all_that_a_program_has_used(node, module):
    for _ in range(2):
        used, learned = run_unseen(node, lambda: ask(node, "node")["watches"] == 2)
        assert used > 0.2 and abs(learned - used) <= 0.05 * used + 0.03, (used, learned)
        node.run("rmmod mos_acct")
        used, learned = run_unseen(node, lambda: True)
        assert learned < 0.5 * used, (used, learned)
        node.run(f"insmod {MODULE}")


def test_xens_cap_is_fewer_cpus_and_only_a_full_host_is_steal(network):
    dom0 = network.dom0("dom0")
    network.up(dom0)
    domu = dom0.create("u1")
    network.join(domu)
    domu.wait_until_up()
    load_module(domu, "6.1")
    found_cluster([domu])
    spin = "sh -c 'while :; do :; done' >/dev/null 2>&1 & echo $!"

    def wait_for_load(what, cpus, steal):
        def has_it():
            load = known_nodes(domu)["u1"]
            print(what, load["cpus"], load["steal"])
            return cpus[0] <= load["cpus"] <= cpus[1] and steal[0] <= load["steal"] <= steal[1]
        wait_for(has_it, what)

    domu.run(spin)
    rival = dom0.out(spin)
    wait_for_load("it shares the host's CPU", cpus=(1, 1), steal=(0.4, 0.6))
    dom0.run(f"kill {rival}; xl sched-credit2 -d u1 -c 40")
    wait_for_load("it is capped", cpus=(0.3, 0.5), steal=(0, 0.2))
    domu.run("rmmod mos_acct")
    wait_for_load("the cap is steal again", cpus=(1, 1), steal=(0.5, 0.7))
