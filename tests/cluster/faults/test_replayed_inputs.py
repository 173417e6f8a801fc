"""A replayed body has one clock, and gets the same from all that it can ask without its home.

See docs/internals/protection.md.
"""

import ctypes
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

import pytest

from fault_cases import FaultLab
from fed_job import USER, FedJob, python, shell
from files.test_empty_polls import POLLS
from lab import wait_until
from numbered_job import PROGRAMS

CPU = Path("/proc/cpuinfo").read_text()
NEEDS_RDRAND = pytest.mark.skipif("rdrand" not in CPU, reason="the CPU lacks rdrand")
# How a search learns that its six seconds are over.
SEARCHES = {
    "seldom-read-clock": "while time.monotonic() < end: work(30000)",
    "often-read-clock": "while time.monotonic() < end: work(30)",
    "time-of-day": "end = time.time() + 6\nwhile time.time() < end: work(30)",
    "alarm": "signal.alarm(6)\nwhile not over: work(30)",
    "timer-thread": "threading.Timer(6, stop).start()\nwhile not over: work(30)",
    "sleeping-thread": "threading.Thread(target=lambda: stop(time.sleep(6))).start()\nwhile not over: work(30)",
}
POLLS_COUNTER = "it reads the time stamp counter (RDTSC) too often for its work to be repeated"
SPIN = """int spin(void) {
  for (unsigned long began = __builtin_ia32_rdtsc(); __builtin_ia32_rdtsc() - began < 1 << 26;) continue;
  return 1;
}"""
# Go starts threads, wakes its poller and preempts by signals, all by chance.
GO = """package main
import ("fmt"; "os"; "time")
var kept []byte
func main() {
    os.Stdin.Read(make([]byte, 1))
    for i := 0; i < 60; i++ {
        kept = make([]byte, 400000)
        for j := 0; j < 100*len(kept); j++ { kept[j%len(kept)] += byte(j) }
        time.Sleep(20 * time.Millisecond)
        fmt.Println(i)
    }
}"""
RANDOM_DEVICE = """#include <cstdio>
#include <random>
int main() {
  std::random_device made_at_home;
  while (std::getchar() != EOF) std::printf("%u %u\\n", made_at_home(), std::random_device{}()), std::fflush(stdout);
}"""


@pytest.fixture(scope="module")
def _cluster() -> Iterator[FaultLab]:
    made = FaultLab(lease=60, protected=True)
    yield made
    made.lab.down()


@pytest.fixture
def faults(_cluster: FaultLab, request: pytest.FixtureRequest) -> FaultLab:
    """Without snapshots, so that all of a job's stay is replayed."""
    request.node.labs = [_cluster.lab]
    _cluster.lab.heal()
    _cluster.prepare({"n2": "guest.snapshot.begun:fail"})
    return _cluster


def finish_recovered(job: FedJob) -> str:
    status, output, error = job.finish()
    assert status == 0, error
    wait_until(lambda: job.listed("--ended").get("recoveries") == 1, what="it was recovered")
    return output


def test_a_replay_finds_an_event_at_the_same_poll(faults: FaultLab) -> None:
    job = FedJob(faults.lab, python(POLLS))
    into = job.ask("into")
    job.feed("(count := next(i for i in range(10**9) if found(1)))\n")
    wait_until(lambda: job.listed()["calls"].get("epoll_wait", {}).get("answered_away", 0) > 200, every=0.1)
    faults.lab.exec("n1", ["sh", "-c", f"printf x > /proc/{job.pid}/fd/{into}"])
    count = job.line()
    faults.kill("n2", "guest")
    assert job.ask("count") == count
    finish_recovered(job)


