"""Processes that use the same files at the same time, two of them away: one order of all their calls explains what
each has seen. Every file has one writer and only grows, so there is such an order if the constraints form no cycle.

DROVER_FILE_SEEDS=FIRST-LAST runs other seeds.
"""

import graphlib
import json
import os
import random
import subprocess
import time
from typing import NamedTuple

import pytest

from lab import wait_until

FIRST, LAST = map(int, os.environ.get("DROVER_FILE_SEEDS", "1-4").split("-"))
PLACES = ["n2", "n3", None]
PHASES, STEPS_IN_PHASE = 40, 12
# The clock of a process that is away is ahead by a millisecond at most.
CLOCK_ERROR_SECONDS = 0.001
# Takes its steps from the first line of its input, and begins with the second.
PROGRAM = """
import json, os, sys, time
steps = json.loads(input())
writers = {name: os.open(name, os.O_WRONLY | os.O_APPEND) for how, name in steps if how == "append"}
sizes = dict.fromkeys(writers, 0)
def append(name):
    sizes[name] += os.write(writers[name], b"x")
    return sizes[name]
def stat(name):
    return os.stat(name).st_size
def read(name):
    fd = os.open(name, os.O_RDONLY)
    size = len(os.read(fd, 4096))
    os.close(fd)
    return size
readers = {name: [os.open(name, os.O_RDONLY), 0] for how, name in steps if how == "follow"}
def follow(name):
    readers[name][1] += len(os.read(readers[name][0], 4096))
    return readers[name][1]
def sleep(seconds):
    time.sleep(seconds)
def compute(seconds):
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        pass
print(os.getpid(), flush=True)
input()
print(json.dumps([(globals()[how](what), time.monotonic()) for how, what in steps]))
"""


class Step(NamedTuple):
    process: int
    number: int
    how: str
    what: str
    size: int
    ended: float


def steps_of(process, dice):
    """Only files that are left alone for a while are answered ahead, so each phase has a flag that grows once. Only
    writes that are repeated are collected, so each process has a log as well."""
    others = [other for other in range(len(PLACES)) if other != process]
    steps = []
    for phase in range(PHASES):
        look = dice.choice(["stat", "stat", "read", "follow"])
        watched = f"flag-{dice.choice(others)}-{phase}"
        choices = [[(look, watched)]] * 3 + [
            [("append", f"log-{process}")], [("append", f"log-{process}"), (look, watched)],
            [("compute", dice.uniform(0, 0.002))], [("sleep", 0.003), (look, watched)]]
        own = dice.choices(choices, k=STEPS_IN_PHASE)
        own.insert(dice.randrange(STEPS_IN_PHASE),
                   [("append", f"flag-{process}-{phase}"), *(("stat", f"log-{other}") for other in others)])
        steps += [step for some in own for step in some]
    return steps


def constraints(histories):
    """{step: those that come before it}"""
    appends = {(step.what, step.size): step for history in histories for step in history if step.how == "append"}
    before = {step: set(history[:step.number][-1:]) for history in histories for step in history}
    for step in before:
        if step.how in ("stat", "read", "follow"):
            if step.size:
                before[step].add(appends[step.what, step.size])
            if unseen := appends.get((step.what, step.size + 1)):
                before[unseen].add(step)
        if step.how == "sleep":
            before[step].update([other for other in histories[PLACES.index(None)]
                                 if other.ended < step.ended - CLOCK_ERROR_SECONDS][-1:])
    return before


def run_together(lab, directory, scripts):
    jobs = [lab.popen("n1", ["env", "-C", directory, "mosrun", "-l", "/usr/bin/python3", "-c", PROGRAM],
                      stdin=subprocess.PIPE, bufsize=1) for _ in PLACES]
    pids = []
    for job, script, place in zip(jobs, scripts, PLACES):
        print(json.dumps(script), file=job.stdin)
        pids.append(job.stdout.readline().strip())
        if place:
            lab.exec("n1", ["mosmigrate", pids[-1], place])
    time.sleep(0.1)
    for job in jobs:
        print(file=job.stdin)
    results = [json.loads(job.communicate(timeout=60)[0]) for job in jobs]
    return pids, [[Step(process, number, *step, *result) for number, (step, result) in enumerate(zip(script, seen))]
                  for process, (script, seen) in enumerate(zip(scripts, results))]


@pytest.fixture(scope="module")
def three(module_lab):
    return module_lab(3)


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=[pytest.mark.gate] * (seed == FIRST))
                                  for seed in range(FIRST, LAST + 1)])
def test_one_order_explains_what_all_have_seen(three, seed):
    dice = random.Random(seed)
    scripts = [steps_of(process, dice) for process in range(len(PLACES))]
    names = {what for script in scripts for _, what in script if isinstance(what, str)}
    directory = f"/root/histories-{seed}"
    three.exec("n1", ["sh", "-ec", f'mkdir {directory}; cd {directory}; touch "$@"', "sh", *names])
    pids, histories = run_together(three, directory, scripts)
    try:
        graphlib.TopologicalSorter(constraints(histories)).prepare()
    except graphlib.CycleError as cycle:
        pytest.fail("\n".join(["each of these has to come before the next:", *map(str, cycle.args[1])]), pytrace=False)
    calls = wait_until(lambda: [job["calls"] for job in json.loads(three.out("n1", ["mosps", "--json", "--ended"]))
                                if job["pid"] == int(pids[0])])[0]
    assert calls["write"]["answered_away"] and calls["newfstatat"]["answered_away"], calls
