"""What a process that is away does often, and need not ask its home for; and how many threads it may make."""

import json

import pytest

from evaluating_job import EvaluatingJob
from lab import Lab, wait_until

PROGRAM = """
import ctypes, multiprocessing, os, resource, select, signal, sys, threading, time
c = ctypes.CDLL(None, use_errno=True)
handled, threads, results = [], [], []
signal.signal(signal.SIGURG, lambda *_: handled.append(1))
lock = multiprocessing.Lock() if sys.argv[1] == "shares" else None
counter = multiprocessing.Semaphore(0) if lock else None
gate = threading.Semaphore(0)
threading.stack_size(256 << 10)

def nanosleep(seconds):
    length, left = (ctypes.c_long * 2)(0, int(seconds * 1e9)), (ctypes.c_long * 2)()
    began = time.monotonic()
    return c.nanosleep(length, left), time.monotonic() - began >= seconds

def sleep_until_told():
    print("sleeping", flush=True)
    outcomes = set()
    while not select.select([sys.stdin], [], [], 0)[0]:
        outcomes.add(nanosleep(0.9))
    return outcomes

def count_until_told():
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.003, 0.003)
    print("counting", flush=True)
    count = 0
    while not select.select([sys.stdin], [], [], 0)[0]:
        count += len([counter.release() for _ in range(20)])
    signal.setitimer(signal.ITIMER_REAL, 0)
    return count > 0, counter.get_value() - count

def echo(number, size):
    reader, writer = os.pipe()
    def work():
        gate.acquire()
        os.write(writer, b"%d" % number)
    threads.append(threading.Thread(target=lambda: results.append(os.read(reader, size) == b"%d" % number)))
    threads.append(threading.Thread(target=work))
    for thread in threads[-2:]:
        thread.start()

def end_echoes():
    gate.release(len(threads) // 2)
    while threads:
        threads.pop().join()
    return len(results), all(results)

print(os.getpid(), flush=True)
while line := sys.stdin.readline():
    print(eval(line), flush=True)
"""


class Talker(EvaluatingJob):
    """PROGRAM as a job of n1 that runs on n2."""

    def __init__(self, lab: Lab, kind: str = "plain") -> None:
        super().__init__(lab, PROGRAM, kind)
        self.migrate("n2")

    def told(self) -> dict:
        return next(job for job in json.loads(self.lab.out("n1", ["mosps", "--json"])) if job["pid"] == int(self.pid))

    def calls(self) -> dict:
        """Its counters, complete: it comes home for that. No call has brought it there before."""
        assert self.told()["where"] != "n1"
        self.migrate("home")
        return self.told()["calls"]


@pytest.fixture(scope="module")
def three(module_lab):
    return module_lab(3)


@pytest.mark.gate
def test_short_sleeps_and_own_signals_stay_on_the_node(three):
    with Talker(three) as job:
        assert job("{nanosleep(0.001) for _ in range(20)}") == "{(0, True)}"
        assert job("{(time.sleep(0.001), c.poll(0, 0, 1)) for _ in range(20)}") == "{(None, 0)}"
        assert job("[c.tgkill(os.getpid(), c.gettid(), signal.SIGURG) for _ in range(20)] and len(handled)") == "20"
        calls = job.calls()
    for name, count in {"clock_nanosleep": 40, "poll": 20, "tgkill": 20}.items():
        assert (calls[name]["answered_away"], calls[name]["served"]) == (count, 0), name


def test_a_blocked_signal_of_its_own_is_pending_at_home(three):
    with Talker(three) as job:
        job("signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGURG])")
        assert job("c.tgkill(os.getpid(), c.gettid(), signal.SIGURG), len(signal.sigpending()), handled") == \
            "(0, 1, [])"
        assert job("signal.pthread_sigmask(signal.SIG_SETMASK, []) and handled") == "[1]"
        assert job.calls()["tgkill"]["served"] == 1


