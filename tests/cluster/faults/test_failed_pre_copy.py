"""A homecoming whose pre-copy fails goes on without one."""

import os
import re
import resource
import signal
from pathlib import Path

from fault_cases import FaultLab
from lab import wait_until
from numbered_job import NumberedJob


def test_it_comes_home_although_a_new_limit_leaves_no_room_for_the_pre_copy(fault_lab: FaultLab) -> None:
    lab, log = fault_lab.lab, fault_lab.log("n1")
    lab.exec("n1", ["mosctl", "debug"])
    job = NumberedJob(lab, ballast_mb=64)
    job.progress()
    job.migrate("n2")
    (hollow, _), = lab.processes("n1", ["numbers"])
    (body, _), = lab.processes("n2", ["numbers"])
    supervisor = int(FaultLab.state(body)[1])
    os.kill(supervisor, signal.SIGSTOP)
    mover = lab.popen("n1", ["mosmigrate", job.pid, "home"])
    wait_until(lambda: "preparing to come home" in log.read_text(), what="the pre-copy is ordered")
    size_kb = int(re.findall(r"VmSize:\s+(\d+)", Path(f"/proc/{hollow}/status").read_text())[0])
    resource.prlimit(hollow, resource.RLIMIT_AS, (size_kb + 8192 << 10, resource.RLIM_INFINITY))
    os.kill(supervisor, signal.SIGCONT)
    assert (mover.communicate(timeout=30)[1], mover.returncode) == ("", 0)
    assert "coming home without pre-copy" in log.read_text()
    assert fault_lab.where_it_runs() == "home"
    job.progress()
    job.finish()
