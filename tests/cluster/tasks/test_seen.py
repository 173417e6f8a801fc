"""What the tools show of tasks, and which jobs have them."""

from collections.abc import Callable, Iterator

import pytest

from endless_task import BRIEF, EACH_LINE, ON_N2, USER, EndlessTask, await_open, run_lines, shown
from lab import Lab, wait_until

LOCKING = "flock /tmp/lock echo locked"
FETCH = "import urllib.request as r; print(r.urlopen('http://127.0.0.1:7474/metrics').read().decode())"


@pytest.fixture(scope="module")
def shared(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(2, loadd=True, report_cpus=4)


@pytest.fixture
def two(shared: Lab, request: pytest.FixtureRequest) -> Iterator[Lab]:
    request.node.labs = [shared]
    await_open(shared)
    yield shared
    shared.exec("n1", ["moskillall", "-KILL"], user=USER, check=False)


def metric(lab: Lab, name: str, *labels: str) -> float:
    lines = lab.out("n1", ["/usr/bin/python3", "-c", FETCH]).splitlines()
    return sum(float(line.split()[-1]) for line in lines
               if line.startswith(name) and all(label in line for label in labels))


def test_a_running_task_is_shown_on_both_nodes(two: Lab) -> None:
    task = EndlessTask(two)
    wait_until(lambda: two.processes("n1", ["drover-signals"]), what="taskd listens for signals to the group")
    assert [(job["command"], job["state"], job["where"]) for job in shown(two, "mosps")] == [
        ("xargs", "home", "n1"), ("sh", "task", "n2")]
    assert "traced" not in two.out("n1", ["mosps", "--why", task.pid])
    assert "runs as a task" in two.out("n1", ["env", "COLUMNS=160", "mosmon", "--once", "--jobs"])
    guest, = shown(two, "mosps", "-g", node="n2")
    assert (guest["tasks"], guest["uid"], guest["state"]) == (True, USER, "running") and guest["rss_bytes"] > 0
    assert task.counts()["running"] == metric(two, "drover_tasks_running") == 1
    task.finish("began\nended\n")
    report = shown(two, "mosstat", "--last")
    assert (report["processes"], report["tasks"]["committed"], report["failed_moves"]) == (2, 1, 0)
    assert report["cpu_s"]["n2"] == report["tasks"]["cpu_s"]["n2"] > 0.1
    assert metric(two, "drover_tasks_running") == 0


def test_report_trace_and_metrics_agree_and_name_the_discard(two: Lab) -> None:
    before = {outcome: metric(two, "drover_tasks_total", outcome) for outcome in ("committed", "discarded")}
    words, report = run_lines(two, [BRIEF, LOCKING, BRIEF])
    assert sorted(words) == ["20000", "20000", "locked"]
    counts = report["tasks"]
    assert counts["committed"] >= 2 and counts["discarded"] >= 1
    commonest = counts["discards"][0]
    assert "lock" in commonest["reason"] and commonest["reason"] in two.out("n1", ["mosstat", "--last"])
    assert metric(two, "drover_tasks_total", f'cause="{commonest["cause"]}"') >= commonest["count"]
    events = shown(two, "mosstat", "--trace")["traceEvents"]
    for outcome, category in (("committed", "task"), ("discarded", "discarded task")):
        assert metric(two, "drover_tasks_total", outcome) - before[outcome] == counts[outcome]
        assert [event["args"]["node"] for event in events if event["cat"] == category] == ["n2"] * counts[outcome]


def test_mosmigrate_home_discards_a_task_which_can_then_move(two: Lab) -> None:
    task = EndlessTask(two)
    assert "already on n2" in two.out("n1", ["mosmigrate", "-v", task.pid, "n2"], user=USER)
    assert two.exec("n1", ["mosmigrate", task.pid, "nowhere"], user=USER, check=False).returncode == 1
    assert two.exec("n1", ["mosmigrate", task.pid, "home"], user=USER + 1, check=False).returncode == 1
    assert task.listed()["state"] == "task"
    two.exec("n1", ["mosmigrate", task.pid, "home"], user=USER)
    listed = task.listed()
    assert (listed["state"], listed["where"]) == ("home", "n1") and "mosmigrate" in listed["discarded_why"]
    task.await_discard()
    two.exec("n1", ["mosmigrate", task.pid, "n2"], user=USER)
    assert task.listed()["state"] == "away"
    task.finish()


def test_a_locked_job_starts_no_tasks_until_it_is_unlocked(two: Lab) -> None:
    task = EndlessTask(two, ["--tasks=all"])
    two.exec("n1", ["mosctl", "lock", task.root], user=USER)
    assert task.run(BRIEF) == "20000"
    assert task.counts()["committed"] == 0
    two.exec("n1", ["mosctl", "unlock", task.root], user=USER)
    assert task.run(BRIEF) == "20000"
    wait_until(lambda: task.counts()["committed"] == 1, what="its commit is counted")
    task.finish("began\nended\n")


@pytest.mark.parametrize("option", ["--sync", "--on-loss=kill", "-l"])
def test_options_that_turn_tasks_off(two: Lab, option: str) -> None:
    words, report = run_lines(two, [BRIEF] * 2, ["--tasks=all", option])
    assert words == ["20000"] * 2
    assert report["tasks"]["committed"] == report["tasks"]["discarded"] == 0


@pytest.mark.parametrize("outer, inner", [(ON_N2, ["--tasks=off"]), (["-C", "/tmp/kept", "-A", "0"], ["--tasks=all"])])
def test_a_job_within_another_has_no_tasks(two: Lab, outer: list[str], inner: list[str]) -> None:
    before = metric(two, "drover_tasks_total", "committed")
    command = ["mosrun", *outer, "sh", "-c", '"$@"; exit', "sh", "mosrun", *inner, *EACH_LINE]
    assert two.out("n1", command, input=f"{BRIEF}\n" * 2, user=USER).split() == ["20000"] * 2
    assert metric(two, "drover_tasks_total", "committed") == before
