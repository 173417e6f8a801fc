"""A node that is slow to start a guest supervisor gets its time; one that is gone does not."""

import os
import signal
import subprocess
import time

import pytest

from fault_cases import FaultLab
from lab import wait_until
from numbered_job import NumberedJob

STEP = "migrated.target.channel"
LONGER_THAN_A_LEASE = 14


def move_to_a_stopped_supervisor(fault_lab: FaultLab, source: str) -> tuple[NumberedJob, subprocess.Popen, int]:
    """The job, its mosmigrate, and the supervisor on n3, which has not read its order."""
    fault_lab.prepare({"n3": f"{STEP}:delay=2000"})
    job = NumberedJob(fault_lab.lab, every_ms=20)
    job.migrate(source)
    mover = fault_lab.lab.popen("n1", ["mosmigrate", job.pid, "n3"])
    wait_until(lambda: f"fault point {STEP}: " in fault_lab.log("n3").read_text(), what=STEP)
    supervisor = min(wait_until(lambda: fault_lab.processes("n3", ("guest",)), what="a supervisor"))[0]
    os.kill(supervisor, signal.SIGSTOP)
    return job, mover, supervisor


@pytest.mark.parametrize("source", ["home", "n2"])
def test_a_slow_supervisor_is_waited_for(fault_lab: FaultLab, source: str) -> None:
    job, mover, supervisor = move_to_a_stopped_supervisor(fault_lab, source)
    time.sleep(LONGER_THAN_A_LEASE)
    assert mover.poll() is None, mover.stderr.read()
    os.kill(supervisor, signal.SIGCONT)
    assert mover.wait(timeout=20) == 0, mover.stderr.read()
    job.progress()
    job.finish()


def test_a_node_that_vanishes_in_the_handshake_is_not_waited_for(fault_lab: FaultLab) -> None:
    job, mover, _ = move_to_a_stopped_supervisor(fault_lab, "n2")
    fault_lab.lab.cut("n1", "n3")
    assert mover.wait(timeout=LONGER_THAN_A_LEASE) == 1
    job.progress()
    job.finish()
