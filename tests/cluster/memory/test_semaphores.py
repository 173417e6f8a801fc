"""Semaphores that stay at home cost a pool few round trips, and keep their order with all else."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from fed_job import USER, FedJob, python
from lab import Lab, wait_until

POOL = ["python3", "-uc", """
import concurrent.futures, os, sys
with concurrent.futures.ProcessPoolExecutor(1) as pool:
    print(pool.submit(os.getpid).result())
    for line in sys.stdin:
        print(sum(pool.map(abs, range(int(line)))))
"""]

# Two workers take rounds. For each line the parent checks so many more, and prints "ok".
RIVALS = """
import itertools, multiprocessing, os, signal, sys, threading
lock, counters = multiprocessing.Lock(), [multiprocessing.Semaphore(0) for _ in "ab"]
pipes, (results, out), (permits, permit) = [os.pipe(), os.pipe()], os.pipe(), os.pipe()

def work(me):
    mine, other = counters[me], counters[1 - me]
    for n in itertools.count():
        os.read(permits, 1)
        assert mine.get_value() == n, "a post is lost or repeated"
        mine.release()
        saw = other.get_value() > n
        os.write(pipes[1 - me][1], bytes([saw]))
        assert os.read(pipes[me][0], 1)[0] or saw, "a load has overtaken a post"
        assert other.get_value() > n, "a write has overtaken a post"
        with lock:
            os.write(out, bytes([me]))
            assert not lock.acquire(False)
            os.write(out, bytes([me]))

signal.signal(signal.SIGUSR1, lambda *_: None)
signal.signal(signal.SIGCHLD, lambda *_: os.waitpid(-1, os.WNOHANG)[0] and sys.exit(print("a worker has ended")))
for me in 0, 1:
    if (pid := os.fork()) == 0:
        if sys.argv[1:]:
            threading.Thread(target=threading.Event().wait, daemon=True).start()
        work(me)
    print(pid)
halves = open(results, "rb")
for rounds in map(int, sys.stdin):
    os.write(permit, bytes(2 * rounds))
    got = halves.read(4 * rounds)
    print("ok" if got[::2] == got[1::2] else "both have held the lock")
"""


def calls_of(lab: Lab, pid: int) -> dict[str, dict[str, int]]:
    jobs = json.loads(lab.out("n1", ["mosps", "--json"]))
    return next(job["calls"] for job in jobs if job["pid"] == pid)


def bytes_on_link(lab: Lab) -> int:
    rows = [line.split() for line in lab.read("n2", "/proc/net/dev").splitlines()[2:] if "lo:" not in line]
    return sum(int(row[1]) + int(row[9]) for row in rows)


def stops_of_body(lab: Lab) -> int:
    [(body, _)] = lab.processes("n2", ["python3"])
    return int(Path(f"/proc/{body}/status").read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0])


class Rivals:
    def __init__(self, lab: Lab, *arguments: str) -> None:
        self.lab = lab
        self.parent = lab.popen("n1", ["mosrun", "-l", "python3", "-uc", RIVALS, *arguments], user=USER,
                                stdin=subprocess.PIPE, bufsize=1)
        self.pids = [int(self.parent.stdout.readline()) for _ in "ab"]
        self.during(1, "true")
        self.during(100, "mosmigrate $1 n2; mosmigrate $2 n3")

    def begin(self, rounds: int) -> None:
        self.parent.stdin.write(f"{rounds}\n")

    def check(self) -> None:
        assert self.parent.stdout.readline() == "ok\n"

    def during(self, rounds: int, script: str) -> None:
        self.begin(rounds)
        self.lab.exec("n1", ["sh", "-ec", script, "-", *self.pids])
        self.check()

    def additions(self) -> int:
        return calls_of(self.lab, self.pids[0]).get("(shared memory)", {}).get("answered_away", 0)


@pytest.fixture(scope="module")
def three(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(3)


@pytest.mark.gate
def test_a_work_item_of_a_pool_takes_four_round_trips(lab: Callable[..., Lab]) -> None:
    items, two = 200, lab(2, conf=["pre-copy-from-kb = 0"])
    job = FedJob(two, POOL)
    before, stops_before = bytes_on_link(two), stops_of_body(two)
    assert job.ask(str(items)) == str(sum(range(items)))
    sent, stops = bytes_on_link(two) - before, stops_of_body(two) - stops_before
    job.migrate("home")
    calls = calls_of(two, job.pid)
    # The first writes have no credit, and a copy expires if the worker has to wait for a CPU.
    assert round(sum(call["served"] for call in calls.values()) / items) == 4, calls
    assert sent / items < 8000
    assert round(stops / items) == 11, "eight operations on semaphores, two reads and a write"
    assert job.finish() == (0, "", "")


def test_without_shortcuts_each_operation_is_one_access(lab: Callable[..., Lab]) -> None:
    job = FedJob(lab(2), POOL, "--sync")
    assert job.ask("50") == str(sum(range(50)))
    job.migrate("home")
    accesses = calls_of(job.lab, job.pid)["(shared memory)"]
    # It may be moved before it has released one lock and taken the next.
    assert 50 * 8 - 3 <= accesses["served"] <= 50 * 8 and accesses["answered_away"] == 0


@pytest.mark.parametrize("arguments", [[], ["threads"]], ids=["alone", "threads"])
def test_order_holds_under_moves_signals_and_stops(three: Lab, arguments: list[str]) -> None:
    rivals = Rivals(three, *arguments)
    for place in "n3", "home", "n2", "n3", "n2":
        rivals.during(100, f"mosmigrate $1 {place}")
    rivals.during(200, "for i in $(seq 40); do for s in USR1 STOP CONT; do kill -$s $1 $2; sleep 0.005; done; done")
    wait_until(lambda: rivals.additions() > 200, what="posts are not waited for")


def test_a_replay_neither_repeats_nor_drops_a_post(lab: Callable[..., Lab]) -> None:
    rivals = Rivals(lab(3))
    rivals.during(100, "true")
    wait_until(lambda: rivals.additions() > 100, what="posts are not waited for")
    for node in "n2", "n3":
        rivals.begin(400)
        rivals.lab.kill(node)
        rivals.check()


EVALUATES = python("""
import ctypes, multiprocessing, signal
c = ctypes.CDLL(None, use_errno=True)
empty, full = multiprocessing.Semaphore(0), multiprocessing.Semaphore(2 ** 31 - 2)
signal.signal(signal.SIGUSR1, lambda *_: None)
def call(name, semaphore):
    semaphore.get_value()
    return c[name](ctypes.c_void_p(semaphore._semlock.handle)) and os.strerror(ctypes.get_errno())
