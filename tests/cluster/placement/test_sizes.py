"""Large nodes, and a home with hundreds of processes."""

import json
import re
import subprocess
import time
from collections.abc import Callable

import pytest

from fed_job import USER
from lab import Lab, wait_until


def states(lab: Lab) -> list[str]:
    return [job["state"] for job in json.loads(lab.out("n1", ["mosps", "--json"]))]


@pytest.mark.gate
def test_a_lab_node_reports_the_cpus_and_memory_that_it_was_given(lab: Callable[..., Lab]) -> None:
    two = lab(2, report_cpus="16,32", memory="500,700")
    assert {"cpus 32.00", "total-mb 700"} <= set(two.out("n2", ["loadd", "--sensors"]).splitlines())


def test_listing_sleepers_again_reads_nothing_of_them(lab: Callable[..., Lab]) -> None:
    one = lab(1)
    one.popen("n1", ["mosrun", "sh", "-c", "for i in $(seq 200); do sleep 600 & done; wait"], user=USER)
    wait_until(lambda: len(states(one)) == 201, timeout=30)
    counters = f"/proc/{one.daemon('n1')}/io"

    def reads_of_listing() -> int:
        before, after = re.findall(r"syscr: (\d+)", one.out("n1", ["sh", "-c", "cat $0; mosps; cat $0", counters]))
        return int(after) - int(before)
    assert min(reads_of_listing() for _ in range(5)) < 50


@pytest.mark.slow
def test_a_job_starts_although_migrated_answers_later_than_other_tools_would_wait(lab: Callable[..., Lab]) -> None:
    one = lab(1)
    daemon = one.daemon("n1")
    one.exec("n1", ["kill", "-STOP", daemon])
    job = one.popen("n1", ["mosrun", "echo", "started"], user=USER, stdout=subprocess.PIPE, text=True)
    time.sleep(18)
    one.exec("n1", ["kill", "-CONT", daemon])
    assert (job.communicate(timeout=60)[0], job.returncode) == ("started\n", 0)


@pytest.mark.slow
@pytest.mark.alone
def test_300_jobs_that_start_at_once_all_run_away_and_come_back(lab: Callable[..., Lab]) -> None:
    three = lab(3, cpus=1, loadd=True)
    burst = "for i in $(seq 300); do mosrun -l -r n$((2 + i % 2)) sleep 600 & done 2>/tmp/errors; wait"
    three.exec("n1", ["touch", "/tmp/errors"], user=USER)
    three.popen("n1", ["sh", "-c", burst], user=USER)

    def are_away() -> bool:
        listed = states(three)
        assert [line for line in three.read("n1", "/tmp/errors").splitlines() if "waiting for" not in line] == []
        return listed == ["away"] * 300
    wait_until(are_away, timeout=120, every=1)
    three.exec("n1", ["mosctl", "bring"], timeout=200)
    assert states(three) == ["home"] * 300
