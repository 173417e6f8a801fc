"""A thread that blocks SIGTRAP has its calls at home ended by other stops than the usual ones."""

import pytest

from fed_job import FedJob, python
from lab import Lab


@pytest.mark.gate
def test_it_comes_home_from_a_call_in_which_it_blocks_all_signals(nodes: Lab) -> None:
    job = FedJob(nodes, python("""
import signal
signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
for line in sys.stdin:
    print(signal.SIGTRAP in signal.pthread_sigmask(signal.SIG_BLOCK, []))"""))
    assert job.ask() == "True"
    job.migrate("home")
    assert job.finish("\n") == (0, "True\n", "")
