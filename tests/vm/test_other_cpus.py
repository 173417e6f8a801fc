"""Jobs of this machine's real CPU on older ones of both vendors, which QEMU emulates."""

import json
import subprocess
from pathlib import Path

import pytest

from machines import PATIENCE
from nodes import wait_for
from real_node import USER, Evaluating, RealNode
from runtimes import INPUT, RUNTIMES, build_runtimes

# Neither has XSAVEC or SHA, and the first has no ADX.
MODELS = {"haswell": "Haswell", "epyc": "EPYC"}
ADDS_WITH_ADCX = "b814000000 b916000000 f8 660f38f6c1 c3"  # 20 + 22
TICK_S = 0.01

pytestmark = [pytest.mark.slow,
              pytest.mark.skipif(" adx" not in Path("/proc/cpuinfo").read_text(), reason="needs a CPU with ADX")]


@pytest.fixture(scope="module")
def machines(network):
    # Programs may use cmpxchg16b, by which a kernel would die (see machines.CPU).
    made = [network.machine(name, kernel="6.1", cpu=model, memory=1536, options="mitigations=off clearcpuid=cx16")
            for name, model in MODELS.items()]
    network.up(*made)
    return made


@pytest.fixture(scope="module")
def home(machines):
    with RealNode(machines) as node:
        yield node


def test_check_tells_who_can_send_to_whom(home):
    told = home.lab.exec("n1", ["mosctl", "check"], check=False).stdout
    assert any(line.startswith("jobs from n1 ") and line.endswith(" to epyc, haswell: yes")
               for line in told.splitlines()), told


def test_a_missing_instruction_is_executed_at_home_and_keeps_the_program_from_the_node(home):
    job = Evaluating(home)
    job("guard(signal.SIGILL)")
    home.out("mosmigrate", job.pid, "haswell")
    assert job(f"run('{ADDS_WITH_ADCX}')") == "42"
    wait_for(lambda: home.homecomings(job.pid) == ["an instruction that the node's CPU lacks"], "it is told")
    assert job("try_guard(signal.SIGILL)") == "blocked handled None"
    other = Evaluating(home)
    explained = wait_for(lambda: home.out("mosctl", "explain", other.pid, check=False), "loadd knows it")
    assert [line.split()[0] for line in explained.splitlines() if "lacks an instruction" in line] == ["haswell"]
    home.out("mosmigrate", job.pid, "epyc")
    assert job(f"run('{ADDS_WITH_ADCX}')") == "42"
    assert home.shown(job.pid)["where"] == "epyc"


def test_a_child_of_fork_is_bound_lazily_where_xsavec_is_missing(home):
    job = Evaluating(home, "-l")
    home.move(job.pid, "haswell")
    assert job("os.spawnv(os.P_WAIT, '/bin/true', ['true'])") == "0"
    assert home.homecomings(job.pid) == []


@pytest.fixture(scope="module")
def runtimes(home, machines):
    """Without loadd, which would send guests home from a machine that is so slow."""
    for machine in machines:
        machine.run("killall loadd")
    build_runtimes(home.lab)


@pytest.mark.parametrize("node", MODELS)
@pytest.mark.parametrize("name", RUNTIMES)
@pytest.mark.usefixtures("runtimes")
def test_programs_that_have_looked_at_the_real_cpu_work_on_the_other(home, name, node):
    command, worker = RUNTIMES[name]
    # QEMU 7.2 miscomputes a write that faults, as many do during a snapshot (docs/virtual-machines.md).
    start = ["mosrun", "-l", "--protect=off", *command]
    expected = home.lab.exec("n1", start, user=USER, input=INPUT.encode(), text=False).stdout
    job = home.lab.popen("n1", start, user=USER, stdin=subprocess.PIPE, text=False, bufsize=0)
    greeting = job.stdout.readline() if expected.startswith(b"ready") else b""
    pid = int(wait_for(lambda: home.out("pgrep", "-n", "-x", worker, check=False), f"{worker} runs"))
    home.move(pid, node)
    before = home.shown(pid)["cpu_home_s"]
    printed, complaints = job.communicate(INPUT.encode(), timeout=3 * PATIENCE)
    assert (job.returncode, complaints, greeting + printed) == (0, b"", expected)
    ended = wait_for(lambda: [one for one in json.loads(home.out("mosps", "--json", "--ended"))
                              if one["pid"] == pid], "its end is known")[0]
    # The emulation makes time away longer: so it must not have come home for its CPU at all.
    assert not [reason for reason in home.homecomings(pid) if "instruction" in reason or "fault" in reason]
    assert ended["cpu_away_s"] >= 9 * (ended["cpu_home_s"] - before - TICK_S), (ended, home.homecomings(pid))
