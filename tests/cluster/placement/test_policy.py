"""What a node's root and a job's owner have said about moves, and loadd and other nodes heed."""

import json
import re
from pathlib import Path

import pytest

from lab import UNPROTECTED, wait_until
from local_requests import LOADD, Refused, ask, encode
from numbered_job import NumberedJob

OWNER, OTHER = 1000, 1001
YAMA = Path("/proc/sys/kernel/yama/ptrace_scope")
TRACING_IS_FREE = not YAMA.exists() or YAMA.read_text().strip() == "0"


@pytest.fixture(scope="module")
def three(module_lab):
    return module_lab(3, conf=["adopt = command=sleep cpu=0", UNPROTECTED], trees=False)


def move(lab, pid, target, user=LOADD, node="n1"):
    return ask(lab, node, f"migrate_job {{ pid: {pid} target: '{target}' reason: 'n1 is full' }}",
               user=user)["migrated"]


def refused(lab, request, user=None, node="n1"):
    with pytest.raises(Refused) as refusal:
        ask(lab, node, request, user=user)
    return str(refusal.value)


def not_moved(lab, pid, target, user=LOADD):
    return refused(lab, f"migrate_job {{ pid: {pid} target: '{target}' }}", user)


def jobs_by_pid(lab, user=LOADD):
    """All jobs of n1 as loadd sees them."""
    jobs = ask(lab, "n1", "list_jobs {}", user=user)["jobs"].get("jobs", [])
    return {int(job["pid"][0]): job for job in jobs}


def listed(lab, pid, user=LOADD):
    """One of them; nothing if it is none."""
    return jobs_by_pid(lab, user).get(pid)


def policy(lab, node, what):
    ask(lab, node, f"set_policy {{ {what} }}")


def where(lab, pid, node="n1"):
    return next((job["where"] for job in json.loads(lab.out(node, ["mosps", "--json"]))
                 if job["pid"] == int(pid)), None)


def restart(lab, node, how="KILL"):
    lab.stop_daemon(node, how)
    lab.start_daemon(node)


@pytest.mark.gate
def test_loadd_moves_what_it_may_and_nothing_else(three):
    job = NumberedJob(three, user=OWNER)
    assert listed(three, job.pid)["uid"] == [str(OWNER)]
    assert listed(three, job.pid, OTHER) is None
    assert move(three, job.pid, "n2")["to"] == ["n2"]
    assert int(listed(three, job.pid)["since_move_ms"][0]) > 0
    assert "is not allowed to move" in not_moved(three, job.pid, "home", OTHER)

    lock = f"lock_job {{ pid: {job.pid} locked: true }}"
    for stranger in (LOADD, OTHER):
        assert "is not allowed to lock" in refused(three, lock, stranger)
    ask(three, "n1", lock, user=OWNER)
    restart(three, "n1")
    assert "locked against automatic moves" in not_moved(three, job.pid, "n3")
    assert listed(three, job.pid)["never_automatic"] == [True]
    ask(three, "n1", lock.replace("true", "false"), user=OWNER)
    assert move(three, job.pid, "n3")["to"] == ["n3"]

    policy(three, "n1", "stay: true")
    restart(three, "n1")
    assert "must stay at home" in not_moved(three, job.pid, "n2")
    job.migrate("n2", user=OWNER)  # its owner may
    move(three, job.pid, "home")
    policy(three, "n1", "stay: false")
    move(three, job.pid, "n2")
    job.progress()
    job.finish()
    for request in ("set_policy { stay: true }", "expel {}", "bring {}"):
        for user in (LOADD, OWNER):
            assert "only root can change this node's policy" in refused(three, request, user)


def test_what_a_job_starts_is_listed_and_moved_under_the_same_rules(three):
    """As make and a shell would start it; with a list of nodes (mosrun -j)."""
    register = "register_job { only_nodes: 'n2' }"
    script = f"""
import os, socket, subprocess, sys
with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as s:
    s.connect("/run/drover/migrated.sock")
    s.send(bytes.fromhex("{encode(register).hex()}"))
    s.recv(1 << 18)
children = [subprocess.Popen(["sh", "-c", "sleep 600 & echo $!; wait"], stdout=subprocess.PIPE)
            for _ in range(3)]
print(*[int(child.stdout.readline()) for child in children], flush=True)
for child in children: child.wait()
"""
    root = three.popen("n1", ["python3", "-c", script], user=OWNER)
    sleepers = [int(pid) for pid in root.stdout.readline().split()]
    jobs = jobs_by_pid(three)
    for pid in sleepers:
        assert jobs[pid]["command"] == ["sleep"] and jobs[pid]["only_nodes"] == ["n2"]
    assert "is not allowed to run on n3" in not_moved(three, sleepers[0], "n3")
    move(three, sleepers[0], "n2")
    jobs = jobs_by_pid(three)
    assert [jobs[pid]["where"] for pid in sleepers] == [["n2"], ["n1"], ["n1"]]
    three.exec("n1", ["kill", *sleepers], user=OWNER)
    assert root.wait(timeout=10) == 0
    wait_until(lambda: not jobs_by_pid(three).keys() & set(sleepers), what="they are forgotten")