@pytest.mark.gate
def test_tasks_that_were_done_in_time_do_not_time_out(faults: FaultLab) -> None:
    job = FedJob(faults.lab, python("""
import concurrent.futures as cf, hashlib
pool, late = cf.ThreadPoolExecutor(1), 0
pool.submit(int).result()
input()
for n in range(40):
    try:
        pool.submit(hashlib.pbkdf2_hmac, "sha256", b"", b"", 6000).result(timeout=2)
    except cf.TimeoutError:
        late += 1
time.sleep(2)
print("handled")
sys.stdin.read()
print(late)"""))
    assert job.ask() == "handled"
    faults.kill("n2", "guest")
    assert finish_recovered(job) == "0\n"


def memory_of(faults: FaultLab, program: str) -> BinaryIO:
    [(body, _)] = faults.lab.processes("n2", [program])
    return open(f"/proc/{body}/mem", "r+b")


def steps_of_replayed_worker(faults: FaultLab, case: str) -> int:
    """It makes 100 in the time that the lost body's main thread has spent between its calls."""
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/paced_worker {case}"))
    address = int(job.ask())
    with memory_of(faults, "paced_worker") as memory:
        os.pwrite(memory.fileno(), bytes([True]), address)
        job.feed()
        wait_until(lambda: os.pread(memory.fileno(), 1, address + 1)[0], timeout=60, what="it has made its calls")
    if case == "signal":
        faults.lab.exec("n1", ["kill", "-ALRM", job.pid])
    assert job.line() == "over"
    faults.kill("n2", "guest")
    return int(finish_recovered(job))


@pytest.mark.parametrize("node", ["crowded", "slow"])
def test_a_worker_does_not_get_ahead_by_the_time_that_the_lost_node_has_cost(faults: FaultLab, node: str) -> None:
    assert steps_of_replayed_worker(faults, node) < 50


@pytest.mark.parametrize("limit", ["alarm", "older-alarm", "timerfd", "signal", "deadline", "input", "timeout"])
def test_earlier_work_of_a_replay_does_not_count_towards_a_time_limit(faults: FaultLab, limit: str) -> None:
    assert steps_of_replayed_worker(faults, limit) > 50


@pytest.mark.parametrize("limit", SEARCHES)
def test_a_search_with_a_time_limit_does_its_lost_work_again(faults: FaultLab, limit: str) -> None:
    """Its time is over before the cut is noticed. It may tell nobody how far it is, so its memory is read."""
    others = set(faults.processes("n2", ["python3"]))
    job = FedJob(faults.lab, python(f"""
import ctypes, signal, threading
over, steps = False, ctypes.c_long()
def stop(*_):
    global over
    over = True
def work(more):
    steps.value += 1
    sum(range(more))
signal.signal(signal.SIGALRM, stop)
print(input(), ctypes.addressof(steps))
end = time.monotonic() + 6
{SEARCHES[limit]}
print(steps.value)"""))
    address = int(job.ask())
    [(body, _)] = set(faults.processes("n2", ["python3"])) - others
    time.sleep(2)  # of its six seconds
    with open(f"/proc/{body}/mem", "rb") as memory:
        steps = int.from_bytes(os.pread(memory.fileno(), 8, address), "little")
    time.sleep(1.5)  # more than a heartbeat
    faults.lab.cut("n1", "n2")
    assert int(finish_recovered(job)) > steps / 2 > 2


@pytest.mark.gate
@pytest.mark.parametrize("sources", [["vdso", "clock", "waits", "raise", "rdtsc"],
                                     pytest.param(["rdrand"], marks=NEEDS_RDRAND)], ids=lambda names: names[0])
def test_what_it_gets_without_its_home_is_recorded(faults: FaultLab, sources: list[str]) -> None:
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/inputs"))
    numbers = [int(job.ask(source)) for source in 3 * sources]
    assert len(set(numbers)) == len(numbers)
    job.await_snapshot()
    faults.kill("n2", "guest")
    assert int(finish_recovered(job)) == sum(numbers) % 2 ** 64