def test_stops_and_moves_do_not_end_a_sleep_on_the_node(three):
    with Talker(three) as job:
        assert job("sleep_until_told()") == "sleeping"
        for node in ("n3", "n2", "home", "n3"):
            if node != "n3" or job.told()["where"] != "n1":
                slept = job.told()["calls"].get("clock_nanosleep", {}).get("answered_away", 0)
                wait_until(lambda: job.told()["calls"].get("clock_nanosleep", {}).get("answered_away", 0) > slept,
                           what="a sleep on the node")
                three.exec("n1", ["sh", "-c", f"kill -STOP {job.pid}; sleep 0.1; kill -CONT {job.pid}"])
            job.migrate(node)
        assert job("0") == "{(0, True)}"


def test_what_it_asks_about_itself_again_is_answered_on_the_node(three):
    question = "os.getuid(), os.getresgid(), os.uname(), resource.getrlimit(7), os.sched_getaffinity(0)"
    with Talker(three) as job:
        away = job(f"{{repr(({question})) for _ in range(200)}}")
        assert job("(used := [time.process_time() for _ in range(200)]) == sorted(used), used[0] < used[-1]") == \
            "(True, True)"
        calls = job.calls()
        assert job(f"{{repr(({question}))}}") == away
    assert calls["getuid"]["served"] == calls["getresgid"]["served"] == 1
    for name in ("uname", "prlimit64", "sched_getaffinity", "clock_gettime"):
        assert calls[name]["answered_away"] > calls[name]["served"], name


def test_a_limit_that_has_changed_is_not_answered_from_memory(three):
    with Talker(three) as job:
        assert job("[resource.getrlimit(7) and resource.setrlimit(7, (n, 100)) or resource.getrlimit(7)[0] "
                   "for n in (50, 60)]") == "[50, 60]"
        three.exec("n1", ["prlimit", "--pid", job.pid, "--nofile=70:100"])
        assert job("resource.getrlimit(7)") == "(70, 100)"
        assert job.calls()["prlimit64"]["forced_home"] == 0


def test_a_semaphore_operation_is_at_most_one_access_to_shared_memory(three):
    with Talker(three, "shares") as job:
        assert job("{(lock.acquire(), lock.acquire(False), lock.release()) for _ in range(50)}") == \
            "{(True, False, None)}"
        # Python asks for the value before it releases a lock. Of the four, only taking it has to go home.
        assert 50 <= job.calls()["(shared memory)"]["served"] < 50 * 2


def test_signals_and_stops_neither_repeat_nor_drop_an_access(three):
    with Talker(three, "shares") as job:
        assert job("count_until_told()") == "counting"
        three.exec("n1", ["sh", "-c", f"for i in $(seq 100); do kill -STOP {job.pid}; sleep 0.005; "
                                      f"kill -CONT {job.pid}; sleep 0.01; done"])
        assert job("0") == "(True, 0)"
        assert job.told()["calls"]["(shared memory)"]["served"] > 0


def test_it_makes_hundreds_of_threads_and_takes_them_along(three):
    with Talker(three) as job:
        assert job("[echo(n, 100 if n % 10 else 1 << 20) for n in range(300)] and len(threads)") == "600"
        job.migrate("n3")
        assert job("end_echoes()") == "(300, True)"
        assert job("[echo(n, 100) for n in range(50)] and len(threads)") == "100"
        calls = job.calls()
        assert job("end_echoes()") == "(350, True)"
    assert (calls["clone3"]["served"], calls["clone3"]["forced_home"]) == (700, 0)


def test_it_comes_home_for_a_call_that_finds_no_room_there(three):
    with Talker(three) as job:
        job("[echo(n, 15 << 20) for n in range(40)]")
        wait_until(lambda: job.told()["calls"].get("read", {}).get("forced_home"), what="its coming home")
        assert job("end_echoes()") == "(40, True)"
