"""A rented machine whose root is hostile: a node of a zone of its own that lies, forges, repeats and
floods. The others go on as if it were not there, and their jobs never go to it."""

import json
import re
import time
from pathlib import Path

import pytest

from lab import BIN
from local_requests import ask
from numbered_job import NumberedJob
from spreading import NOTICED, Cluster, wait_until

pytestmark = pytest.mark.alone

OTHERS = ("n1", "n2", "n3")
SECONDS = 30
MOST_MEMORY = 100  # MiB of a daemon
MOST_WORDS = 100_000  # bytes of a daemon's log


def rent_out(cluster, node, address):
    """Moves a node into the zone rented; the others learn it from each other."""
    lab = cluster.lab
    lab.write(node, "/etc/drover/drover.conf", f"node-name = {node}\nzone = rented\n")
    key = lab.out(node, ["mosctl", "--address", address, "key"])
    lab.out("n1", ["mosctl", "add", key])
    wait_until(lambda: all(cluster.known(other)[node]["zone"] == "rented" for other in cluster.nodes),
               timeout=30, what="all know the new zone")


def daemons(lab):
    """(node, name, pid) of those that are not hostile."""
    return [(node, name, pid) for node in OTHERS
            for pid, name in lab.processes(node, ("migrated", "loadd"))]


def memory(pid):
    """That a process has ever had, in MiB."""
    return int(re.search(r"^VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text(), re.M)[1]) >> 10


def id_of(lab, job):
    listed = ask(lab, "n1", "list_jobs {}")["jobs"]["jobs"]
    return next(one["job"][0] for one in listed if one["pid"] == [str(job.pid)])


def test_a_hostile_node_of_a_zone_of_its_own_harms_nobody(lab):
    cluster = Cluster(lab(4, cpus=0.45, loadd=True, trees=False))
    made = cluster.lab
    rent_out(cluster, "n4", "10.77.0.4")
    before = daemons(made)

    job = NumberedJob(made, options=["-l"], every_ms=20)
    job.migrate("n2")
    made.exec("n4", ["pkill", "-KILL", "-x", "migrated|loadd"])
    hostile = made.popen("n4", [BIN.parent / "cluster" / "hostile_node", "n4", "10.77.0.4",
                                id_of(made, job)])
    assert hostile.stdout.readline() == "hostile\n", hostile.stderr.read()
    wait_until(lambda: cluster.known()["n4"]["cpus"] > 1000, timeout=30, what="its lies are heard")
    for _ in range(3):
        cluster.start()

    cluster.wait_for({"n1": 1, "n2": 2, "n3": 1}, timeout=2 * NOTICED)
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        for target in ("n3", "home", "n2"):
            job.migrate(target)
            job.progress()
            for node in OTHERS:
                known = cluster.known(node)
                assert {known[other]["state"] for other in OTHERS} == {"alive"}
    assert hostile.poll() is None, hostile.stderr.read()
    job.finish()

    went_to = {move["to"] for move in json.loads(made.out("n1", ["mosstat", "--json", "--moves", "1000"]))}
    assert went_to == set(OTHERS)
    assert daemons(made) == before
    for node, name, pid in before:
        assert memory(pid) < MOST_MEMORY, (node, name)
        assert len(made.read(node, f"/var/log/drover/{name}.log")) < MOST_WORDS, (node, name)
