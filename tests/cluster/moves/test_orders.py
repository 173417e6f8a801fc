"""Every order is answered, whatever becomes meanwhile of the process it is about."""

import json
import re
import signal
import subprocess

import pytest

from fault_cases import MOVES, Case, fault_points
from lab import wait_until
from mapping_job import MappingJob
from numbered_job import NumberedJob

STEPS = [point for point in fault_points() if point.startswith("migrated.home.")]


@pytest.fixture
def fault_lab(shared_fault_lab):
    return shared_fault_lab


@pytest.mark.parametrize("step", STEPS)
def test_an_order_is_answered_when_its_process_ends_at_home_meanwhile(fault_lab, step):
    fault_lab.prepare({"n1": f"{step}:delay=700"})
    job = fault_lab.lab.popen("n1", ["mosrun", "sh", "-c", "echo $$; exec sleep 0.4"])
    pid = job.stdout.readline().strip()
    done = fault_lab.lab.exec("n1", ["mosmigrate", pid, "n2"], check=False, timeout=20)
    assert done.returncode == 1
    ended = re.compile(rf"mosmigrate: {pid}: cannot move to n2: "
                       r"((the process )?has exited|no such process)\n")
    assert ended.fullmatch(done.stderr), done.stderr
    assert job.wait(timeout=5) == 0
    nothing_is_left(fault_lab)  # before the daemon, which has to say so, is restarted


def nothing_is_left(fault_lab):
    try:
        wait_until(lambda: not fault_lab.leftovers(), what="nothing left")
    except TimeoutError:
        pytest.fail(f"left: {fault_lab.leftovers()}\n{fault_lab.lab.daemon_logs()}")


DEPUTY_STEPS = [Case(move, point, "kill") for move in ("out", "home", "hop")
                for point in fault_points() if point.startswith(MOVES[move][0])]


@pytest.mark.parametrize("case", DEPUTY_STEPS, ids=str)
def test_a_process_that_is_killed_while_it_is_moved_has_ended_and_is_not_lost(fault_lab, case):
    fault_lab.prepare({"n1": f"{case.point}:delay=400"})
    lab = fault_lab.lab
    job = NumberedJob(lab, every_ms=5)
    for node in case.before:
        job.migrate(node)
    mover = lab.popen("n1", ["mosmigrate", job.pid, case.target])
    wait_until(lambda: f"fault point {case.point}: " in fault_lab.log("n1").read_text(),
               what="the step")
    lab.exec("n1", ["kill", "-KILL", job.pid])
    assert job.process.wait(timeout=10) == 128 + signal.SIGKILL
    _, words = mover.communicate(timeout=10)
    job.join()
    assert job.error == ""
    assert mover.returncode == 0 or "exited" in words
    nothing_is_left(fault_lab)


def test_a_link_that_has_ended_at_the_other_end_only_is_made_again(lab):
    """As after a cut that one of the two has noticed and the other has not."""
    made = lab(2)
    job = made.popen("n1", ["mosrun", "sh", "-c", "echo $$; exec sleep 100"])
    pid = job.stdout.readline().strip()
    for target in ("n2", "home"):
        made.exec("n1", ["mosmigrate", pid, target])
    n2 = str(made.status()["n2"]["init"])
    made.cut("n1", "n2")
    ended = subprocess.run(["nsenter", "-n", "-t", n2, "ss", "-HKtn",
                            "state", "established", "sport", "=", ":7471"],
                           capture_output=True, text=True)
    if not ended.stdout:
        pytest.skip("this kernel ends no connections (CONFIG_INET_DIAG_DESTROY)")
    wait_until(lambda: "link from n1 is down" in made.daemon_logs(), what="n2 has noticed")
    assert "link to n2 is down" not in made.daemon_logs()
    made.heal()
    made.exec("n1", ["mosmigrate", pid, "n2"])