READS_CLOCKS = python("""
import ctypes
libc, value, told = ctypes.CDLL(None), (ctypes.c_long * 2)(), []
def read(result, fraction=10 ** 9):
    assert result == 0
    return value[0] * 10 ** 9 + value[1] * 10 ** 9 // fraction
day = lambda: read(libc.gettimeofday(value, None), 10 ** 6)
cpu = lambda: read(libc.clock_gettime(time.CLOCK_PROCESS_CPUTIME_ID, value))
cpu_by_call = lambda: read(libc.syscall(228, time.CLOCK_PROCESS_CPUTIME_ID, value))
for line in sys.stdin:
    told += eval(line)
    print(sum(told), told == sorted(told))""")


def has_known_prologue() -> bool:
    """One that remote-syscall/guest/body/prologue.h can copy."""
    function = ctypes.CDLL("linux-vdso.so.1")["__vdso_clock_gettime"]
    return ctypes.string_at(function, 5).startswith((b"\xe9", b"\x55\x48\x89\xe5\x41"))


def waits_of(body: int) -> int:
    return int(Path(f"/proc/{body}/status").read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0])


@pytest.mark.parametrize("clock", ["day", "time.monotonic_ns", pytest.param("cpu", marks=pytest.mark.gate)])
def test_a_single_thread_does_not_wait_for_its_readings_and_they_are_recorded(faults: FaultLab, clock: str) -> None:
    others = set(faults.processes("n2", ["python3"]))
    job = FedJob(faults.lab, READS_CLOCKS)
    [(body, _)] = set(faults.processes("n2", ["python3"])) - others
    before = waits_of(body)
    said = job.ask(f"[{clock}() for _ in range(3000)]")
    assert said.endswith("True") and waits_of(body) - before < 300
    faults.kill("n2", "guest")
    assert job.ask("[]") == said
    finish_recovered(job)


def test_nor_does_a_thread_while_the_others_wait_at_home(faults: FaultLab) -> None:
    """As in Vim, which misses a key if two of its readings are a millisecond apart."""
    others = set(faults.processes("n2", ["python3"]))
    job = FedJob(faults.lab, python("""
import threading
threading.Thread(target=os.read, args=(os.pipe()[0], 1), daemon=True).start()
total = 0
for line in sys.stdin:
    total += sum(time.time_ns() for _ in range(int(line)))
    print(total)"""))
    [(body, _)] = set(faults.processes("n2", ["python3"])) - others
    wait_until(lambda: all(call.read_text().startswith("0 ") for call in Path(f"/proc/{body}/task").glob("*/syscall")),
               what="both threads read")
    before = waits_of(body)
    said = job.ask("3000")
    assert waits_of(body) - before < 300
    faults.kill("n2", "guest")
    assert job.ask("0") == said
    finish_recovered(job)


@pytest.mark.parametrize("clock, between", [("CLOCK_PROCESS_CPUTIME_ID", "usleep(100000)"),
                                            ("CLOCK_MONOTONIC_COARSE", "usleep(100000)"),
                                            ("CLOCK_REALTIME", "for (volatile int n = 0; n < 100000000; n++)")],
                         ids=["cpu", "coarse", "work"])
@pytest.mark.parametrize("threads", [1, 2])
def test_a_replay_waits_for_readings_that_are_far_apart(faults: FaultLab, clock: str, between: str,
                                                        threads: int) -> None:
    faults.lab.exec("n1", ["gcc", "-pthread", "-xc", "-", "-o", program := f"/tmp/apart{clock}{threads}"], input=f"""
#include <pthread.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>
int ends[2];
void *idle(void *none) {{ return (void *)read(ends[0], &none, 1); }}
int main(void) {{
    pthread_t thread;
    struct timespec times[3];
    if (pipe(ends) || ({threads} > 1 && pthread_create(&thread, 0, idle, 0))) return 1;
    for (dprintf(1, "%d\\n", getpid()); getchar() != EOF; dprintf(1, "%ld\\n", times[1].tv_nsec ^ times[2].tv_nsec))
        for (int i = 0; i < 3; clock_gettime({clock}, &times[i++])) {between};
}}""")
    job = FedJob(faults.lab, [program])
    assert job.ask() != job.ask()
    faults.kill("n2", "guest")
    finish_recovered(job)


