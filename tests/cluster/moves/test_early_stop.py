"""A program that is to start on another node stands still while its move is prepared, but not for long."""

import json

import pytest

from lab import wait_until
from mapping_job import MappingJob

GROWS = ["/usr/bin/python3", "-c", "print(len(b'x' * 200_000_000))"]
TRACER = ["/usr/bin/python3", "-c", """
import time
time.sleep(0.2)
print(next(line for line in open('/proc/self/status') if 'TracerPid' in line).split()[1])"""]


@pytest.fixture
def two(lab):
    made = lab(2, rtt=40)
    MappingJob(made).process.communicate(timeout=20)  # by a move n1 learns that n2 can take a program so early
    return made


@pytest.mark.unsanitized
def test_it_leaves_before_it_has_filled_its_memory(two):
    assert two.out("n1", ["mosrun", "-r", "n2", *GROWS]) == "200000000"
    move = json.loads(two.out("n1", ["mosstat", "--json", "--moves", 1]))[0]
    assert move["to"] == "n2" and not move["error"] and move["bytes"] < 50_000_000


@pytest.mark.parametrize("trouble", ["refuses", "is cut off"])
def test_it_runs_at_home_if_the_node(two, trouble):
    if trouble == "refuses":
        two.exec("n2", ["mosctl", "block"])
    else:
        two.cut("n1", "n2")
    assert two.out("n1", ["mosrun", "-r", "n2", *TRACER], timeout=30) == "0"
    wait_until(lambda: not two.processes("n1", ["deputy"]), what="the deputy has ended")
