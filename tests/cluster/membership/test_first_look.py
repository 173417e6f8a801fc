"""What an administrator sees at first: that work spreads, or why a node takes none."""

import json
import re
from collections.abc import Callable

import pytest

from lab import BIN, TERMINAL, Lab, wait_until
from spreading import Cluster

USER = 1000
CLOCK_AHEAD = BIN.parent / "cluster" / "clock_ahead.so"


def why_not(lab: Lab) -> str:
    nodes = json.loads(lab.out("n1", ["mosctl", "--json", "status"], user=USER))["nodes"]
    return str(next(node["why_not"] for node in nodes if node["node"] == "n2"))


def restart_loadd(lab: Lab, variables: str) -> None:
    lab.exec("n2", ["pkill", "-TERM", "-x", "loadd"])
    wait_until(lambda: not lab.processes("n2", ["loadd"]), 30, "loadd has exited")
    lab.exec("n2", ["sh", "-c", f"{variables} loadd </dev/null >>/var/log/drover/loadd.log 2>&1 &"])


def check_shown(lab: Lab, reason: str) -> None:
    wait_until(lambda: re.search(reason, why_not(lab)), 30, reason, 0.2)
    assert re.search(rf"^n2 .* no: {reason}", lab.out("n1", ["mosctl", "status"], user=USER), re.M)
    assert re.search(reason, lab.out("n1", ["env", "COLUMNS=320", "mosmon", "--once"], user=USER))
    assert re.search("^n2 .* (closed|block)", lab.out("n1", ["env", "COLUMNS=80", "mosmon", "--once"], user=USER), re.M)
    assert lab.out("n1", ["mosnproc"], user=USER) == "1"


@pytest.mark.alone
@pytest.mark.parametrize("user", [USER, None], ids=["user", "root"])
def test_the_demo_spreads_work_and_leaves_nothing(lab: Callable[..., Lab], user: int | None) -> None:
    three = Cluster(lab(3, cpus=0.4, loadd=True)).lab
    printed = three.out("n1", ["mosctl", "demo"], user=user)
    used = dict(re.findall(r"^(n\d) +1 +(\d\.\d)$", printed, re.M))
    assert list(used) == three.nodes and all(0 < float(cpus) < 1 for cpus in used.values()), printed
    wait_until(lambda: not three.processes("n1", ["mosctl-demo"]), 10, "its processes have ended")


def test_the_workers_of_a_killed_demo_end(lab: Callable[..., Lab]) -> None:
    two = Cluster(lab(2, cpus=0.4, loadd=True)).lab
    demo = two.popen("n1", ["mosctl", "demo"], user=USER)
    assert any("has moved" in line for line in demo.stdout)
    two.exec("n1", ["pkill", "-KILL", "-x", "mosctl"])
    wait_until(lambda: not two.processes("n1", ["mosctl-demo"]), 10, "its processes have ended")


def test_a_terminal_is_told_why_the_host_name_stays(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    assert two.exec("n1", ["mosrun", "-r", "n2", "uname", "-n"], user=USER).stderr == ""
    output, errors = two.popen("n1", ["mosrun", "-r", "n2", "uname", "-n"], user=USER, stderr=TERMINAL).communicate()
    assert output == "n1\n" and "mosctl demo" in errors


@pytest.mark.unsanitized
@pytest.mark.parametrize("seconds, words", [pytest.param(2, "ahead of", marks=pytest.mark.gate), (-60, "behind")])
def test_a_wrong_clock_is_shown(lab: Callable[..., Lab], seconds: int, words: str) -> None:
    two = lab(2, cpus=0.4, loadd=True, trees=False)
    restart_loadd(two, f"CLOCK_AHEAD={seconds} LD_PRELOAD={CLOCK_AHEAD}")
    check_shown(two, rf"its clock is \d+\.\d s {words} this node's")
    assert "mosctl status says why" in two.exec("n1", ["mosctl", "demo"], user=USER, check=False).stderr
    restart_loadd(two, "")
    wait_until(lambda: two.out("n1", ["mosnproc"], user=USER) == "2", 30, "n2 counts again", 0.2)


@pytest.mark.parametrize("setting, reason", [("guest-zones = elsewhere", "does not accept guests from zone"),
                                             ("max-guests = 0", "already has 0 guests")])
def test_a_setting_by_which_a_node_refuses_is_shown(lab: Callable[..., Lab], setting: str, reason: str) -> None:
    two = lab(2, cpus=0.4, loadd=True)
    two.exec("n2", ["sh", "-c", f"echo {setting} >>/etc/drover/drover.conf"])
    two.stop_daemon("n2", "TERM")
    check_shown(two, "does not accept guests: its migrated is not running")
    two.start_daemon("n2")
    check_shown(two, reason)
