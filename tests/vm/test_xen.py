"""Xen: its Dom0 and a DomU, of either kind that has no emulated devices, as two nodes of a cluster."""

import time

import pytest

from machines import VM, XEN_CPU, XEN_PVH_CPU, Network
from mos_acct import MODULE, ask
from nodes import Job, found_cluster, go_there_and_back, known_nodes, wait_for

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module", params=["pv", "pvh"])
def kind(request):
    return request.param


@pytest.fixture(scope="module")
def network(kind):
    """One for each kind: both have machines of the same names."""
    with Network() as network:
        yield network


@pytest.fixture(scope="module")
def xen(network, kind):
    """The Dom0 and the DomU, called u1."""
    dom0 = network.dom0("dom0", cpu=XEN_PVH_CPU if kind == "pvh" else XEN_CPU)
    network.up(dom0)
    domu = dom0.create("u1", kind=kind)
    network.join(domu)
    domu.wait_until_up()
    found_cluster([dom0, domu])
    dom0.run("mkdir /saved && mount -t tmpfs -o size=80% tmpfs /saved")
    return dom0, domu


def test_each_knows_what_the_other_is(xen, kind):
    for machine in xen:
        wait_for(lambda: len(known_nodes(machine)) == 2, "it knows both")
        kinds = {name: node["virtualization"] for name, node in known_nodes(machine).items()}
        assert kinds == {"dom0": "xen-dom0", "u1": f"xen-domu-{kind}"}


def test_the_module_knows_where_it_runs_and_what_xen_does_with_its_cpu(xen, kind):
    """The numbers are those of enum mos_acct_platform."""
    for machine, kernel, platform in zip(xen, ("6.1-dom0", "6.1"), (1, {"pv": 2, "pvh": 3}[kind])):
        machine.write(MODULE, (VM / "kernels" / kernel / "mos_acct/mos_acct.ko").read_bytes())
        machine.run(f"insmod {MODULE}")
        assert ask(machine, "node")["platform"] == platform
        began = time.monotonic_ns()
        before = ask(machine, "vcpus")
        time.sleep(3)
        after = ask(machine, "vcpus")
        passed = time.monotonic_ns() - began
        grown = {name: after[name] - before[name] for name in after if name.startswith("vcpu_")}
        assert grown["vcpu_running"] > 0 and 2.9e9 < sum(grown.values()) < 1.05 * passed, grown
        machine.run("rmmod mos_acct")


def test_a_job_of_the_dom0_goes_to_the_domu_and_back(xen):
    dom0, _ = xen
    go_there_and_back(dom0, "u1")


def test_a_job_of_the_domu_goes_to_the_dom0_and_back(xen):
    _, domu = xen
    job = Job(domu)
    for target in ("dom0", "home"):
        job.move(target)
    job.finish()


@pytest.mark.parametrize("stop, go_on", [
    ("xl pause u1", "xl unpause u1"),
    ("xl save u1 /saved/u1", "xl restore /saved/u1 && rm /saved/u1"),
], ids=("paused", "saved"))
@pytest.mark.parametrize("home", ["dom0", "u1"])
def test_a_job_outlives_that_a_domu_stands_still(xen, stop, go_on, home):
    """Be it the node that the job is on, or its home. It calls home very often. A node that has
    so much to do afterwards that it sends its guests home may do so."""
    dom0, domu = xen
    # A protected one would be recovered from the silent node.
    machine, options = (dom0, "--protect=off") if home == "dom0" else (domu, "")
    job = Job(machine, options, every_ms=20, program="numbers /dev/null")
    job.move("u1" if home == "dom0" else "dom0")
    dom0.run(stop)
    time.sleep(5)
    dom0.run(go_on)
    wait_for(lambda: job.shown()["state"] in ("away", "home"), "the job is heard of again")
    job.progress()
    if job.shown()["state"] != "home":
        job.move("home")
    job.finish()


@pytest.mark.parametrize("kind", ["pv"], indirect=True)
def test_a_cap_counts_as_load(xen):
    """A PVH DomU, which is emulated twice, answers nobody on a quarter of a CPU."""
    dom0, domu = xen

    def steal() -> float:
        """By gossip: emulated, the DomU's daemons can use all of a quarter, and a command there starves."""
        time.sleep(5)  # what the Dom0 does on their one CPU is stolen, too
        return float(known_nodes(dom0)["u1"]["steal"])

    spinner = domu.out("sh -c 'while :; do :; done' >/dev/null 2>&1 & echo $!")
    wait_for(lambda: steal() < 0.4, "it has most of a CPU")
    dom0.run("xl sched-credit2 -d u1 -c 25")
    try:
        wait_for(lambda: steal() > 0.6, "it has a quarter")
    finally:
        dom0.run("xl sched-credit2 -d u1 -c 0")
        domu.run(f"kill {spinner}")


def test_a_domu_that_is_set_back_is_fenced(xen):
    dom0, domu = xen

    def state():
        return known_nodes(dom0)["u1"]["state"]

    wait_for(lambda: state() == "alive", "u1 is alive")
    dom0.run("xl save -c u1 /saved/u1")
    time.sleep(10)
    dom0.run("xl destroy u1 && xl restore /saved/u1 && rm /saved/u1")
    wait_for(lambda: state() == "fenced", "u1 is fenced")
    domu.run("mosctl unfence")
    wait_for(lambda: state() == "alive", "u1 is alive again")
