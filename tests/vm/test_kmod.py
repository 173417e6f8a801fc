"""The kernel module mos_acct: what it tells is true, on each kernel, and nobody does harm with it."""

import collections
import os
import re
import time

import pytest

from lab import wait_until
from machines import COUNTED, IN_TURN, VM
from mos_acct import CAP_NET_ADMIN, CAP_SYS_PTRACE, CHURN, MODULE, ask, read_answer

SECOND = 10**9
TICK = SECOND // 100  # of /proc/PID/stat
# That the module is loaded anew. MOS_ACCT_TIMES=100 takes some minutes.
TIMES = int(os.environ.get("MOS_ACCT_TIMES", "5"))
COMPLAINTS = re.compile(r"WARNING:|BUG:|Oops|Call Trace|soft lockup|detected stall|protection fault")


@pytest.fixture(scope="module", params=[
    pytest.param("6.1", marks=pytest.mark.slow), "6.12", pytest.param("newest", marks=pytest.mark.slow)])
def machine(network, request):
    one = network.machine(f"acct-{request.param}", kernel=request.param, cpus=2, memory=1536,
                          emulation=IN_TURN)
    network.up(one)
    one.write(MODULE, (VM / "kernels" / request.param / "mos_acct/mos_acct.ko").read_bytes())
    return one


@pytest.fixture(autouse=True)
def module(machine):
    """It is loaded; and the kernel has nothing to complain of afterwards."""
    machine.run(f"insmod {MODULE}")
    yield
    machine.run("rmmod mos_acct")
    log = machine.run("dmesg -c").stdout
    assert not COMPLAINTS.search(log), log


class Background:
    """A shell command and all that it starts, until the end of the `with`."""

    def __init__(self, machine, command, user="root"):
        self._machine = machine
        self._file = f"/tmp/background-{time.monotonic_ns()}"
        self._running = machine.start(
            f"setsid sh -c 'echo $$ >{self._file}; {command}' 2>/dev/null", user=user)
        wait_until(lambda: machine.run(f"test -s {self._file}", check=False).returncode == 0,
                   what=command)
        self.pid = int(machine.out(f"cat {self._file}"))

    def end(self):
        self._machine.run(f"kill -KILL -{self.pid}", check=False)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.end()


def intervals(machine, count):
    """The three heaviest users of each of so many intervals. Who asks runs on the second CPU."""
    answers = machine.out(f"exec taskset 2 sh -c 'for _ in $(seq {count}); do "
                          "sleep 2; echo next; acct ask top count=3; done'")
    return [read_answer(answer) for answer in answers.split("next\n")[1:]]


def refusal(machine, words, user="root"):
    done = machine.run(f"acct {words}", user=user, check=False)
    assert done.returncode == 1, done.stdout
    return done.stderr.strip().split(": ")[-1]


def test_a_process_has_used_what_its_kernel_says(machine):
    with Background(machine, "exec burn 1000000") as burner:
        time.sleep(2)
        machine.run(f"kill -STOP {burner.pid}; sleep 0.5")
        told = ask(machine, "task", process=burner.pid)
        ran, waited, _ = map(int, machine.out(f"cat /proc/{burner.pid}/schedstat").split())
        user, system = map(int, machine.out(f"cut -d' ' -f14,15 /proc/{burner.pid}/stat").split())
        counted = machine.out(f"cd /proc/{burner.pid}; grep ctxt_switches status | cut -f2; cut -d' ' -f12 stat")
    assert [told[name] for name in ("voluntary", "involuntary", "major_faults")] == [*map(int, counted.split())]
    assert told["name"] == "burn" and told["process"] == burner.pid
    assert told["run_time"] == told["cpu_time"] == ran > SECOND
    assert told["wait_time"] == waited
    # /proc shares the exact sum out as the ticks have found it to be used.
    part = told["user_time"] / (told["user_time"] + told["system_time"])
    assert abs(part * ran - user * TICK) <= 0.01 * ran + 2 * TICK
    assert abs((user + system) * TICK - ran) <= 2 * TICK


def test_a_program_has_used_what_it_has_measured(machine):
    """Alone on a CPU, it is on that for as long as it runs."""
    lines = machine.out("taskset 2 acct spin 4000").splitlines()
    before, after = (int(line.split()[1]) for line in lines if line.startswith("run_time "))
    spun, = (int(line.split()[1]) for line in lines if line.startswith("spun "))
    assert spun >= 4 * SECOND
    assert abs(after - before - spun) <= 0.01 * spun, (after - before, spun)


