"""A process that is away can open semaphores, as a spawned worker does, without coming home."""

from collections.abc import Callable

import pytest

from fed_job import FedJob, python
from lab import Lab

# The worker is spawned, and waits for a line before it opens the queues and the lock.
SPAWNS = """
import multiprocessing, os, sys, tempfile
with tempfile.NamedTemporaryFile("w", suffix=".py") as script:
    script.write('''
import multiprocessing, os, sys

def work(asked, answers, lock):
    for number in iter(asked.get, None):
        with lock:
            answers.put(2 * number)

if __name__ == "__main__":
    context = multiprocessing.get_context("spawn")
    asked, answers, lock = context.SimpleQueue(), context.SimpleQueue(), context.Lock()
    worker = context.Process(target=work, args=(asked, answers, lock))
    worker.start()
    asked.put(0)
    print(answers.get(), flush=True)
    for line in sys.stdin:
        print(sum(asked.put(number) or answers.get() for number in range(int(line))), flush=True)
    asked.put(None)
    worker.join()
    print(worker.exitcode, lock.acquire(False))
else:
    print(os.getpid(), flush=True)
    os.read(0, 1)
''')
    script.flush()
    os.spawnv(os.P_WAIT, sys.executable, [sys.executable, script.name])
"""

EVALUATES = python("""
import ctypes, mmap
c = ctypes.CDLL(None, use_errno=True)
c.mmap.restype = ctypes.c_void_p
path = f"/dev/shm/page-{os.getpid()}"
fd = os.open(path, os.O_RDWR | os.O_CREAT)
os.ftruncate(fd, 4096)
def share(fd=fd):
    return ctypes.c_void_p(c.mmap(None, 32, mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED, fd, 0))
def read_only():
    return mmap.mmap(os.open(path, os.O_RDONLY), 4, prot=mmap.PROT_READ)
def word(page):
    return ctypes.c_int.from_address(page.value)
for line in sys.stdin:
    exec(line)
""")

# The process keeps its latest semaphores, each with its number as its value. The ballast makes a pre-copy last.
KEEPS_OPENING = python("""
import collections, ctypes, itertools, select
c = ctypes.CDLL(None)
c.sem_open.restype = ctypes.c_void_p
ballast = os.urandom(64 << 20)
name, kept, value = f"/kept-{os.getpid()}".encode(), collections.deque(), ctypes.c_int()
os.read(0, 1)
for number in itertools.count():
    kept.append(ctypes.c_void_p(c.sem_open(name, os.O_CREAT | os.O_EXCL, 0o600, number)))
    assert c.sem_unlink(name) == 0
    if len(kept) > 8:
        assert c.sem_getvalue(kept[0], ctypes.byref(value)) == 0 and value.value == number - 8
        assert c.sem_close(kept.popleft()) == 0
    if select.select([0], [], [], 0.01)[0]:
        if not os.read(0, 1):
            break
        print("running")
""")


@pytest.fixture(scope="module")
def three(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(3)


def forced_home(job: FedJob) -> list[str]:
    job.await_listed(state="home")
    return [name for name, call in job.listed()["calls"].items() if call["forced_home"]]


@pytest.mark.gate
def test_a_spawned_worker_stays_away_and_survives_the_loss_of_its_node(lab: Callable[..., Lab]) -> None:
    job = FedJob(lab(3), ["python3", "-c", SPAWNS])
    assert job.ask() == "0"
    assert job.ask("20") == "380"
    assert job.listed()["where"] == "n2"
    job.lab.kill("n2")
    assert job.ask("20") == "380"
    assert job.finish()[:2] == (0, "0 True\n")


def test_the_semaphores_are_the_same_after_each_move(three: Lab) -> None:
    job = FedJob(three, ["python3", "-c", SPAWNS])
    assert job.ask() == "0"
    for place in "n3", "home", "n2", "home":
        job.migrate(place)
        assert job.ask("20") == "380"
    assert forced_home(job) == []
    assert job.finish() == (0, "0 True\n", "")


@pytest.mark.gate
def test_semaphores_that_are_opened_during_a_pre_copy_are_kept(three: Lab) -> None:
    job = FedJob(three, KEEPS_OPENING)
    job.feed()
    for place in ("home", "n2", "n3") * 3:
        job.migrate(place)
        assert job.ask() == "running"
    assert job.finish() == (0, "", "")


def test_an_address_is_used_again_for_another_file(three: Lab) -> None:
    job = FedJob(three, EVALUATES)
    job.feed("other = os.open(path + 'b', os.O_RDWR | os.O_CREAT); os.write(other, b'\\7\\0\\0\\0')\n")
    assert job.ask("print(sum(word(page := share([fd, other][n % 3 % 2])).value + c.munmap(page, 32) "
                   "for n in range(150)))") == "350"
    assert job.listed()["where"] == "n2"
    assert job.finish() == (0, "", "")


@pytest.mark.parametrize(("lines", "printed", "cause"), [
    ("page = share(); print(c.mprotect(page, 32, mmap.PROT_READ))", "0", "mprotect"),
    ("page = share(); print(c.getrandom(page, 4, 0))", "4", "getrandom"),
    ("copy = read_only(); word(share()).value = 7; print(copy[0])", "7", "mmap"),
    ("page = share(); copy = read_only(); word(page).value = 7; print(copy[0])", "7", "mmap"),
    ("pages = [share() for _ in range(70)]; word(pages[0]).value = 7; print(word(pages[-1]).value)", "7", "mmap"),
    ("print(mmap.mmap(fd, 64)[0])", "0", "mmap"),
], ids=["protected", "as-buffer", "copy-before", "copy-after", "too-many", "no-semaphore"])
def test_what_the_node_cannot_do_with_such_a_page_brings_the_process_home(three: Lab, lines: str, printed: str,
                                                                          cause: str) -> None:
    job = FedJob(three, EVALUATES)
    assert job.ask(lines) == printed
    assert forced_home(job) == [cause]
    assert job.finish() == (0, "", "")


def test_an_error_is_that_of_home(three: Lab) -> None:
    job = FedJob(three, EVALUATES)
    assert job.ask("share(os.open(path, os.O_RDONLY)); print(os.strerror(ctypes.get_errno()))") == "Permission denied"
    assert job.listed()["where"] == "n2"
    assert job.finish() == (0, "", "")
