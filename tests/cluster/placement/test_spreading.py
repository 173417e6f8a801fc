"""Jobs spread by themselves: nobody in these tests says where anything is to run."""

import contextlib
import json
import re
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab
from spreading import BURN, FOR_LONG, NOTICED, Cluster, wait_until

pytestmark = pytest.mark.alone

SPIN = ["sh", "-c", "while :; do :; done"]
# Takes MEGABYTES, so many a second, and keeps them.
GROW = """
import sys, time
megabytes, a_second = map(int, sys.argv[1:])
kept = []
while len(kept) < megabytes:
    kept.append(b"x" * (1 << 20))
    time.sleep(1 / a_second)
print("all there")
time.sleep(600)
"""
# Four processes whose calls take little at home, and all have to be made there.
CALLERS = """
import os
os.fork(), os.fork()
while True:
    os.umask(sum(range(100)) % 2)
"""


class MemoryLimit:
    """How much memory a node has, by its cgroup (version 1 or 2)."""

    def __init__(self, lab, node):
        groups = [group for name in ("memory.limit_in_bytes", "memory.max")
                  for group in Path("/sys/fs/cgroup").glob(f"**/moslab-{lab}/{node}/{name}")]
        if not groups:
            pytest.skip("no memory controller here")
        self.file = groups[0]

    @contextlib.contextmanager
    def of(self, size):
        before = self.file.read_text()
        self.file.write_text(str(size))
        try:
            yield
        finally:
            self.file.write_text("-1" if before.strip().isdigit() else before)

    def times_full(self):
        """How often the node wanted more than it had."""
        group = self.file.parent
        if self.file.name == "memory.limit_in_bytes":
            return int((group / "memory.failcnt").read_text())
        return int(re.search(r"^max (\d+)", (group / "memory.events").read_text(), re.M)[1])


@pytest.fixture(scope="module")
def four(module_lab):
    return Cluster(module_lab(4, cpus=0.45, loadd=True))


@pytest.fixture
def cluster(four, request):
    request.node.labs = [four.lab]
    yield four
    four.clear()
    four.wait_until_idle()


@pytest.mark.gate
def test_equal_jobs_spread_evenly_and_stay_where_they_are(cluster):
    for _ in range(8):
        cluster.start()
    cluster.wait_for({"n1": 2, "n2": 2, "n3": 2, "n4": 2})
    moves = cluster.moves()
    time.sleep(5)
    assert cluster.moves() <= moves + 1


@pytest.mark.gate
def test_what_a_shell_of_a_job_starts_spreads_too(cluster):
    script = f"for i in 1 2 3 4; do {BURN} {FOR_LONG} & done; wait"
    cluster.jobs.append(("n1", cluster.lab.popen("n1", ["mosrun", "sh", "-c", script])))
    wait_until(lambda: len(set(cluster.where().values())) == 4, timeout=NOTICED,
               what="all nodes have one of them")


# Its processes share semaphores. Each piece of work takes a while, and says where it was done.
POOL = """
import multiprocessing, sys
def work(number):
    total = 0
    for i in range(500_000):
        total = (total * 31 + i) % 1000003
    return number, total
if __name__ == "__main__":
    with multiprocessing.Pool(4) as pool:
        results = pool.map(work, range(int(sys.argv[1])), chunksize=1)
    print(results == [(i, results[0][1]) for i in range(len(results))])
"""


@pytest.mark.gate
def test_the_workers_of_a_python_pool_spread(cluster):
    job = cluster.lab.popen("n1", ["mosrun", "python3", "-c", POOL, 300])
    wait_until(lambda: len(set(cluster.where().values())) == 4, timeout=NOTICED,
               what="all nodes have one of them")
    assert job.communicate(timeout=200) == ("True\n", "")


def started_by(cluster, least, option, *value):
    """Where so many programs at least have gone for this option, of those that a job with it has started."""
    script = f"for i in 1 2 3; do {BURN} 1000 >/dev/null; done; exec {BURN} {FOR_LONG}"
    job = cluster.start(option, *value, program=["sh", "-c", script])

    def places():
        moves = json.loads(cluster.lab.out("n1", ["mosstat", "--json", "--moves", 1000]))
        return [move["to"] for move in moves if not move["error"] and move["pid"] != job and
                move["reason"] == f"inherited from the job (mosrun {option})"]
    return wait_until(lambda: len(places()) >= least and places(), timeout=NOTICED, what="they have gone")


@pytest.mark.gate
def test_what_is_said_for_a_job_holds_for_what_it_starts(cluster):
    assert set(started_by(cluster, 3, "-r", "n3")) == {"n3"}
    cluster.clear()
    cluster.wait_until_idle()
    for _ in range(3):
        cluster.start("-l")  # n1 is busy
    # The balancer may have been quicker with others of them.
    assert "n1" not in started_by(cluster, 1, "-b")