@pytest.mark.skipif(not has_known_prologue(), reason="this kernel's vDSO begins in another way")
def test_nor_does_it_wait_for_its_cpu_time_if_it_reads_other_clocks_too_often(faults: FaultLab) -> None:
    others = set(faults.processes("n2", ["python3"]))
    job = FedJob(faults.lab, READS_CLOCKS)
    [(body, _)] = set(faults.processes("n2", ["python3"])) - others
    assert job.ask("[0 for _ in range(30000) if not time.time()]") == "0 True"
    job.await_listed(protected=False)
    before = waits_of(body)
    said = job.ask("[cpu() for _ in range(3000) if time.time()]")
    assert said.endswith("True") and waits_of(body) - before < 300
    faults.kill("n2", "guest")
    assert job.ask("[]") == said
    finish_recovered(job)


def test_cpu_time_is_one_clock_however_and_wherever_it_is_read(faults: FaultLab) -> None:
    job = FedJob(faults.lab, READS_CLOCKS)
    for node in "n3", "n2", "home":  # there it may lack what was used away
        assert job.ask("[f() for _ in range(300) for f in (cpu, cpu, cpu_by_call)]").endswith("True")
        assert job.ask("[f() for _ in range(20) for f in (cpu, lambda: os.statvfs('/') and cpu())]").endswith("True")
        assert job.ask("[cpu() for _ in range(9) if libc.clock_gettime(2, 8) == -1] or 1 / 0").endswith("True")
        job.migrate(node)
    assert job.finish()[0] == 0


@pytest.mark.parametrize("source", ["rdtsc", pytest.param("rdrand", marks=NEEDS_RDRAND)])
def test_what_it_gets_too_often_is_not_promised_and_never_wrong(faults: FaultLab, source: str) -> None:
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/inputs"))
    assert job.ask(f"many {source}")
    job.await_listed(protected=False)
    faults.kill("n2", "guest")
    status, output, error = job.finish()
    assert status != 0 and output == "" and "it did not repeat what it had done (it may use RDTSC" in error


def search_by_counter(faults: FaultLab, case: str, rounds_per_step: int) -> tuple[FedJob, int]:
    """Its node is lost when it has ended. Also gives its steps."""
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/counter_search {case} {rounds_per_step}"))
    address = int(job.ask())
    with memory_of(faults, "counter_search") as memory:
        os.pwrite(memory.fileno(), bytes([1]), address)
        assert job.ask() == "over"
        steps = int.from_bytes(os.pread(memory.fileno(), 8, address), "little")
    faults.kill("n2", "guest")
    return job, steps


@pytest.mark.parametrize("case", ["alone", "thread", "clocks"])
def test_a_search_that_polls_rdtsc_does_not_go_on_without_its_work(faults: FaultLab, case: str) -> None:
    """On a crowded node a single thread polls slowly enough for all of that to be recorded."""
    job, steps = search_by_counter(faults, case, 100)
    status, output, error = job.finish()
    assert output == f"{steps}\n" if status == 0 else output == "" and POLLS_COUNTER in error, output + error


@pytest.mark.parametrize("case", ["alone", "thread", "clocks", "race"])
@pytest.mark.alone
def test_a_search_that_seldom_reads_rdtsc_does_its_lost_work_again(faults: FaultLab, case: str) -> None:
    job, steps = search_by_counter(faults, case, 10_000_000)
    assert int(finish_recovered(job)) > steps / 2 > 2


def mark_as_lost(faults: FaultLab, job: FedJob) -> None:
    """Sets a flag of `inputs` that a replay will not find set."""
    with memory_of(faults, "inputs") as memory:
        os.pwrite(memory.fileno(), bytes([True]), int(job.ask("flag")))


