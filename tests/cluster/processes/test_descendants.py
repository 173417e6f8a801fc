"""All that a job starts stays the job's, whatever becomes of its parents."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from lab import wait_until
from local_requests import LOADD, Refused, ask

OWNER, OTHER = 1000, 1001
QUIET = "</dev/null >/dev/null 2>&1"
LOG = "/var/log/drover/migrated.log"


@pytest.fixture(scope="module")
def two_nodes(module_lab):
    return module_lab(2, trees=False)


@pytest.fixture
def lab(two_nodes, request):
    request.node.labs = [two_nodes]
    yield two_nodes
    two_nodes.exec("n1", ["moskillall", "-KILL"], check=False)
    wait_until(lambda: not rows(two_nodes), what="no job is left")


def rows(lab, *options, user=None):
    return json.loads(lab.out("n1", ["mosps", "--json", *options], user=user))


def programs(lab, user=None):
    return sorted(row["command"] for row in rows(lab, user=user))


def run(lab, script, *options):
    """Runs a job to the end of its first process, and gives what it has printed."""
    return lab.out("n1", ["mosrun", *options, "sh", "-c", script], user=OWNER)


def on_a_line(job):
    job.stdin.write("\n")
    job.stdin.flush()
    return job.stdout.readline().strip()


@pytest.mark.parametrize("how", [pytest.param("setsid -f sleep 1000", marks=pytest.mark.gate), "sleep 1000 &",
                                 "nohup sh -c '(sleep 1000 &)'"])
def test_an_orphan_is_listed_moved_and_ended_as_the_jobs(lab, how):
    root = int(run(lab, f"echo $$; exec {QUIET}; {how}", "-m", "5"))
    wait_until(lambda: programs(lab, OWNER) == ["sleep"])
    [row] = rows(lab)
    assert row["root_pid"] == root
    assert programs(lab, OTHER) == []
    [told] = ask(lab, "n1", "list_jobs { started: true }", user=LOADD)["jobs"]["jobs"]
    assert (told["pid"], told["memory_bytes"]) == ([str(row["pid"])], [str(5 << 20)])
    lab.exec("n1", ["mosmigrate", row["pid"], "n2"], user=OWNER)
    assert [(one["where"], one["root_pid"]) for one in rows(lab)] == [("n2", root)]
    lab.exec("n1", ["moskillall", "sh"], user=OWNER)
    wait_until(lambda: not rows(lab))


def test_an_orphan_ends_with_the_program_that_has_started_it(lab):
    worker = f'system("sleep 1000 {QUIET} &"); sleep 1000'
    lab.popen("n1", ["mosrun", "sh", "-c", f"perl -e '{worker}'; exec tail -f /dev/null"], user=OWNER)
    wait_until(lambda: programs(lab) == ["perl", "sh", "sleep"])
    lab.exec("n1", ["moskillall", "perl"], user=OWNER)
    wait_until(lambda: programs(lab) == ["tail"])


def test_what_others_start_beside_a_job_is_not_its(lab):
    run(lab, f"sleep 1000 {QUIET} &")
    stranger = lab.out("n1", ["sh", "-c", f"sleep 1000 {QUIET} & echo $!"], user=OWNER)
    assert len(rows(lab)) == 1
    assert "is not a Drover job" in lab.exec("n1", ["mosps", "--why", stranger], check=False).stderr
    lab.exec("n1", ["kill", stranger])


def test_what_has_ended_leaves_no_row(lab):
    run(lab, "mosps >/dev/null; true")
    wait_until(lambda: not rows(lab))
    # Nor one whose parent has not asked how it ended.
    lab.popen("n1", ["mosrun", "sh", "-c", "true & exec sleep 1000"], user=OWNER)
    wait_until(lambda: programs(lab) == ["sleep"])


def test_loadd_is_told_when_a_job_starts_a_program(lab):
    def count(after):
        return int(ask(lab, "n1", f"await_start {{ after: {after} }}", user=LOADD)["starts"]["count"][0])

    job = lab.popen("n1", ["mosrun", "sh", "-c", "echo; read x; sleep 1000"], user=OWNER, stdin=subprocess.PIPE)
    job.stdout.readline()
    before = count(0)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(count, before)
        # This is no job's, and takes long enough for the request to arrive.
        assert count(2 ** 60) == before
        assert not waiting.done()
        job.stdin.write("\n")
        job.stdin.flush()
        assert waiting.result(timeout=20) > before
    for user in (OWNER, 0):
        with pytest.raises(Refused, match="is not allowed to wait for the descendants of jobs"):
            ask(lab, "n1", "await_start { after: 0 }", user=user)


@pytest.mark.parametrize("signal", ["TERM", "KILL"])
def test_orphans_and_what_they_start_meanwhile_are_known_after_a_restart(lab, signal):
    script = "exec 3<&0; (echo; read x <&3; sleep 1000 & echo; wait) &"
    job = lab.popen("n1", ["sh", "-c", 'mosrun -l sh -c "$0"; echo; exec tail -f /dev/null', script],
                    user=OWNER, stdin=subprocess.PIPE)
    job.stdout.readline()
    job.stdout.readline()
    wait_until(lambda: len(rows(lab)) == 1)
    [before] = rows(lab)
    if signal == "KILL":
        wait_until(lambda: before["root_job"] in lab.out("n1", ["ls", "/run/drover/records/descendants"]))
    lab.stop_daemon("n1", signal)
    on_a_line(job)
    lab.start_daemon("n1")
    wait_until(lambda: programs(lab) == ["sh", "sleep"])
    assert {(row["root_job"], row["never_automatic"]) for row in rows(lab)} == {(before["root_job"], True)}
    job.terminate()


def test_what_was_started_while_events_were_lost_is_found(lab):
    # On one CPU, whose ring holds the forks and exits of some 1600 processes.
    flood = """$| = 1; print "\\n"; <STDIN>; for (1 .. 2000) { fork or _exit(0); wait }
               fork or exec "sleep", 1000; print "\\n"; wait"""
    cpu = min(os.sched_getaffinity(0))
    job = lab.popen("n1", ["taskset", "-c", cpu, "mosrun", "perl", "-MPOSIX", "-e", flood], user=OWNER,
                    stdin=subprocess.PIPE)
    job.stdout.readline()
    daemon = lab.daemon("n1")
    lab.exec("n1", ["kill", "-STOP", daemon])
    try:
        on_a_line(job)
    finally:
        lab.exec("n1", ["kill", "-CONT", daemon])
    wait_until(lambda: "sleep" in programs(lab))
    assert "process events were lost" in lab.read("n1", LOG)


def test_without_the_kernels_events_an_orphan_that_was_seen_stays_the_jobs(lab):
    if int(lab.read("n1", "/proc/sys/kernel/perf_event_paranoid")) < 1:
        pytest.skip("this kernel gives its events to everybody")
    lab.stop_daemon("n1", "TERM")
    lab.exec("n1", ["sh", "-c", f"setpriv --bounding-set -sys_admin,-perfmon migrated </dev/null >>{LOG} 2>&1 &"])
    try:
        wait_until(lambda: lab.status()["n1"]["daemon"])
        assert "falling back to scanning for the descendants of jobs" in lab.read("n1", LOG)
        job = lab.popen("n1", ["mosrun", "sh", "-c", f"sleep 1000 {QUIET} & read x"], user=OWNER,
                        stdin=subprocess.PIPE)
        wait_until(lambda: programs(lab) == ["sh", "sleep"])
        job.communicate("\n", timeout=20)
        wait_until(lambda: programs(lab) == ["sleep"])
    finally:
        lab.stop_daemon("n1", "TERM")
        lab.start_daemon("n1")


@pytest.mark.gate
def test_the_timeline_of_an_ended_job_has_its_processes_stays_and_moves(lab):
    # perf_event_open(2) is made at home.
    script = """ln -sf /usr/bin/perl "/tmp/$0"; for i in $(seq 600); do (:); done
                "/tmp/$0" -e '$| = 1; print "$$\\n"; <STDIN>; syscall(298, 0, 0, 0, 0, 0)'; true"""
    job = lab.popen("n1", ["mosrun", "sh", "-c", script, os.fsdecode(b'a"\x1b\xff')], user=OWNER,
                    stdin=subprocess.PIPE)
    pid = int(job.stdout.readline())
    lab.exec("n1", ["mosmigrate", pid, "n2"])
    job.communicate("\n", timeout=20)
    wait_until(lambda: not rows(lab))

    trace = json.loads(lab.out("n1", ["mosstat", "--trace"], user=OWNER))
    names = {one["tid"]: one["args"]["name"] for one in trace["traceEvents"] if one["name"] == "thread_name"}
    assert names[pid] == 'a"??' and list(names.values()).count("sh") == 601
    slices = [one for one in trace["traceEvents"] if one["ph"] == "X" and one["tid"] == pid]
    assert [one["name"] for one in slices] == ["n1", "to n2: asked", "n2", "to n1: perf_event_open", "n1"]
    assert [one["ts"] + one["dur"] for one in slices[:-1]] == [one["ts"] for one in slices[1:]]

    [ended] = [row for row in rows(lab, "--ended") if row["pid"] == pid]
    assert ended["root_job"] == trace["otherData"]["job"]
    assert ended["calls"]["perf_event_open"]["forced_home"] == 1
    for name in (pid, ended["job"], ended["root_job"]):
        assert json.loads(lab.out("n1", ["mosstat", "--trace", name]))["traceEvents"] == trace["traceEvents"]
    for names in ([], [pid], [ended["job"]]):
        done = lab.exec("n1", ["mosstat", "--trace", *names], user=OTHER, check=False)
        assert (done.returncode, done.stderr) == (1, "mosstat: no such job\n")
    done = lab.exec("n1", ["mosstat", "--trace", "12x"], check=False)
    assert (done.returncode, done.stderr) == (2, "mosstat: 12x: not a pid or a job id\n")
