"""What migrated remembers of moves, and counts for Prometheus."""

import json
import re

import pytest

from lab import wait_until
from numbered_job import NumberedJob

STATE = "/var/lib/drover"
FETCH = """
import sys, urllib.request
sys.stdout.write(urllib.request.urlopen("http://127.0.0.1:%s/metrics" % sys.argv[1], timeout=5).read().decode())
"""
SILENT = """
import socket, sys
held = [socket.socket() for _ in range(200)]
for one in held:
    one.setblocking(False)
    one.connect_ex(("127.0.0.1", int(sys.argv[1])))
print("connected", flush=True)
sys.stdin.readline()
"""
# The node's keys and the history, on a disk of their own that is easily filled.
SMALL_DISK = f"""
rm -f {STATE}/spool/contents/*
cp -a {STATE} /root/state && mount -t tmpfs -o size=1m,mode=700 small {STATE} &&
cp -a /root/state/. {STATE}/
"""
FILL = f"dd if=/dev/zero of={STATE}/fill bs=4k 2>/dev/null; df --output=avail {STATE} | tail -1"


@pytest.fixture(scope="module")
def lab(module_lab):
    return module_lab(2)


def moves(lab, *options, user=None):
    return json.loads(lab.out("n1", ["mosstat", "--json", *options], user=user))