def test_a_replay_may_read_rdtsc_beyond_a_journal_that_has_all_readings(faults: FaultLab) -> None:
    """As one on a faster CPU does."""
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/inputs"))
    mark_as_lost(faults, job)
    assert job.ask("ahead") == "1"
    job.await_listed(protected=True)
    faults.kill("n2", "guest")
    finish_recovered(job)


def test_the_idle_threads_of_a_runtime_may_poll_rdtsc(faults: FaultLab) -> None:
    library = "libspin.so"
    faults.lab.exec("n1", ["gcc", "-shared", "-xc", "-", "-o", f"/tmp/{library}"], input=SPIN)
    job = FedJob(faults.lab, python(f"""
import ctypes, threading
spin = ctypes.CDLL("/tmp/{library}").spin
threading.Thread(target=threading.Event().wait, daemon=True).start()
for _ in sys.stdin:
    print(spin())"""))
    assert job.ask() == "1"
    faults.kill("n2", "guest")
    finish_recovered(job)


@NEEDS_RDRAND
def test_rdrand_in_generated_code_is_not_promised(faults: FaultLab) -> None:
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/inputs"))
    job.await_listed(protected=True)
    assert job.ask("generated")
    wait_until(lambda: "RDRAND" in (job.listed().get("unprotected_why") or ""), every=0.1)
    assert job.finish()[0] == 0


@pytest.mark.alone
@pytest.mark.parametrize("source, outcome", [("rdtsc", {"where": "n2", "protected": False}),
                                             ("clock", {"state": "home"})])
def test_polling_that_cannot_be_recorded_is_noticed(faults: FaultLab, source: str, outcome: dict[str, object]) -> None:
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/inputs"))
    job.await_listed(protected=True)
    job.feed(f"endless {source}\n")
    job.await_listed(**outcome)
    faults.lab.exec("n1", ["kill", job.pid])


@pytest.mark.slow
def test_a_recovery_that_goes_astray_ends(faults: FaultLab) -> None:
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/inputs"))
    mark_as_lost(faults, job)
    assert job.ask("astray") == "1"
    wait_until(lambda: job.listed()["away_s"] > 5, timeout=20, every=0.5)
    faults.kill("n2", "guest")
    wait_until(lambda: job.listed("--ended").get("lost"), timeout=80, every=0.5, what="it is given up")


@pytest.mark.slow
def test_the_recovery_of_many_polling_threads_ends(faults: FaultLab) -> None:
    """Their replay takes its supervisor's CPU time, and little of their own."""
    job = FedJob(faults.lab, python("""
import threading
def poll():
    while True:
        time.sleep(1e-5)
input()
for _ in range(100):
    threading.Thread(target=poll, daemon=True).start()
print("polling")
sys.stdin.read()"""))
    assert job.ask() == "polling"
    wait_until(lambda: job.listed()["cpu_away_s"] > 0.5, timeout=30, every=0.5)
    faults.kill("n2", "guest")
    wait_until(lambda: job.listed().get("recoveries") or job.listed("--ended").get("lost"), timeout=120, every=1)
    job.finish()


def test_random_bytes_stay_random_when_they_are_no_longer_recorded(faults: FaultLab) -> None:
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/inputs"))
    numbers = [int(job.ask(source)) for source in ["vdso", "many vdso", "vdso", "vdso"]]
    job.migrate("home")
    numbers.append(int(job.ask("vdso")))
    assert len({0, *numbers}) == 6 and job.finish()[:2] == (0, f"{sum(numbers) % 2 ** 64}\n")


