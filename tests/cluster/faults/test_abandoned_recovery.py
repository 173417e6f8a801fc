"""A recovery does not wait for ever. This test has a file of its own, so that others run beside its ten minutes."""

import signal
from collections.abc import Callable

import pytest

from fed_job import FedJob, python
from lab import Lab


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_process_is_lost_and_says_why_if_migrated_stays_down(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    job = FedJob(two, python("input()"))
    two.stop_daemon("n1")
    two.kill("n2")
    job.process.wait(timeout=800)
    status, _, error = job.finish()
    assert status == 128 + signal.SIGKILL
    assert "migrated is not responding" in error
