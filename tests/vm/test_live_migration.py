"""A node that its hypervisor moves while it runs, has guests, and has jobs away."""

import json
import time

import pytest

from machines import IN_TURN, MIGRATABLE_MEMORY, XEN_PVH_CPU, Network
from nodes import CONF, Job, found_cluster, known_nodes, set_clock, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

# In which a node that had drawn wrong conclusions would act on them.
AFTERMATH_SECONDS = 15
# mosmon would be so much work for an emulated node that it sends its guests home.
COUNT_THE_DEAD = ("while sleep 2; do wget -qO- 127.0.0.1:7475/metrics | grep '^drover_nodes.*dead'; done "
                  ">/tmp/dead 2>/dev/null &")


@pytest.fixture
def network():
    with Network() as network:
        yield network


def exchange_jobs(stays, moved, options=""):
    """A cluster in which each has a job on the other. It has no loadd yet: a move keeps an emulated
    node so busy that it would send its guests home."""
    found_cluster([stays, moved], with_loadd=False)
    jobs = [Job(home, options, every_ms=200, program="numbers /dev/null") for home in (stays, moved)]
    for job, target in zip(jobs, (moved, stays)):
        wait_for(lambda: job.migrate(target.name).returncode == 0, f"it is on {target.name}")
    return jobs


def start_loadd(stays, moved):
    """Only the node that stays is watched: in a new emulator everything is slow at first."""
    for machine in (moved, stays):
        machine.run("loadd </dev/null >/var/log/drover/loadd.log 2>&1 &")
    time.sleep(AFTERMATH_SECONDS)
    stays.run(COUNT_THE_DEAD)


def places(*machines):
    """Where each of their jobs is, and how often it was moved."""
    return {(machine.name, job["pid"]): (job["where"], job["moves"])
            for machine in machines for job in json.loads(machine.out("mosps --json"))}


def check_nobody_died(stays, moved):
    assert {line.split()[-1] for line in stays.out("cat /tmp/dead").splitlines()} == {"0"}
    assert known_nodes(moved)[stays.name]["state"] in ("alive", "suspect")


def finish_at_home(jobs):
    for job in jobs:
        set_clock(job.machine)
    for job in jobs:
        job.progress()
        wait_for(lambda: job.shown()["state"] == "home" or job.migrate("home").returncode == 0, "it is home")
        job.finish()


def test_from_qemu_to_qemu(network):
    """With fewer CPUs, what the test does on a node would be a reason to send guests home."""
    stays, moved = (network.machine(name, kernel="6.1", memory=MIGRATABLE_MEMORY, cpus=4, emulation=IN_TURN)
                    for name in ("stays", "moved"))
    network.up(stays, moved)
    jobs = exchange_jobs(stays, moved)
    # This one is loadd's to place. Its reason to stay is larger than what emulation does to the figures.
    computing = stays.out("mosrun burn 100000000 >/dev/null 2>&1 & echo $!", user="anna")
    wait_for(lambda: stays.run(f"mosmigrate {computing} moved", check=False).returncode == 0, "it is away")
    for machine, speed in ((stays, 100), (moved, 300)):
        machine.run(f"echo speed = {speed} >>{CONF}")
    before = places(stays, moved)
    start_loadd(stays, moved)

    moved.migrate()
    time.sleep(AFTERMATH_SECONDS)

    assert places(stays, moved) == before
    check_nobody_died(stays, moved)
    stays.run(f"kill {computing}")
    finish_at_home(jobs)


def test_a_pvh_domu(network):
    """Debian's Xen cannot migrate a PV DomU. Both nodes share the one CPU that does the migration,
    so with loadd either may rightly send its guest home, once."""
    dom0 = network.dom0("dom0", cpu=XEN_PVH_CPU, memory=1856)
    network.up(dom0)
    domu = dom0.create("u1", kind="pvh")
    network.join(domu)
    domu.wait_until_up()
    # Emulated twice, the DomU is silent for so long that a protected job would be recovered.
    jobs = exchange_jobs(dom0, domu, "--protect=off")

    dom0.migrate_domu("u1")

    for job in jobs:
        job.progress()
        assert (job.shown()["state"], job.shown()["moves"]) == ("away", 1)
    start_loadd(dom0, domu)

    dom0.migrate_domu("u1")
    time.sleep(AFTERMATH_SECONDS)

    assert all(job.shown()["moves"] <= 2 for job in jobs)
    check_nobody_died(dom0, domu)
    finish_at_home(jobs)