def test_a_child_is_not_refused_because_its_parents_deputy_still_holds_it(cluster: Cluster) -> None:
    script = f"for i in $(seq 80); do {BURN} 150; done"
    cluster.lab.exec("n1", ["mosrun", "-r", "n3", "sh", "-c", script], timeout=200)
    log = cluster.lab.read("n1", "/var/log/drover/loadd.log")
    assert log.count("(mosrun -r)") > 60 and "is traced" not in log


def test_what_a_job_starts_goes_to_its_node_when_that_takes_guests_again(cluster):
    lab = cluster.lab
    lab.exec("n3", ["mosctl", "block"])
    try:
        cluster.start("-l", "-r", "n3", program=["sh", "-c", f"{BURN} {FOR_LONG}; true"])

        def has_burnt_at_home():
            jobs = json.loads(lab.out("n1", ["mosps", "--json"]))
            return any(job["command"] == "burn" and job["cpu_home_s"] > 1 for job in jobs)

        wait_until(has_burnt_at_home, timeout=NOTICED, what="it has run at home")
    finally:
        lab.exec("n3", ["mosctl", "noblock"])
    wait_until(lambda: "n3" in cluster.where().values(), timeout=2 * NOTICED, what="it is on n3")


def test_a_node_that_is_spared_sends_its_jobs_away_though_it_is_idle(cluster):
    lab = cluster.lab
    lab.exec("n1", ["mosctl", "spare"])
    try:
        job = cluster.start()
        wait_until(lambda: cluster.where()[job] != "n1", timeout=NOTICED, what="it has left")
        assert "local jobs leave whenever possible" in lab.out("n1", ["mosctl", "status"])
    finally:
        lab.exec("n1", ["mosctl", "nospare"])


def test_a_user_asks_why_a_job_stays_and_has_it_balanced(cluster):
    lab = cluster.lab
    job = cluster.start("-l")
    wait_until(lambda: "is not moved automatically" in lab.out("n1", ["mosps", "--why", job]), timeout=10,
               what="mosps says why")
    for _ in range(2):
        cluster.start("-l")
    wait_until(lambda: cluster.known()["n1"]["load"] > 2, timeout=20, what="n1 is busy")
    lab.exec("n1", ["mosmigrate", job, "balance"])
    assert cluster.where()[job] != "n1"


def test_jobs_that_are_locked_or_have_a_list_go_nowhere_else(cluster):
    locked = [cluster.start("-l") for _ in range(2)]
    listed = [cluster.start("-j", "n1,n3") for _ in range(3)]
    free = [cluster.start() for _ in range(2)]
    wait_until(lambda: {cluster.where()[pid] for pid in free} <= {"n2", "n4"}, timeout=NOTICED,
               what="the free ones have gone where nobody else may go")
    where = cluster.where()
    assert {where[pid] for pid in locked} == {"n1"}
    assert {where[pid] for pid in listed} <= {"n1", "n3"}


def test_a_blocked_node_gets_none_and_a_staying_one_sends_none(cluster):
    lab = cluster.lab
    lab.exec("n2", ["mosctl", "block"])
    lab.exec("n3", ["mosctl", "stay"])
    try:
        for _ in range(6):
            cluster.start()
        for _ in range(2):
            cluster.start(node="n3", program=SPIN)
        wait_until(lambda: {"n3", "n4"} & set(cluster.where().values()), timeout=NOTICED,
                   what="some have gone")
        time.sleep(3)
        assert "n2" not in cluster.where().values()
        assert set(cluster.where("n3").values()) == {"n3"}
    finally:
        lab.exec("n2", ["mosctl", "noblock"])
        lab.exec("n3", ["mosctl", "nostay"])


@pytest.mark.gate
def test_a_node_that_drains_loses_its_guests_at_once_and_they_go_on_elsewhere(cluster):
    for _ in range(4):
        cluster.start()
    cluster.wait_for({"n1": 1, "n2": 1, "n3": 1, "n4": 1})
    cluster.lab.exec("n2", ["mosctl", "expel"])
    try:
        assert "n2" not in cluster.where().values()
        assert len(cluster.where()) == 4
    finally:
        cluster.lab.exec("n2", ["mosctl", "noblock"])


@contextlib.contextmanager
def without_loadd(cluster, node):
    cluster.lab.exec(node, ["pkill", "-KILL", "-x", "loadd"])
    try:
        yield
    finally:
        cluster.lab.exec(node, ["sh", "-c", "loadd </dev/null >>/var/log/drover/loadd.log 2>&1 &"])


