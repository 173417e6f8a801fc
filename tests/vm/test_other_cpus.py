"""Jobs of this machine's real CPU on older ones of both vendors, which QEMU emulates."""

import json
import subprocess
from pathlib import Path

import pytest

from machines import PATIENCE, XEN_PVH_CPU, Network
from nodes import wait_for
from real_node import USER, RealNode
from runtimes import INPUT, RUNTIMES, build_runtimes

# Neither has XSAVEC or SHA, and the first has no ADX.
MODELS = {"haswell": "Haswell", "epyc": "EPYC"}
# Evaluates lines. run() executes machine code that returns a number.
EVALUATES = """
import ctypes, mmap, os, signal, sys, threading
code = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE, 7)
function = ctypes.CFUNCTYPE(ctypes.c_uint64)(ctypes.addressof(ctypes.c_char.from_buffer(code)))
def run(text):
    code[:64] = bytes.fromhex(text).ljust(64)
    return function()
def guard(number):
    signal.signal(number, lambda *_: print("handled", end=" "))
    signal.pthread_sigmask(signal.SIG_BLOCK, [number])
def try_guard(number):
    signal.raise_signal(number)
    print("blocked", end=" ")
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [number])
print(os.getpid(), flush=True)
for line in sys.stdin:
    print(eval(line), flush=True)
"""
ADDS_WITH_ADCX = "b814000000 b916000000 f8 660f38f6c1 c3"  # 20 + 22
ASKS_FOR_VENDOR = "53 31c0 0fa2 89d8 5b c3"

pytestmark = [pytest.mark.slow,
              pytest.mark.skipif(" adx" not in Path("/proc/cpuinfo").read_text(), reason="needs a CPU with ADX")]


class Evaluating:
    def __init__(self, home, *options):
        self.process = home.lab.popen("n1", ["mosrun", *options, "/usr/bin/python3", "-S", "-c", EVALUATES], user=USER,
                                      stdin=subprocess.PIPE, bufsize=1)
        self.pid = int(self.process.stdout.readline())

    def __call__(self, line):
        self.process.stdin.write(line + "\n")
        return self.process.stdout.readline().strip()


def shown(home, pid, *options):
    return next(job for job in json.loads(home.out("mosps", "--json", *options)) if job["pid"] == pid)


def homecomings(home, pid):
    return [move["reason"] for move in json.loads(home.out("mosstat", "--json", "--moves", 1000))
            if move["pid"] == pid and move["to"] in ("n1", "home")]


class TestOlderCpus:
    @pytest.fixture(scope="class")
    def machines(self):
        with Network() as network:
            # Programs may use cmpxchg16b, by which a kernel would die (see machines.CPU).
            all = [network.machine(name, kernel="6.1", cpu=model, memory=1024,
                                   options="mitigations=off clearcpuid=cx16") for name, model in MODELS.items()]
            network.up(*all)
            yield all

    @pytest.fixture(scope="class")
    def home(self, machines):
        with RealNode(machines) as node:
            yield node

    def test_check_tells_who_can_send_to_whom(self, home):
        told = home.lab.exec("n1", ["mosctl", "check"], check=False).stdout
        assert any(line.startswith("jobs from n1 ") and line.endswith(" to epyc, haswell: yes")
                   for line in told.splitlines()), told

    def test_a_missing_instruction_is_executed_at_home_and_keeps_the_program_from_the_node(self, home):
        job = Evaluating(home)
        job("guard(signal.SIGILL)")
        home.out("mosmigrate", job.pid, "haswell")
        assert job(f"run('{ADDS_WITH_ADCX}')") == "42"
        wait_for(lambda: homecomings(home, job.pid) == ["an instruction that the node's CPU lacks"], "it is told")
        assert job("try_guard(signal.SIGILL)") == "blocked handled None"
        other = Evaluating(home)
        explained = wait_for(lambda: home.out("mosctl", "explain", other.pid, check=False), "loadd knows it")
        assert [line.split()[0] for line in explained.splitlines() if "lacks an instruction" in line] == ["haswell"]
        home.out("mosmigrate", job.pid, "epyc")
        assert job(f"run('{ADDS_WITH_ADCX}')") == "42"
        assert shown(home, job.pid)["where"] == "epyc"

    @pytest.fixture(scope="class")
    def runtimes(self, home, machines):
        """Without loadd, which would send guests home from a machine that is so slow."""
        for machine in machines:
            machine.run("killall loadd")
        build_runtimes(home.lab)

    @pytest.mark.parametrize("node", MODELS)
    @pytest.mark.parametrize("name", RUNTIMES)
    @pytest.mark.usefixtures("runtimes")
    def test_programs_that_have_looked_at_the_real_cpu_work_on_the_other(self, home, name, node):
        command, worker = RUNTIMES[name]
        start = ["mosrun", "-l", *command]
        expected = home.lab.exec("n1", start, user=USER, input=INPUT.encode(), text=False).stdout
        job = home.lab.popen("n1", start, user=USER, stdin=subprocess.PIPE, text=False, bufsize=0)
        greeting = job.stdout.readline() if expected.startswith(b"ready") else b""
        pid = int(wait_for(lambda: home.out("pgrep", "-n", "-x", worker, check=False), f"{worker} runs"))
        home.out("mosmigrate", pid, node)
        before = shown(home, pid)["cpu_home_s"]
        printed, complaints = job.communicate(INPUT.encode(), timeout=3 * PATIENCE)
        assert (job.returncode, complaints, greeting + printed) == (0, b"", expected)
        ended = wait_for(lambda: [one for one in json.loads(home.out("mosps", "--json", "--ended"))
                                  if one["pid"] == pid], "its end is known")[0]
        # The emulation makes time away longer: so it must not have come home for its CPU at all.
        assert not [reason for reason in homecomings(home, pid) if "instruction" in reason or "fault" in reason]
        assert ended["cpu_away_s"] >= 9 * (ended["cpu_home_s"] - before), (ended, homecomings(home, pid))


def test_cpuid_answers_as_at_home_where_it_can_be_trapped():
    """QEMU cannot trap it, but Xen does that for its guests; Linux asks for it of Intel's CPUs."""
    with Network() as network:
        dom0 = network.dom0("dom0", cpu=XEN_PVH_CPU)
        network.up(dom0)
        intel = ",".join(f"{register}={int.from_bytes(text, 'little'):032b}"
                         for register, text in (("ebx", b"Genu"), ("edx", b"ineI"), ("ecx", b"ntel")))
        domu = dom0.create("u1", kind="pvh", more=[f'cpuid=["0:{intel}"]'])
        domu.wait_until_up()
        assert "cpuid_fault" in domu.out("cat /proc/cpuinfo")
        with RealNode([domu]) as home:
            domu.run("killall loadd")
            job = Evaluating(home, "-l", "--cpu", "x86-64")
            questions = [f"run('{ASKS_FOR_VENDOR}')", "run('53 b807000000 31c9 0fa2 89d8 5b c3')"]
            at_home = [job(question) for question in questions]
            job("guard(signal.SIGSEGV)")
            home.out("mosmigrate", job.pid, "u1")
            assert [job(question) for question in questions] == at_home
            job(f"(thread := threading.Thread(target=lambda: print({questions[1]}, end=' '))).start() or thread.join()")
            assert job("try_guard(signal.SIGSEGV)") == "blocked handled None"
            assert homecomings(home, job.pid) == []