for line in sys.stdin:
    print(eval(line))
""")


def test_errors_are_those_of_the_library(three: Lab) -> None:
    job = FedJob(three, EVALUATES)
    assert job.ask("call('sem_post', full), call('sem_post', full)") == "(0, 'Value too large for defined data type')"
    job.feed("call('sem_wait', empty)\n")
    wait_until(lambda: three.read("n1", f"/proc/{job.pid}/syscall").startswith("202 "), what="it waits in futex")
    three.exec("n1", ["kill", "-USR1", job.pid])
    assert job.line() == "Interrupted system call"
    assert job.ask("empty.acquire(timeout=0.01)") == "False"
    assert job.ask("ctypes.c_uint64.from_address(empty._semlock.handle).value") == "0", "a waiter is left"
    assert job.finish() == (0, "", "")


# The worker reads like a queue's reader. The parent takes a slot for each byte but the last.
READER = """
import multiprocessing, os, sys
lock, slots, (r, w) = multiprocessing.Lock(), multiprocessing.BoundedSemaphore(3), os.pipe()
if (pid := os.fork()) == 0:
    for n in range(1000):
        with lock:
            os.read(r, 1)
        try:
            slots.release()
        except ValueError:
            sys.exit(print(n, slots.get_value(), lock.acquire(False)))
print(pid)
for line in sys.stdin:
    print(sum(slots.acquire() and os.write(w, b"x") for _ in range(int(line))))
os.write(w, b"x")
os.wait()
"""


def test_a_second_post_is_made_once_and_one_too_many_is_refused(lab: Callable[..., Lab]) -> None:
    job = FedJob(lab(3), ["python3", "-uc", READER])
    assert job.ask("300") == "300"
    job.feed("300\n")
    job.lab.kill("n2")
    assert job.line() == "300"
    wait_until(lambda: job.lab.exec("n1", ["mosmigrate", job.pid, "n3"], check=False).returncode == 0 or
               " n3 " in job.lab.out("n1", ["mosps"]), what="it is away again")
    assert job.ask("300") == "300"
    assert job.finish()[:2] == (0, "900 3 True\n")


# The worker writes a byte after each post, or only computes after its first. The parent kills it.
KILLED = """
import multiprocessing, os, sys
tokens, (r, w) = multiprocessing.Semaphore(0), os.pipe()
if (pid := os.fork()) == 0:
    input()
    while True:
        tokens.release()
        while sys.argv[1] == "1":
            pass
        os.write(w, b"x")
print(pid)
os.close(w)
taken = sum(tokens.acquire() for _ in range(int(sys.argv[1])))
os.kill(pid, 9)
print(os.wait()[1], taken - len(open(r).read()) + tokens.get_value())
"""


@pytest.mark.parametrize("posts", [1, 50, 51, 52])
def test_a_killed_worker_has_made_the_posts_before_its_writes(three: Lab, posts: int) -> None:
    job = FedJob(three, ["python3", "-uc", KILLED, str(posts)])
    assert job.finish("\n") in [(0, "9 0\n", ""), (0, "9 1\n", "")]


# The worker blocks SIGALRM while it has the lock, and dies of that signal.
SHIELDED = """
import ctypes, multiprocessing, os, signal
lock, set_mask = multiprocessing.Lock(), ctypes.CDLL(None).sigsetmask
if (pid := os.fork()) == 0:
    signal.setitimer(signal.ITIMER_REAL, float(input()))
    while True:
        set_mask(-1)
        with lock:
            pass
        set_mask(0)
print(pid)
print(os.wait()[1], lock.acquire(False))
"""


def test_a_post_precedes_a_fatal_signal_that_is_unblocked_after_it(lab: Callable[..., Lab]) -> None:
    distant = lab(2, rtt=4)
    for milliseconds in range(200, 208):
        job = FedJob(distant, ["python3", "-uc", SHIELDED])
        assert job.finish(f"{milliseconds / 1000}\n") == (0, "14 True\n", "")