@pytest.mark.parametrize("home_decides", [True, False])
def test_guests_give_way_to_the_work_of_a_node_s_owner(cluster, home_decides):
    for _ in range(4):
        cluster.start()
    # n2 may just have refused others, and is then left alone for a while.
    cluster.wait_for({"n1": 1, "n2": 1, "n3": 1, "n4": 1}, timeout=3 * NOTICED)
    began = time.monotonic()
    owners = cluster.lab.popen("n2", SPIN)
    try:
        with contextlib.nullcontext() if home_decides else without_loadd(cluster, "n1"):
            wait_until(lambda: "n2" not in cluster.where().values(), timeout=NOTICED,
                       what="the guest of n2 has left")
        print(f"left after {time.monotonic() - began:.1f} s")
    finally:
        cluster.lab.exec("n2", ["pkill", "-f", "while :"], check=False)
        owners.wait(timeout=20)


def test_a_guest_leaves_a_node_whose_memory_fills_up_before_it_is_full(cluster):
    memory = MemoryLimit(cluster.lab.name, "n2")
    with memory.of(1000 << 20):
        guest = cluster.start(program=(BURN, FOR_LONG, "ballast=300"))
        cluster.lab.exec("n1", ["mosmigrate", guest, "n2"])
        # The owner wants all that is left, and a part of what the guest has.
        owners = cluster.lab.popen("n2", ["python3", "-u", "-c", GROW, "800", "30"])
        try:
            wait_until(lambda: cluster.where()[guest] != "n2", timeout=NOTICED, what="the guest has left")
            assert owners.stdout.readline() == "all there\n"
            assert memory.times_full() == 0
        finally:
            cluster.lab.exec("n2", ["pkill", "-x", "python3"], check=False)
            owners.wait(timeout=20)


def test_a_job_that_calls_home_all_the_time_is_at_home(cluster):
    caller = cluster.start(program=(BURN, FOR_LONG, "calls=20000"))
    cluster.lab.exec("n1", ["mosmigrate", caller, "n2"])
    wait_until(lambda: cluster.where()[caller] == "n1", timeout=40, what="it has come home")


def test_loadd_that_starts_again_knows_the_others_within_seconds(cluster):
    with without_loadd(cluster, "n1"):
        for _ in range(4):
            cluster.start()
        time.sleep(2)
        assert set(cluster.where().values()) == {"n1"}  # nobody decides for them meanwhile
    cluster.wait_for({"n1": 1, "n2": 1, "n3": 1, "n4": 1}, timeout=2 * NOTICED)


def test_a_node_that_joins_under_load_gets_work_and_one_that_dies_is_noticed(lab):
    cluster = Cluster(lab(3, cpus=0.6, loadd=True))
    cluster.lab.kill("n3")
    wait_until(lambda: cluster.known()["n3"]["state"] == "dead", timeout=30, what="n3 is dead")
    for _ in range(3):
        cluster.start()
    wait_until(lambda: set(cluster.where().values()) == {"n1", "n2"}, timeout=NOTICED,
               what="two nodes share them")
    cluster.lab.start("n3")
    cluster.wait_for({"n1": 1, "n2": 1, "n3": 1}, timeout=2 * NOTICED)


def test_halves_of_a_cut_cluster_work_on_and_find_together_again(cluster):
    lab = cluster.lab
    pairs = [("n1", "n3"), ("n1", "n4"), ("n2", "n3"), ("n2", "n4")]
    for pair in pairs:
        lab.cut(*pair)
    try:
        for _ in range(2):
            cluster.start()
        cluster.wait_for({"n1": 1, "n2": 1}, timeout=2 * NOTICED)
    finally:
        lab.heal()
    wait_until(cluster.is_complete, timeout=60, what="every node knows every other")
    for _ in range(2):
        cluster.start()
    cluster.wait_for({"n1": 1, "n2": 1, "n3": 1, "n4": 1}, timeout=2 * NOTICED)


def test_a_stay_that_costs_home_more_than_it_saves_ends_and_is_not_repeated(lab: Callable[..., Lab]) -> None:
    """The estimates are told that calls are free, so only the accounts can know."""
    nodes = Cluster(lab(2, cpus=0.45, loadd=True)).lab
    nodes.exec("n1", ["mosctl", "tune", "call-cost=0"])
    nodes.popen("n1", ["mosrun", "python3", "-c", CALLERS])

    def reasons() -> list[str]:
        return [move["reason"] for move in json.loads(nodes.out("n1", ["mosstat", "--json", "--moves", 100]))]

    def verdicts() -> str:
        jobs = json.loads(nodes.out("n1", ["mosps", "--json"]))
        return "".join(nodes.out("n1", ["mosctl", "explain", job["pid"]]) for job in jobs)

    wait_until(lambda: any("more than it saves" in reason for reason in reasons()), timeout=60, what="it ends")
    wait_until(lambda: "more than they saved" in verdicts(), timeout=60, what="they stay")
