"""What somebody sees who tries the tools for the first time, mistakes included."""

import json
import subprocess
import time
from pathlib import Path

import pytest

from lab import BIN, wait_until

BURN = BIN.parent / "cluster" / "burn"
USER = 1000


@pytest.fixture(scope="module")
def three(module_lab):
    made = module_lab(3, loadd=True)
    wait_until(lambda: states(made) == {"n1": "alive", "n2": "alive", "n3": "alive"}, timeout=30,
               what="n1 knows the others")
    return made


def states(lab):
    done = lab.exec("n1", ["mosmon", "--json"], check=False)
    return {n["node"]: n["state"] for n in json.loads(done.stdout)["nodes"]} if done.stdout else {}


def start(lab, *options, program=("sleep", "1000"), **kw):
    """A job that nothing moves but an order; its pid, and the process that started it."""
    script = 'echo $$; exec mosrun -l "$@"'
    process = lab.popen("n1", ["sh", "-c", script, "sh", *options, *program], user=USER, **kw)
    return int(process.stdout.readline()), process


def run(lab, *argv):
    """The exit status, and what is said on stderr."""
    done = lab.exec("n1", argv, user=USER, check=False)
    return done.returncode, done.stderr


@pytest.mark.gate
def test_a_process_that_does_not_exist_is_called_that(three):
    ended, process = start(three, program=["true"])
    process.wait(timeout=20)
    for pid in (ended, 4000000):
        words = "no such process\n"
        assert run(three, "mosmigrate", pid, "n2") == (
            1, f"mosmigrate: {pid}: cannot move to n2: {words}")
        assert run(three, "mosps", "--why", pid) == (1, f"mosps: {pid}: {words}")
        for command in ("lock", "explain"):
            assert run(three, "mosctl", command, pid) == (1, f"mosctl: {pid}: {words}")


def test_one_s_own_process_is_moved_where_one_may_trace_it(three):
    status, words = run(three, "sh", "-c", "sleep 50 & mosmigrate -v $! n2 >&2; s=$?; kill $!; exit $s")
    scope = Path("/proc/sys/kernel/yama/ptrace_scope")
    if scope.exists() and scope.read_text() != "0\n":
        assert status == 1 and "ptrace_scope" in words and "adopt" in words, words
    else:
        assert status == 0 and "moved from n1 to n2" in words, words


def test_a_process_that_was_not_moved_stays_no_job(three):
    script = "sleep 50 & mosmigrate $! n9; mosmigrate $! home; mosps --json; kill $!"
    assert json.loads(three.out("n1", ["sh", "-c", script], user=1000)) == []


def test_one_s_own_process_with_another_group_is_refused_with_a_hint(three):
    other = three.popen("n1", ["setpriv", "--reuid=1000", "--regid=4", "--clear-groups",
                               "sh", "-c", "echo $$; exec cat"], stdin=subprocess.PIPE)
    pid = int(other.stdout.readline())
    done = three.exec("n1", ["mosmigrate", pid, "n2"], user=1000, check=False)
    assert done.returncode == 1 and "you are not allowed to trace it" in done.stderr and "adopt" in done.stderr
    assert str(pid) not in three.out("n1", ["mosps"]).split()
    other.communicate("")


def test_a_process_that_is_where_it_is_to_go_is_there(three):
    pid, process = start(three)
    assert run(three, "mosmigrate", pid, "home") == (0, "")
    for _ in range(2):
        assert run(three, "mosmigrate", pid, "n3") == (0, "")
    said = three.out("n1", ["mosmigrate", "-v", pid, "n3"])
    assert said == f"{pid}: already on n3"
    three.exec("n1", ["kill", pid])
    process.wait(timeout=20)


@pytest.mark.gate
def test_an_ended_job_keeps_its_last_figures(three):
    pid, process = start(three, program=[BURN, 10**7])

    def seen(*options):
        listed = json.loads(three.out("n1", ["mosps", "--json", *options]))
        return next((one for one in listed if one["pid"] == pid), None)
    wait_until(lambda: (seen() or {"cpu_home_s": 0})["cpu_home_s"] > 0.2, timeout=30,
               what="it has computed at home")
    assert run(three, "mosmigrate", pid, "n2") == (0, "")
    wait_until(lambda: seen()["cpu_away_s"] > 0.2, timeout=30, what="it has computed away")
    last = seen()
    three.exec("n1", ["kill", pid])
    process.wait(timeout=20)
    ended = wait_until(lambda: seen("--ended"), what="it is listed among the ended")
    for figure in ("cpu_home_s", "cpu_away_s", "moves"):
        assert ended[figure] >= last[figure] > 0, figure


@pytest.mark.gate
def test_an_ended_job_has_the_name_of_its_program(three):
    three.exec("n1", ["mosrun", "sleep", "0.2"], user=1000)

    def names():
        return [one["command"] for one in json.loads(three.out("n1", ["mosps", "--json", "--ended"]))]
    wait_until(lambda: "sleep" in names(), what="it is listed among the ended")


def test_a_job_that_cannot_start_on_its_node_keeps_its_file_of_errors_to_itself(three):
    three.exec("n2", ["mosctl", "block"])
    script = """cd /tmp; exec 2>errors; echo one >&2
      mosrun -r n2 sh -c 'until mosps --why $$ | grep -q "to n2: .* blocked"; do sleep 0.05; done; echo two >&2'
      echo three >&2"""
    try:
        three.exec("n1", ["sh", "-c", script], user=USER)
    finally:
        three.exec("n2", ["mosctl", "noblock"])
    assert three.read("n1", "/tmp/errors") == "one\ntwo\nthree\n"


@pytest.mark.gate
def test_a_node_that_does_not_exist_or_is_dead_is_named_at_once(three):
    """Last: n3 stays dead."""
    for options in (["-r", "n9"], ["-b", "-j", "n9"], ["-q", "-j", "n9"], ["-j", "n9"]):
        assert run(three, "mosrun", *options, "true") == (
            1, "mosrun: n9 is not a node of the cluster\n"), options
    pid, process = start(three, "--protect=off", "-r", "n3")
    wait_until(lambda: "away" in three.out("n1", ["mosps"]), what="it is on n3")
    three.kill("n3")
    wait_until(lambda: states(three)["n3"] == "dead", timeout=40, what="n3 is dead")
    for options in (["-r", "n3"], ["-b", "-j", "n3"]):
        began = time.monotonic()
        assert run(three, "mosrun", *options, "true") == (
            0, "mosrun: n3 is dead; starting at home\n"), options
        assert time.monotonic() - began < 3
    explained = json.loads(three.out("n1", ["mosctl", "--json", "explain", pid]))
    assert {one["node"]: one["cost"] is None for one in explained["candidates"]} == {
        "n1": False, "n2": False, "n3": True}
    three.exec("n1", ["kill", "-KILL", pid])
    process.wait(timeout=20)
