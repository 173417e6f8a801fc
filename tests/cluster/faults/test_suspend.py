"""A node that is suspended stops all of its processes first: also those that wait for their homes,
and those that have a call of theirs."""

import time
from pathlib import Path

import pytest

from fault_cases import FaultLab
from lab import BIN, wait_until
from numbered_job import NumberedJob, Progress, Sequence


def group_of(made, node):
    """The control group of a node, of the second version: it can stop all that is in it."""
    pid = made.status()[node]["init"]
    mount = next(line.split()[1] for line in Path("/proc/mounts").read_text().splitlines()
                 if line.split()[2] == "cgroup2")
    own = next(line.strip()[3:] for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines()
               if line.startswith("0::"))
    name = f"moslab-{made.name}/{node}"
    return Path(mount + own[:own.index(name)]) / name


def is_frozen(group):
    return "frozen 1" in (group / "cgroup.events").read_text()


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_a_node_can_be_suspended_while_a_process_waits_for_home(lab, node):
    made = lab(2)
    job = made.popen("n1", ["sh", "-c", "echo $$; exec mosrun cat"], stdin=-1)
    pid = job.stdout.readline().strip()
    group = group_of(made, node)
    for word in ("one\n", "two\n", "three\n"):
        made.exec("n1", ["mosmigrate", pid, "n2"])
        job.stdin.write(word)
        job.stdin.flush()
        assert job.stdout.readline() == word
        body = made.processes("n2", ("cat",))[0][0]
        wait_until(lambda: FaultLab.state(body)[0] == "t", what="it waits in a stop")
        (group / "cgroup.freeze").write_text("1")
        try:
            wait_until(lambda: is_frozen(group), timeout=5, what=f"all of {node} stands still")
        finally:
            (group / "cgroup.freeze").write_text("0")
        job.stdin.write(word)
        job.stdin.flush()
        assert job.stdout.readline() == word
        made.exec("n1", ["mosmigrate", pid, "home"])
    job.stdin.close()
    assert job.wait(timeout=10) == 0


@pytest.mark.unsanitized
def test_a_signal_ends_a_call_that_waits_in_a_stop(lab):
    """The conformance suite moves this program all the time; here nothing but the signal ends them."""
    made = lab(2)
    job = made.popen("n1", ["mosrun", "sh", "-c", 'echo $$; exec "$0" --rounds 16',
                            BIN.parent / "conformance" / "long_waits"])
    pid = job.stdout.readline().strip()
    made.exec("n1", ["mosmigrate", pid, "n2"])
    out, error = job.communicate(timeout=30)
    assert (job.returncode, out.splitlines()[-1]) == (0, "ok long_waits"), (out, error)


@pytest.mark.parametrize("program, lines", [("numbers", Sequence), ("hammer", Progress)])
def test_a_node_with_freezable_guests_is_frozen_in_the_middle_of_their_calls(lab, program, lines):
    """No call is lost, and none is made twice."""
    made = lab(2, conf=["freezable-guests = yes"])
    job = NumberedJob(made, program=program, lines=lines(), every_ms=0)
    group = group_of(made, "n2")
    for _ in range(3):
        job.migrate("n2")
        for _ in range(100):
            (group / "cgroup.freeze").write_text("1")
            try:
                wait_until(lambda: is_frozen(group), timeout=5, every=0.001, what="all of n2 stands still")
            finally:
                (group / "cgroup.freeze").write_text("0")
            time.sleep(0.003)
        job.progress()
        assert made.processes("n2", (program,))
        job.migrate("home")
    job.finish()


@pytest.mark.unsanitized
@pytest.mark.parametrize("program", ["sig_wait_open", "sig_thr_queue", "sig_thr_own", "thr_churn"])
def test_a_freezable_guest_gets_its_signals_when_it_would_at_home(lab, program):
    """DROVER_CONFORM_CONF holds the whole conformance suite against such guests."""
    made = lab(2, conf=["freezable-guests = yes"])
    done = made.exec("n1", ["mosrun", "-r", "n2", BIN.parent / "conformance" / program, "--rounds", "16"])
    assert done.stdout.splitlines()[-1] == f"ok {program}"
