"""A report names the largest loss by its code, and to follow its advice ends that loss."""

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from fed_job import USER
from lab import UNPROTECTED, Lab, wait_until

# Sanitized daemons and tools would use up the 0.3 CPUs of these nodes, and placement goes by measured costs.
pytestmark = pytest.mark.unsanitized

# Four processes that compute until their input ends.
POOL = "fork; fork; vec($in, 0, 1) = 1; until (select $ready = $in, undef, undef, 0) { $x++ for 1 .. 100000 }"
SYSTEM_V = "use IPC::SysV 'shmat'; $id = shmget 0, 1 << 20, 0600; shmat $id, undef, 0; shmctl $id, 0, 0; "


def last_report(lab: Lab, user: int) -> Any:
    done = lab.exec("n1", ["mosstat", "--last", "--json"], user=user, check=False)
    return json.loads(done.stdout) if done.returncode == 0 else {"running": False}


@contextmanager
def pool(lab: Lab, options: list[str], user: int = USER, program: str = POOL) -> Iterator[None]:
    job = lab.popen("n1", ["mosrun", *options, "perl", "-e", program], user=user, stdin=subprocess.PIPE)
    wait_until(lambda: last_report(lab, user)["running"], what="the job runs", every=0.2)
    yield
    job.communicate("")
    wait_until(lambda: not last_report(lab, user)["running"], what="the job has ended", every=0.2)


def await_largest_loss(lab: Lab, code: str, user: int = USER) -> Any:
    def largest() -> Any:
        return next((loss for loss in last_report(lab, user)["unused"][:1] if loss["code"] == code), None)
    return wait_until(largest, 40, f"the largest loss is {code}", every=0.5)


def check_that_it_spreads(lab: Lab, options: list[str], without: str, user: int = USER) -> None:
    with pool(lab, options, user):
        wait_until(lambda: last_report(lab, user)["moves"] >= 2, 40, "it spreads", every=0.5)
    report = last_report(lab, user)
    assert without not in [one["code"] for one in report["unused"] + report["stayed"]], report


@pytest.fixture(scope="module")
def three(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(3, cpus=0.3, loadd=True, conf=[UNPROTECTED, "allow-root-jobs = no"])


@pytest.mark.parametrize("options, code, named, better", [
    pytest.param(["-l"], "locked", "without -l", [], marks=pytest.mark.gate),
    (["-j", "n1"], "not_allowed", "mosrun -j", ["-j", "n1,n2,n3"]),
    (["-m", "100000000"], "no_memory", "mosrun -m", ["-m", "10"]),
    (["--protect=require"], "unprotected", "--protect=off", ["--protect=off"]),
])
def test_an_option_of_mosrun(three: Lab, options: list[str], code: str, named: str, better: list[str]) -> None:
    with pool(three, options):
        assert named in await_largest_loss(three, code)["advice"]
    check_that_it_spreads(three, better, without=code)


def test_mosctl_unlock(three: Lab) -> None:
    with pool(three, ["-l"]):
        assert "mosctl unlock" in await_largest_loss(three, "locked")["advice"]
        for process in json.loads(three.out("n1", ["mosps", "--json"], user=USER)):
            three.exec("n1", ["mosctl", "unlock", process["pid"]], user=USER)
        wait_until(lambda: last_report(three, USER)["moves"] >= 2, 40, "it spreads", every=0.5)


def test_mosctl_nostay(lab: Callable[..., Lab]) -> None:
    nodes = lab(3, cpus=0.3, loadd=True)
    nodes.exec("n1", ["mosctl", "stay"])
    with pool(nodes, []):
        assert "mosctl nostay" in await_largest_loss(nodes, "home_stays")["advice"]
        pid = last_report(nodes, USER)["pid"]
        decision = json.loads(nodes.out("n1", ["mosps", "--why", pid, "--json"], user=USER))["decision"]
        assert (decision["action"], decision["code"]) == ("stay", "home_stays")
        fetch = "import urllib.request as u; print(u.urlopen('http://127.0.0.1:7475/metrics').read().decode())"
        assert 'drover_processes_staying{reason="home_stays"} 4' in nodes.out("n1", ["/usr/bin/python3", "-c", fetch])
    nodes.exec("n1", ["mosctl", "nostay"])
    wait_until(lambda: not json.loads(nodes.out("n1", ["mosmon", "--json"]))["nodes"][0]["stay"])
    check_that_it_spreads(nodes, [], without="home_stays")


def test_allow_root_jobs(three: Lab, lab: Callable[..., Lab]) -> None:
    with pool(three, [], user=0):
        assert "allow-root-jobs" in await_largest_loss(three, "root", user=0)["advice"]
    check_that_it_spreads(lab(3, cpus=0.3, loadd=True, conf=["allow-root-jobs = yes"]), [], without="root", user=0)


@pytest.mark.gate
def test_an_obstacle_in_memory_is_named_although_no_move_is_tried(lab: Callable[..., Lab]) -> None:
    nodes = lab(3, cpus=0.3, loadd=True)
    nodes.exec("n1", ["mosctl", "tune", "freeze=60"])
    with pool(nodes, [], program=SYSTEM_V + POOL):
        assert await_largest_loss(nodes, "system_v_memory")["loss"] == "cannot_move"
    assert last_report(nodes, USER)["failed_moves"] == 0


def test_a_job_that_is_forced_home_is_told_by_which_call(three: Lab) -> None:
    forks = POOL.replace("{ $x++", "{ if ((times)[0] > $next + 1.5) { $next = (times)[0]; fork or exit; wait } $x++")
    with pool(three, [], program=forks):
        wait_until(lambda: any(loss["loss"] == "forced_home" and "by clone" in loss["reason"]
                               for loss in last_report(three, USER)["unused"]), 60, "it is forced home", every=0.5)
    assert last_report(three, USER)["forced_home"] > 0