@pytest.mark.unsanitized
def test_a_program_that_becomes_another_all_the_time_may_be_moved(fault_lab):
    """execve may come at any moment of a move; which program is moved is one or the other."""
    fault_lab.prepare({})
    lab = fault_lab.lab
    script = "/var/tmp/again"
    lab.write("n1", script, 'echo $1; sleep 0.04; [ $1 -ge 400 ] || exec sh "$0" $(($1 + 1))\n')
    job = lab.popen("n1", ["sh", "-c", 'echo $$; exec mosrun sh "$0" 0', script])
    pid = job.stdout.readline().strip()
    moved = 0
    while job.poll() is None:
        for target in ("n2", "home"):
            done = lab.exec("n1", ["mosmigrate", pid, target], check=False)
            assert done.returncode == 0 or re.search(
                "try again|exited|already|still arriving|came home|not a Drover job|no such process", done.stderr
            ), done.stderr
            moved += done.returncode == 0
    lines = job.stdout.read().splitlines()
    assert lines == [str(n) for n in range(401)]
    assert job.wait(timeout=5) == 0 and moved > 5


@pytest.mark.gate
def test_a_program_that_was_just_started_may_be_moved_at_once(fault_lab):
    """As a shell's user would: mosrun PROGRAM & mosmigrate $! NODE."""
    fault_lab.prepare({})
    script = """for i in 1 2 3 4 5 6 7 8 9 10; do
      mosrun sleep 60 & mosmigrate $! n2 || exit 1
      kill $!; wait $!
      [ $? = 143 ] || exit 2
    done"""
    done = fault_lab.lab.exec("n1", ["sh", "-c", script], check=False)
    assert done.returncode == 0, done.stderr


def test_an_order_for_a_registered_mosrun_waits_for_its_program(fault_lab) -> None:
    """A taskd that does not answer keeps mosrun between its registration and its exec."""
    fault_lab.prepare({})
    script = """mosrun sleep 60 >/dev/null 2>&1 & first=$!
    until [ "$(cat /proc/$first/comm)" = sleep ]; do sleep 0.01; done
    pkill -STOP -x taskd || exit 2
    mosrun sleep 60 >/dev/null 2>&1 &
    until mosps --json | grep -Eq "\\"pid\\": ?$!,"; do :; done
    mosmigrate $! n2 && mosps --json
    moved=$?
    pkill -CONT -x taskd; kill $first $!; wait
    exit $moved"""
    jobs = json.loads(fault_lab.lab.out("n1", ["sh", "-c", script]))
    assert [job["command"] for job in jobs if job["where"] == "n2"] == ["sleep"]


def test_root_moves_a_process_that_mosrun_has_not_started(fault_lab):
    fault_lab.prepare({})
    script = ("setpriv --reuid=1000 --regid=1000 --clear-groups sleep 50 & "
              "mosmigrate $! n2 && mosps --json; kill $!")
    job, = json.loads(fault_lab.lab.out("n1", ["sh", "-c", script]))
    assert (job["command"], job["where"]) == ("sleep", "n2")


def test_an_order_right_after_a_forced_homecoming_is_carried_out(fault_lab):
    """migrated has not heard of the homecoming when the order comes."""
    fault_lab.prepare({"n1": "deputy.home.resumed:delay=1000"})
    job = MappingJob(fault_lab.lab)
    job("open('/proc/self/maps').close()")
    job.move("n3")
    assert job.where() == "n3"


def test_a_users_move_follows_an_automatic_one_that_is_in_progress(fault_lab) -> None:
    step = "guest.leave.asked"
    fault_lab.prepare({"n2": f"{step}:delay=2000"})
    lab = fault_lab.lab
    job = NumberedJob(lab)
    job.migrate("n2")
    expel = lab.popen("n2", ["mosctl", "expel"])
    wait_until(lambda: f"fault point {step}: " in fault_lab.log("n2").read_text(), what="the step")
    moved = lab.exec("n1", ["mosmigrate", "-v", job.pid, "n3"], check=False)
    assert expel.wait(timeout=20) == 0
    lab.exec("n2", ["mosctl", "noblock"])
    job.finish()
    assert "n3" in moved.stdout, moved.stderr