def test_nobody_makes_another_process_a_job(three):
    """Who has connected is not who asks: the socket was handed on, and the pid may be another's."""
    script = f"""
import os, socket, sys
with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as s:
    os.seteuid({OWNER})
    s.connect("/run/drover/migrated.sock")
    os.seteuid(0)
    s.send(bytes.fromhex("{encode("register_job {}").hex()}"))
    sys.stdout.buffer.write(s.recv(1 << 18))
"""
    answer = three.exec("n1", ["python3", "-c", script], text=False).stdout
    assert b"a process can only register itself" in answer


def test_a_thread_is_no_job(three):
    script = """
import threading, time
thread = threading.Thread(target=time.sleep, args=(600,), daemon=True)
thread.start()
print(thread.native_id, flush=True)
time.sleep(600)
"""
    job = three.popen("n1", ["mosrun", "sh", "-c", 'python3 -c "$0"; true', script], user=OWNER)
    thread = int(job.stdout.readline())
    not_moved(three, thread, "n2", OWNER)
    assert listed(three, thread) is None
    three.exec("n1", ["pkill", "-x", "python3"], user=OWNER)
    assert job.wait(timeout=10) == 0


def sleeper(lab, user):
    process = lab.popen("n1", ["sh", "-c", "echo $$; exec sleep 600"], user=user)
    return int(process.stdout.readline())


@pytest.mark.skipif(TRACING_IS_FREE, reason="Yama does not restrict tracing here")
def test_nothing_is_adopted_where_yama_restricts_tracing(three):
    pid = sleeper(three, OWNER)
    assert "is not a Drover job" in not_moved(three, pid, "n2")
    assert "adopt: disabled because Yama restricts tracing" in three.daemon_logs()
    three.exec("n1", ["kill", pid])


@pytest.mark.skipif(not TRACING_IS_FREE, reason="Yama restricts tracing: nothing is adopted")
def test_a_rule_lets_processes_be_moved_that_nobody_started_for_it(three):
    pid, of_root = sleeper(three, OWNER), sleeper(three, 0)
    wait_until(lambda: listed(three, pid), what="it may be adopted")
    assert listed(three, pid)["adopted"] == [True]
    assert int(listed(three, pid)["threads"][0]) == 1
    assert listed(three, pid, OWNER) is None  # it is no job yet
    assert three.out("n1", ["mosps", "--why", pid], user=OWNER).endswith("can move")
    assert listed(three, of_root) is None
    assert "is not a Drover job" in not_moved(three, of_root, "n2")
    move(three, pid, "n2")
    assert where(three, pid) == "n2"
    move(three, pid, "home")
    ask(three, "n1", f"lock_job {{ pid: {pid} locked: true }}", user=OWNER)
    assert "locked against automatic moves" in not_moved(three, pid, "n2")
    three.exec("n1", ["kill", pid, of_root])


@pytest.mark.gate
def test_a_node_that_is_blocked_takes_no_guests_over_restarts(three):
    job = NumberedJob(three)
    policy(three, "n2", "block: true")
    assert job.migrate("n2", check=False).stderr.endswith("n2 is blocked: it does not accept guests\n")
    restart(three, "n2")
    assert "is blocked" in job.migrate("n2", check=False).stderr
    policy(three, "n2", "block: false")
    job.migrate("n2")
    weights = three.exec("n2", ["sh", "-c", "cat /sys/fs/cgroup/cpu*/drover-guests/cpu.shares "
                                "/sys/fs/cgroup/drover-guests/cpu.weight"], check=False).stdout
    assert weights.split()[0] in ("102", "10")  # guest-weight, in cgroup versions 1 and 2
    job.progress()
    assert int(ask(three, "n2", "status {}")["status"]["guest_cpu_ns"][0]) > 0
    job.finish()