def metrics(lab, node="n1", port=7474):
    """{name and labels: number}"""
    text = lab.out(node, ["/usr/bin/python3", "-c", FETCH, port])
    lines = [line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#")]
    return {name: float(number) for name, number in lines}


@pytest.mark.gate
def test_moves_are_in_mosstat_and_in_the_metrics_with_equal_numbers(lab):
    job = NumberedJob(lab, ballast_mb=1)
    for target in ("n2", "home", "n2", "home"):
        job.migrate(target)
    # It has to be a move that begins, and then fails: nobody serves n2.
    lab.stop_daemon("n2")
    assert job.migrate("n2", check=False).returncode == 1
    lab.start_daemon("n2")
    job.finish()

    listed = moves(lab, "--moves", "100")
    made = [move for move in listed if not move["error"]]
    assert [move["to"] for move in made] == ["n1", "n2", "n1", "n2"]  # newest first
    assert all(move["pid"] == job.pid and move["command"] == "numbers" for move in listed)
    assert all(move["bytes"] > 0 and move["duration_s"] >= move["freeze_s"] > 0 for move in made)

    by_node = {row["node"]: row for row in moves(lab)}
    assert {node: row["moves"] for node, row in by_node.items()} == {"n1": 2, "n2": 2}
    assert by_node["n2"]["failed"] == len(listed) - len(made) >= 1

    counted = metrics(lab)
    assert counted['drover_moves_total{outcome="ok",reason="asked"}'] == len(made)
    assert counted['drover_moves_total{outcome="failed",reason="asked"}'] == len(listed) - len(made)
    assert counted["drover_move_bytes_total"] == sum(row["bytes"] for row in by_node.values())
    assert counted["drover_move_freeze_seconds_count"] == len(made)
    assert counted["drover_move_freeze_seconds_sum"] == pytest.approx(
        sum(row["freeze_s"] for row in by_node.values()))
    wait_until(lambda: metrics(lab)["drover_calls_forwarded_total"] > 0, every=0.5,
               what="forwarded calls are counted")


@pytest.mark.gate
def test_ended_jobs_are_in_mosstat_with_their_cpu_time(lab):
    process = lab.popen("n1", ["mosrun", "sh", "-c", "echo $$; while :; do :; done"], user=1001)
    pid = int(process.stdout.readline())
    lab.exec("n1", ["mosmigrate", pid, "n2"], user=1001)

    def shown(*options):
        listed = json.loads(lab.out("n1", ["mosps", "--json", *options]))
        return next((one for one in listed if one["pid"] == pid), None)
    wait_until(lambda: shown()["cpu_away_s"] > 0.3, timeout=30, what="it has computed away")
    lab.exec("n1", ["kill", pid])
    process.wait(timeout=20)
    ended = wait_until(lambda: shown("--ended"), what="it is listed among the ended")

    [row] = wait_until(lambda: moves(lab, "--jobs", user=1001), what="it is in the history")
    assert (row["jobs"], row["moved"]) == (1, 1)
    assert row["cpu_away_s"] == pytest.approx(ended["cpu_away_s"], abs=0.01)
    assert row["wall_s"] > row["cpu_away_s"] > 0.3
    lines = lab.out("n1", ["mosstat", "--jobs", "--by", "day", "--csv"], user=1001).splitlines()
    assert lines[0] == "day,jobs,moved,cpu_home_s,cpu_away_s,wall_s" and len(lines) == 2


def test_a_homecoming_for_a_call_has_the_call_as_its_reason(lab):
    script = "import os, sys; print(os.getpid(), flush=True); sys.stdin.readline(); os.fork()"
    job = lab.popen("n1", ["mosrun", "/usr/bin/python3", "-c", script], stdin=-1)
    pid = int(job.stdout.readline())
    lab.exec("n1", ["mosmigrate", pid, "n2"])
    job.communicate("go on\n", timeout=20)
    assert job.returncode == 0
    last = next(move for move in moves(lab, "--moves", "10") if move["pid"] == pid)
    assert (last["from"], last["to"], last["error"]) == ("n2", "n1", "")
    assert last["reason"] != "asked"
    assert metrics(lab)['drover_moves_total{outcome="ok",reason="forced"}'] >= 1


def test_connections_that_say_nothing_take_little_of_migrated(lab):
    rude = lab.popen("n1", ["/usr/bin/python3", "-c", SILENT, "7474"], user=1500, stdin=-1)
    assert rude.stdout.readline() == "connected\n"
    pid = lab.daemon("n1")
    assert len(lab.out("n1", ["ls", f"/proc/{pid}/fd"]).split()) < 100
    assert moves(lab)
    rude.communicate("enough\n", timeout=10)
    wait_until(lambda: metrics(lab).get("drover_guests") == 0, what="migrated has counted its guests")


@pytest.mark.gate
def test_users_see_their_own_moves(lab):
    job = NumberedJob(lab, user=1500)
    job.migrate("n2", user=1500)
    job.finish()
    assert {move["uid"] for move in moves(lab, "--moves", user=1500)} == {1500}
    assert moves(lab, "--moves", user=1501) == [] == moves(lab, "--by", "program", user=1501)
    assert "1500" in {str(row["uid"]) for row in moves(lab, "--by", "user")}


def test_the_history_survives_kill_9(lab):
    job = NumberedJob(lab)
    job.migrate("n2")
    before = moves(lab, "--moves", "100")
    assert before[0]["pid"] == job.pid
    lab.stop_daemon("n1")
    lab.start_daemon("n1")
    assert moves(lab, "--moves", "100") == before
    job.migrate("home")
    assert len(moves(lab, "--moves", "100")) == len(before) + 1
    job.finish()


def test_a_damaged_history_is_moved_aside_and_said_to_be_damaged(lab):
    lab.stop_daemon("n1")
    lab.exec("n1", ["sh", "-c", f"echo this is no database > {STATE}/history.db;"
                                f"rm -f {STATE}/history.db-wal"])
    lab.start_daemon("n1")
    damaged = (r"the history was damaged: entries before [-\d]+ [:\d]+ are missing; "
               f"remove {STATE}/history.db.damaged to clear this message\n")
    assert re.search(f"(?m)^n1: {damaged}", lab.exec("n1", ["mosctl", "check"], check=False).stdout)
    assert lab.read("n1", f"{STATE}/history.db.damaged") == "this is no database\n"
    for options in ([], ["--jobs"], ["--jobs", "--json"]):
        done = lab.exec("n1", ["mosstat", *options], check=False)
        assert (done.returncode, done.stdout) == (1, "") and re.fullmatch(f"mosstat: {damaged}", done.stderr)

    job = NumberedJob(lab)
    job.migrate("n2")
    job.finish()
    lab.stop_daemon("n1", "TERM")
    lab.start_daemon("n1")
    for options in ([], ["--moves"]):
        done = lab.exec("n1", ["mosstat", *options])
        assert "n2" in done.stdout and re.fullmatch(f"mosstat: warning: {damaged}", done.stderr)
    assert "warning" not in lab.exec("n1", ["mosmon", "--once"], check=False).stderr
    lab.exec("n1", ["rm", f"{STATE}/history.db.damaged"])
    assert lab.exec("n1", ["mosstat"]).stderr == ""
    assert "history" not in lab.exec("n1", ["mosctl", "check"], check=False).stdout


def test_a_full_disk_costs_nothing_but_history(lab):
    lab.stop_daemon("n1")
    lab.exec("n1", ["sh", "-c", SMALL_DISK])
    lab.start_daemon("n1")
    assert lab.out("n1", ["sh", "-c", FILL]) == "0"
    job = NumberedJob(lab)
    for target in ("n2", "home", "n2", "home"):
        job.migrate(target)
    job.finish()
    assert "history" in lab.exec("n1", ["mosstat"], check=False).stderr
    assert "n1: the latest moves and jobs are missing" in lab.exec("n1", ["mosctl", "check"], check=False).stdout
    lab.exec("n1", ["rm", f"{STATE}/fill"])
    wait_until(lambda: sum(move["pid"] == job.pid for move in moves(lab, "--moves")) == 4, every=0.5,
               what="what waited is written")
    assert lab.exec("n1", ["mosstat"]).stderr == ""


def test_the_tables_are_for_people(lab):
    heads = lab.out("n1", ["mosstat"]).splitlines()[0].split()
    assert heads == ["MOVES", "FAILED", "SENT", "FREEZE-MS", "LONGEST-MS", "TOOK-S", "TO"]
    last = lab.out("n1", ["mosstat", "--moves", "1"]).splitlines()
    assert len(last) == 2 and re.search(r"n2 +n1 .*numbers +asked$", last[1])
    for wrong in (["--last", "soon"], ["--moves", "few"], ["7"], ["--by", "node", "--moves"],
                  ["--by", "weather"]):
        assert lab.exec("n1", ["mosstat", *wrong], check=False).returncode == 2