def test_the_heaviest_users_come_first(machine):
    with Background(machine, "exec taskset 1 burn 1000000") as alone, \
            Background(machine, "taskset 2 burn 1000000 & exec taskset 2 burn 1000000", "anna") as two:
        tops = intervals(machine, 4)
        of_anna = ask(machine, "top", count=128, user="anna")
    passed = sum(top["interval"] for top in tops)
    used = collections.Counter()
    for top in tops:
        recent = [task["recent_time"] for task in top["tasks"]]
        assert recent == sorted(recent, reverse=True) and len(recent) == 3
        used.update({task["process"]: task["recent_time"] for task in top["tasks"]})
    assert used[alone.pid] >= 0.8 * passed
    assert 0.2 * passed <= used[two.pid] <= 0.6 * passed
    assert used.total() + sum(top["other_time"] for top in tops) <= 2.05 * passed
    users = {task["process"]: task["uid"] for top in tops for task in top["tasks"]}
    assert users[alone.pid] == 0 and users[two.pid] == 1000
    assert {task["uid"] for task in of_anna["tasks"]} == {1000}
    assert of_anna["other_time"] >= 0.5 * of_anna["interval"]


def test_the_end_of_what_is_watched_is_told(machine):
    program = "read _ </tmp/go; (exit 5) & (kill -TERM $(exec sh -c \"echo \\$PPID\")) & wait; exit 7"
    machine.run("rm -f /tmp/go; mkfifo /tmp/go")
    with Background(machine, program) as watched, \
            Background(machine, f"exec acct watch {watched.pid} children >/tmp/ends"):
        wait_until(lambda: machine.out("cat /tmp/ends") == "watching", what="it is watched")
        machine.run("echo >/tmp/go")
        wait_until(lambda: f"process {watched.pid} " in machine.out("cat /tmp/ends"),
                   what="its end is told")
        lines = machine.out("cat /tmp/ends").splitlines()[1:]
        codes = {int(process): int(code) for process, code in
                 re.findall(r"process (\d+) exit_code (\d+)", "\n".join(lines))}
        assert codes.pop(watched.pid) == 7 << 8
        assert 5 << 8 in codes.values() and 15 in codes.values(), lines
        assert ask(machine, "node")["watches"] == 0


def test_what_was_used_away_is_counted_at_home(machine):
    family = machine.start("sleep 1000 & echo $! >/tmp/hollow; wait; times")
    wait_until(lambda: machine.run("test -s /tmp/hollow", check=False).returncode == 0, what="it runs")
    pid = int(machine.out("cat /tmp/hollow"))
    for _ in range(10):
        machine.run(f"acct charge {pid} {50 * SECOND} {20 * SECOND}")
    told = ask(machine, "task", process=pid)
    assert told["cpu_time"] - told["run_time"] == 700 * SECOND
    shown = int(machine.out(f"/bin/ps -o cputimes= -p {pid}"))
    assert abs(shown - 700) <= 1
    user, system = map(int, machine.out(f"cut -d' ' -f14,15 /proc/{pid}/stat").split())
    assert abs(user - 50000) <= 100 and abs(system - 20000) <= 100
    machine.run(f"kill {pid}")
    of_children = family.wait(10).stdout.splitlines()[-1]
    minutes = re.findall(r"(\d+)m([\d.]+)s", of_children)
    user, system = (int(m) * 60 + float(s) for m, s in minutes)
    assert abs(user - 500) <= 1 and abs(system - 200) <= 1


def test_who_may_not_is_refused(machine):
    denied = "Operation not permitted"
    assert refusal(machine, "ask task process=1", user="anna") == denied
    assert refusal(machine, "ask watch process=1", user="anna") == denied
    assert refusal(machine, "ask charge process=1 user_time=1 system_time=1") == denied
    assert refusal(machine, "ask peak process=1 peak_kib=1") == denied
    with Background(machine, "exec sleep 100", "anna") as own:
        assert ask(machine, "task", process=own.pid, user="anna")["uid"] == 1000