def test_guests_that_are_expelled_go_home_and_none_come(three):
    jobs = [NumberedJob(three, node=node, user=OWNER) for node in ("n1", "n1", "n3")]
    for job in jobs:
        job.migrate("n2", user=OWNER)
    restart(three, "n1")  # homes know their jobs again
    assert "done" in ask(three, "n2", "expel {}")
    for job in jobs:
        assert where(three, job.pid, job.node) == job.node
        assert "is blocked" in job.migrate("n2", check=False).stderr
    status = ask(three, "n2", "status {}")["status"]
    assert status["draining"] == status["blocked"] == [True]
    policy(three, "n2", "block: false")
    for job in jobs:
        job.migrate("n2", user=OWNER)
        job.finish()


def test_jobs_that_are_brought_come_home_and_stay(three):
    jobs = [NumberedJob(three, user=OWNER) for _ in range(2)]
    for job, target in zip(jobs, ("n2", "n3")):
        job.migrate(target, user=OWNER)
    assert ask(three, "n1", "status {}")["status"]["jobs_away"] == ["2"]
    assert "done" in ask(three, "n1", "bring {}")
    assert [where(three, job.pid) for job in jobs] == ["n1", "n1"]
    assert "must stay at home" in not_moved(three, jobs[0].pid, "n2")
    policy(three, "n1", "stay: false")
    for job in jobs:
        job.finish()


def test_who_could_not_be_brought_home_stays_once_jobs_may_leave_again(three):
    job = NumberedJob(three, user=OWNER)
    job.migrate("n2", user=OWNER)
    three.cut("n1", "n2")
    wait_until(lambda: listed(three, job.pid)["state"] == ["held"], timeout=20, what="it is held")
    assert re.search(rf"1 left: process {job.pid} on n2", refused(three, "bring {}"))
    policy(three, "n1", "stay: false")
    three.heal("n1", "n2")
    wait_until(lambda: listed(three, job.pid)["state"] == ["away"], timeout=20, what="n2 is heard")
    job.progress(lines=500)
    assert where(three, job.pid) == "n2"
    job.finish()


def test_what_cannot_leave_is_named_and_leaves_when_it_can(three):
    job = NumberedJob(three)
    job.migrate("n2")
    three.cut("n1", "n2")
    assert re.search(rf"1 left: process {job.pid} of n1: ", refused(three, "expel {}", node="n2"))
    restart(three, "n2")
    three.heal("n1", "n2")
    wait_until(lambda: where(three, job.pid) == "n1", timeout=40, every=0.2, what="it is at home")
    policy(three, "n2", "block: false")
    job.finish()


def test_loadd_gets_a_new_incarnation_for_every_life(three):
    request = f"certify_loadd {{ signing_key: '{'k' * 32}' }}"

    def incarnation():
        identity = ask(three, "n1", request, user=LOADD)["loadd_identity"]
        return int(identity["incarnation"][0])

    first = incarnation()
    restart(three, "n1")
    assert 0 < first < incarnation()
    for user in (0, OWNER):
        assert "is not allowed to act for this node" in refused(three, request, user)


def test_loadd_has_no_incarnation_before_its_node_is_a_member(lab):
    """It asks every second."""
    made = lab(1, daemons=False, trees=False)
    made.exec("n1", ["mkdir", "-p", "/var/log/drover"])
    made.start_daemon("n1")
    request = f"certify_loadd {{ signing_key: '{'k' * 32}' }}"
    assert "not a member of a cluster" in refused(made, request, LOADD)
    made.out("n1", ["mosctl", "--address", "10.77.0.1", "init"])
    made.exec("n1", ["pkill", "-HUP", "-x", "migrated"])
    wait_until(lambda: "membership list 1" in made.read("n1", "/var/log/drover/migrated.log"),
               what="the list is in force")
    assert ask(made, "n1", request, user=LOADD)["loadd_identity"]["incarnation"] == ["1"]


def test_a_newer_list_is_taken_from_loadd_at_once(three):
    old = three.read("n3", "/etc/drover/members")

    def offer(text, node="n3", user=LOADD):
        return f"offer_membership {{ file: {json.dumps(text)} }}", user, node

    key = three.out("n1", ["mosctl", "--node-name", "n9", "--state-dir", "/var/tmp/n9",
                           "--address", "10.77.0.9", "key"])
    three.out("n1", ["mosctl", "add", key])
    new = three.read("n1", "/etc/drover/members")
    assert "not signed" in refused(three, *offer(new.replace("10.77.0.9", "10.77.0.8")))
    assert "is not allowed to offer" in refused(three, *offer(new, user=OWNER))
    request, user, node = offer(new)
    assert "done" in ask(three, node, request, user=user)
    assert three.read("n3", "/etc/drover/members") == new
    assert "is not newer" in refused(three, *offer(old))