def with_rdrand(faults: FaultLab, where: str, megabytes: int, sites: int) -> FedJob:
    """Prints a number from RDRAND for each line. It loads that code at home or away."""
    library = f"/usr/lib/large{megabytes}{where}.so"  # elsewhere its copy has to fit into the small spool of a lab
    faults.lab.exec("n1", ["gcc", "-shared", "-Wl,-z,noexecstack", "-xassembler", "-", "-o", library],
                    input=f".globl draw\n.skip {megabytes << 20}\ndraw:\n" + sites * "rdrand %eax\nret\n")
    load = f"ctypes.CDLL('{library}')"
    first = load if where == "home" else ""
    return FedJob(faults.lab, python(f"import ctypes\n{first}\nfor _ in sys.stdin: print({load}.draw())"))


@NEEDS_RDRAND
@pytest.mark.parametrize("where", ["home", "away"])
def test_rdrand_in_large_code_is_recorded(faults: FaultLab, where: str) -> None:
    for _ in "searched", "known to the cache":
        job = with_rdrand(faults, where, 65, 1)
        assert job.ask() != job.ask()
        job.await_snapshot()
        faults.kill("n2", "guest")
        finish_recovered(job)


@NEEDS_RDRAND
@pytest.mark.parametrize("where", ["home", "away"])
def test_rdrand_in_too_many_places_is_not_promised(faults: FaultLab, where: str) -> None:
    job = with_rdrand(faults, where, 0, 5)
    wait_until(lambda: job.ask() and "RDRAND" in job.listed()["unprotected_why"], timeout=20, every=0.1)
    assert job.finish()[0] == 0


def test_the_random_device_of_cxx_is_recorded(faults: FaultLab) -> None:
    faults.lab.exec("n1", ["g++", "-xc++", "-", "-o", "/tmp/seeds"], input=RANDOM_DEVICE)
    job = FedJob(faults.lab, shell("/tmp/seeds"), "--protect=require")
    assert len({job.ask() for _ in range(5)}) == 5
    job.await_snapshot()
    faults.kill("n2", "guest")
    finish_recovered(job)


def test_a_progress_bar_survives(faults: FaultLab) -> None:
    """Its monitor thread wakes only while the bar is not drawn. No journal tells which thread got a lock first."""
    job = FedJob(faults.lab, python("""
import tqdm
tqdm.tqdm.monitor_interval = 0.5
bar = tqdm.tqdm(range(60), file=open("/dev/null", "w"))
input()
time.sleep(1.2)
bar.monitor.sleep_interval = 600
time.sleep(1)
for _ in bar:
    time.sleep(0.05)
print("done")
sys.stdin.read()"""))
    assert job.ask() == "done"
    faults.kill("n2", "guest")
    finish_recovered(job)


def test_a_go_program_survives(faults: FaultLab) -> None:
    faults.lab.write("n1", "/tmp/count.go", GO)
    faults.lab.exec("n1", ["env", "-C", "/tmp", "HOME=/tmp", "go", "build", "count.go"], user=USER)
    job = FedJob(faults.lab, shell("/tmp/count"))
    job.feed()
    lines = [job.line() for _ in range(40)]
    faults.kill("n2", "guest")
    assert lines + [job.line() for _ in range(20)] == [str(i) for i in range(60)]
    finish_recovered(job)


@pytest.mark.gate
@pytest.mark.parametrize("activity", ["while not select.select([0], [], [], 0)[0]: time.sleep(0.2)", "pass",
                                      "signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])"],
                         ids=["sleeping", "reading", "blocking"])
def test_a_signal_on_its_node_sends_it_home_and_runs_no_handler(faults: FaultLab, activity: str) -> None:
    job = FedJob(faults.lab, python(f"""
import select, signal
signal.signal(signal.SIGTERM, lambda *_: print("handled"))
print(input())
{activity}
sys.stdin.read()
signal.pthread_sigmask(signal.SIG_SETMASK, [])"""))
    assert job.ask("away") == "away"
    for pid, _ in faults.processes("n2", ["python3"]):
        os.kill(pid, signal.SIGTERM)
    job.await_listed(state="home", recoveries=0)
    assert job.finish() == (0, "", "")