def test_who_may_trace_all_sees_all_but_watches_none(machine):
    tracer = f"without {CAP_NET_ADMIN} acct"
    neither = f"without {CAP_SYS_PTRACE} acct {tracer}"
    with Background(machine, "exec sleep 100", "anna") as other:
        assert read_answer(machine.out(f"acct {tracer} ask task process={other.pid}"))["uid"] == 1000
        assert refusal(machine, f"{neither} ask task process={other.pid}") == "Operation not permitted"
    assert "of_all" in read_answer(machine.out(f"acct {tracer} ask top count=1"))
    assert "of_all" not in read_answer(machine.out(f"acct {neither} ask top count=1"))
    assert refusal(machine, f"{tracer} ask watch process=1 direct") == "Operation not permitted"


def test_what_makes_no_sense_is_refused(machine):
    assert refusal(machine, "ask task process=0") == "Numerical result out of range"
    assert refusal(machine, "ask task process=4000000") == "No such process"
    assert refusal(machine, "ask task") == "Invalid argument"
    assert refusal(machine, "ask top count=129") == "Numerical result out of range"
    assert refusal(machine, "ask node process=1") == "Invalid argument"
    assert refusal(machine, "ask vcpus") == "No such device"
    for user in ("root", "anna"):
        assert machine.out(f"acct garble 20000 {len(user)}", user=user, timeout=120)
    assert ask(machine, "node")["watches"] == 0


def test_it_is_unloaded_and_loaded_under_load(machine):
    watch = "while :; do acct watch 1 children >/dev/null 2>&1; done"
    ask_on = "while :; do acct ask top count=128 >/dev/null 2>&1; done"
    with Background(machine, CHURN), Background(machine, watch), Background(machine, ask_on):
        for _ in range(TIMES):
            machine.run(f"rmmod mos_acct && insmod {MODULE}")


def tasks_kept(machine):
    """How many tasks the kernel has memory for, with those that have ended and are still held."""
    return int(machine.out("grep '^task_struct ' /proc/slabinfo").split()[1])


def test_more_processes_than_can_be_watched(machine):
    before = tasks_kept(machine)
    machine.run("echo 30000 >/proc/sys/kernel/threads-max; rm -f /tmp/go /tmp/forked; mkfifo /tmp/go")
    with Background(machine, "exec multiply 20000 </tmp/go >/tmp/forked") as watched, \
            Background(machine, f"exec acct watch {watched.pid} children >/tmp/ends"):
        wait_until(lambda: machine.out("cat /tmp/ends") == "watching", what="it is watched")
        machine.run("echo >/tmp/go")
        wait_until(lambda: machine.run("test -s /tmp/forked", check=False).returncode == 0,
                   timeout=300, every=0.5, what="all have been started")
        node = ask(machine, "node")
        assert node["watches"] == 2048
        assert node["unwatched"] == 20001 - 2048
        watched.end()
        wait_until(lambda: ask(machine, "node")["watches"] == 0, timeout=120, every=0.5,
                   what="no watch is left")
        wait_until(lambda: tasks_kept(machine) < before + 500, timeout=60, every=0.5,
                   what="nothing holds those that have ended")


def test_a_switch_costs_hardly_more(network, machine):
    kernel = machine.name.removeprefix("acct-")
    counted = network.machine(f"counted-{kernel}", kernel=kernel, emulation=COUNTED)
    network.up(counted)
    counted.write(MODULE, (VM / "kernels" / kernel / "mos_acct/mos_acct.ko").read_bytes())
    switches = 40000
    cost = {}
    for hooks in ("without", "with"):
        if hooks == "with":
            counted.run(f"insmod {MODULE}")
        runs = [int(counted.out(f"switches {switches}")) for _ in range(5)]
        cost[hooks] = sorted(runs)[2] / switches
    network.remove(counted)  # it takes a whole CPU even while it is idle
    print(f"instructions a switch: {cost}")
    assert cost["with"] <= 1.02 * cost["without"], cost


def test_a_cpu_that_goes_and_comes_back(machine):
    switch = "/sys/devices/system/cpu/cpu1/online"
    with Background(machine, "exec burn 1000000") as burner:
        for online in (0, 1):
            machine.run(f"echo {online} >{switch}")
            time.sleep(2.5)
            first = ask(machine, "top", count=1)["tasks"][0]
            assert first["process"] == burner.pid
