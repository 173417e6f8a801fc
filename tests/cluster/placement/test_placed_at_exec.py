"""Programs that are known to compute leave as soon as they have been executed."""

import json

import pytest

from spreading import BURN, NOTICED, Cluster, wait_until

pytestmark = pytest.mark.alone

# Like a build, six at a time: a short command, and one that computes for a part of a second.
BUILD = f"seq $0 | xargs -P 6 -I _ sh -c 'sed -n 1p /dev/null; {BURN} 200; true'"


@pytest.fixture(scope="module")
def cluster(module_lab):
    made = Cluster(module_lab(3, cpus=0.45, loadd=True, conf=["tasks = off"]))
    made.lab.exec("n1", ["mosctl", "tune", "freeze=0.02"])  # however busy the machine is
    return made


def moves(lab):
    return [move for move in json.loads(lab.out("n1", ["mosstat", "--json", "--moves", 1000])) if not move["error"]]


def leftovers(lab):
    groups = [line for node in ("n2", "n3") for line in
              lab.exec(node, ["find", "/sys/fs/cgroup", "-type", "d", "-path", "*/drover-guests/*"],
                       check=False).stdout.split()]
    return groups + [found for node in lab.nodes for found in lab.processes(node, ("deputy", "guest"))]


def start_build(lab, programs):
    """Returns when a program has left at its exec."""
    known = {move["id"] for move in moves(lab)}
    build = lab.popen("n1", ["mosrun", "sh", "-c", BUILD, programs])
    wait_until(lambda: any(move["id"] not in known and move["reason"].startswith("at exec") for move in moves(lab)),
               timeout=2 * NOTICED, what="a move at an exec")
    return build


def test_what_a_build_executes_over_and_over_leaves_at_once_and_nothing_stays_behind(cluster):
    lab = cluster.lab
    build = start_build(lab, 30)
    results = build.communicate(timeout=300)[0].splitlines()
    assert len(results) == 30 and len({line.split()[0] for line in results}) == 1
    assert {move["command"] for move in moves(lab)} == {"burn"}
    at_exec = {move["pid"]: move["to"] for move in moves(lab) if move["reason"].startswith("at exec")}
    assert len(at_exec) >= 3 and set(at_exec.values()) == {"n2", "n3"}
    ended = [job for job in json.loads(lab.out("n1", ["mosps", "--json", "--ended"])) if job["pid"] in at_exec]
    assert sum(job["cpu_away_s"] for job in ended) > 2 * sum(job["cpu_home_s"] for job in ended)
    wait_until(lambda: not leftovers(lab), timeout=NOTICED, what="the deputies and guests have ended")


def test_nothing_stays_behind_if_the_daemons_are_restarted_during_a_build(cluster):
    lab = cluster.lab
    build = start_build(lab, 18)
    for node in lab.nodes:
        lab.stop_daemon(node)
        lab.start_daemon(node)
    assert len(build.communicate(timeout=300)[0].splitlines()) == 18
    wait_until(lambda: not leftovers(lab), timeout=NOTICED, what="they have been cleared away")
