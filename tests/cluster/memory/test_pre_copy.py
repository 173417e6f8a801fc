"""Memory is sent while the process runs."""

import json
import re
import signal
import subprocess

import pytest

from lab import BIN, wait_until
from numbered_job import ASK_AGAIN
from terminal import Terminal

ALWAYS = ["pre-copy-from-kb = 1"]
MEGABYTE = 1 << 20
# Evaluates lines. `memory` is like no other page, and `intact()` whether it still is.
HOLDER = """
import hashlib, mmap, os, signal, sys, threading, time
def hold(megabytes, advice=None):
    global memory, digest
    memory = mmap.mmap(-1, megabytes << 20, flags=mmap.MAP_PRIVATE)
    if advice:
        memory.madvise(advice)
    memory.write(os.urandom(len(memory)))
    digest = hashlib.sha1(memory).digest()
def intact():
    return hashlib.sha1(memory).digest() == digest
def scribble(pause):
    def again_and_again():
        while True:
            memory[::4096] = bytes(memory[::4096])
            time.sleep(pause)
    threading.Thread(target=again_and_again, daemon=True).start()
def keep_changing(share):
    pages = range(0, len(memory), 4096)
    chosen = __import__("random").Random(1).sample(pages, int(share * len(pages)))
    def again_and_again():
        while True:
            now = time.monotonic_ns().to_bytes(8, "little")
            for page in chosen:
                memory[page:page + 8] = now
            time.sleep(0.02)
    threading.Thread(target=again_and_again, daemon=True).start()
print(os.getpid(), flush=True)
for line in sys.stdin:
    print(eval(line), flush=True)
"""


class Holder:
    def __init__(self, cluster, held, *options):
        self.cluster = cluster
        self.process = cluster.popen("n1", ["mosrun", *options, "python3", "-c", HOLDER], stdin=subprocess.PIPE)
        self.pid = self.process.stdout.readline().strip()
        self.ask(held)

    def ask(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()
        return self.process.stdout.readline().strip()

    def move(self, target):
        self.cluster.exec("n1", ["mosmigrate", self.pid, target])
        return moves(self.cluster, 1)[0]

    def begin_move(self, target):
        """Returns once pages are on their way."""
        sent = self.on_the_wire()
        mover = self.cluster.popen("n1", ["sh", "-c", 'echo $$; exec env --default-signal mosmigrate "$@"', "-",
                                          self.pid, target])
        mover.own_pid = mover.stdout.readline().strip()
        wait_until(lambda: self.on_the_wire() > sent + 4 * MEGABYTE, what="pages on their way")
        return mover

    def on_the_wire(self):
        return sum(int(line.split()[9]) for node in self.cluster.nodes
                   for line in self.cluster.read(node, "/proc/net/dev").splitlines()[2:] if "lo:" not in line)

    def where(self):
        return [job["where"] for job in json.loads(self.cluster.out("n1", ["mosps", "--json"]))
                if job["pid"] == int(self.pid)][0]

    def bytes_at_home(self, kind="Rss"):
        return int(re.search(rf"^{kind}: +(\d+) kB", self.cluster.read("n1", f"/proc/{self.pid}/smaps_rollup"),
                             re.M)[1]) << 10


def moves(cluster, count):
    return json.loads(cluster.out("n1", ["mosstat", "--json", "--moves", count]))


def warmed(cluster, held, *options):
    """A holder whose files all nodes have."""
    job = Holder(cluster, "None", *options)
    for target in [*cluster.nodes[1:], "home"]:
        job.move(target)
    job.ask(held)
    return job


def check_itself(cluster, count, *arguments):
    job = cluster.popen("n1", ["mosrun", BIN.parent / "cluster" / "self_check", *arguments], stdin=subprocess.PIPE)
    pid = job.stdout.readline().strip()

    def move(target: str) -> str:
        refusal = cluster.exec("n1", ["mosmigrate", pid, target], check=False).stderr
        if "other" not in arguments or "another process is writing" not in refusal:
            return refusal
        # It leaves while the writer rests, so that hops and homecomings meet that, too.
        writer = cluster.read("n1", f"/proc/{pid}/task/{pid}/children").split()[0]
        script = f"kill -STOP {writer}; mosmigrate {pid} {target}; kill -CONT {writer}"
        return cluster.exec("n1", ["sh", "-c", script]).stderr
    refusals = "".join(move(target) for target in ["n2", "n3", "home"] * (count // 3) if job.poll() is None)
    output, errors = job.communicate(timeout=30)
    assert (output, errors) == ("0 wrong\n", ""), errors + refusals
    assert all(ASK_AGAIN.search(line) for line in refusals.splitlines()), refusals
    return [move for move in moves(cluster, count) if move["rounds"] > 0]


@pytest.mark.gate
@pytest.mark.parametrize("count", [45, pytest.param(1050, marks=[pytest.mark.slow, pytest.mark.timeout(1050)])])
def test_no_page_is_stale_whatever_the_process_does_to_its_memory(lab, count):
    assert len(check_itself(lab(3, rate=1000, conf=ALWAYS), count, count)) > 0.95 * count


@pytest.mark.unsanitized
@pytest.mark.timeout(900)  # two busy processes, which share the CPUs with other tests; each move has its own limit
@pytest.mark.parametrize("count", [90, pytest.param(600, marks=pytest.mark.slow)])
def test_no_write_of_another_process_is_lost(lab, count):
    assert len(check_itself(lab(3, rate=1000, conf=ALWAYS), count, count, "other")) > count / 2


# Writes a zero to argv's process and address. It stalls between pinning the page and copying, on a userfaultfd of
# its own, until its input ends.
STALLED_WRITER = """
import ctypes as c, fcntl, mmap, os, struct, sys, threading
libc, zero = c.CDLL(None), mmap.mmap(-1, 4096, flags=mmap.MAP_PRIVATE)
source, faults = c.addressof(c.c_char.from_buffer(zero)), libc.syscall(323, 0)
fcntl.ioctl(faults, 0xc018aa3f, struct.pack("3Q", 0xaa, 0, 0))  # UFFDIO_API
fcntl.ioctl(faults, 0xc020aa00, struct.pack("4Q", source, 4096, 1, 0))  # UFFDIO_REGISTER
ours, its = (struct.pack("2Q", at, 1) for at in (source, int(sys.argv[2])))
threading.Thread(target=lambda: print(libc.process_vm_writev(int(sys.argv[1]), ours, 1, its, 1, 0))).start()
print(len(os.read(faults, 32)), flush=True)
sys.stdin.read()
os.close(faults)
"""


def test_a_write_to_a_page_that_was_pinned_before_the_round_is_not_lost(lab):
    cluster = lab(2, rate=400, conf=ALWAYS)
    job = warmed(cluster, "hold(96), globals().update(c=__import__('ctypes'))")
    # At a low address, so that it is the first page to leave.
    page = job.ask("c.CDLL(None).mmap(1 << 20, 4096, 3, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, c.c_long(0))")
    job.ask(f"c.memset({page}, 1, 1)")
    writer = cluster.popen("n1", ["python3", "-c", STALLED_WRITER, job.pid, page], stdin=subprocess.PIPE, user=0)
    assert writer.stdout.readline() == "32\n"
    mover = job.begin_move("n2")
    assert writer.communicate(timeout=20) == ("1\n", "")
    assert mover.wait(timeout=60) == 0
    assert job.ask(f"c.string_at({page}, 1)") == r"b'\x00'"


@pytest.mark.unsanitized
@pytest.mark.gate
def test_its_calls_are_served_while_its_memory_travels(lab):
    job = warmed(lab(3, rate=400, conf=ALWAYS), "hold(64)")
    for target in ("n2", "n3", "home"):
        before = job.where()
        mover = job.begin_move(target)
        assert job.ask("6 * 7") == "42"
        assert mover.poll() is None and job.where() == before
        assert mover.wait(timeout=60) == 0
        assert job.ask("intact()") == "True"
        if target != "home":
            wait_until(lambda: job.bytes_at_home() < 16 * MEGABYTE, what="home's memory is freed")


@pytest.mark.parametrize("way", [["n2"], ["n2", "n3"], ["n2", "home"]], ids=["out", "hop", "home"])
def test_an_interrupt_cancels_the_move(lab, way):
    cluster = lab(3, rate=400, conf=ALWAYS)
    job = warmed(cluster, "hold(64)")
    for target in way[:-1]:
        job.move(target)
    before = job.where()
    mover = job.begin_move(way[-1])
    cluster.exec("n1", ["kill", f"-{signal.SIGINT.value}", mover.own_pid])
    assert mover.wait(timeout=20) == 1
    assert "the move was cancelled" in mover.stderr.read()
    assert (job.where(), job.ask("intact()")) == (before, "True")
    if before != "n1":
        wait_until(lambda: job.bytes_at_home() < 2 * MEGABYTE, what="what has come home is freed")
    assert job.move(way[-1])["rounds"] > 0
    assert job.ask("intact()") == "True"


def test_a_terminal_shows_the_progress(lab):
    cluster = lab(2, rate=200, conf=ALWAYS)
    job = warmed(cluster, "hold(64)")
    terminal = Terminal(cluster)
    terminal.line(f"mosmigrate {job.pid} n2; echo status $?")
    terminal.expect(rf"^{job.pid}: \d+ MB sent, \d+ MB left in round 1$")
    terminal.expect("^status 0$")


def test_pre_copy_gives_up_on_a_process_that_writes_faster_than_the_link_carries(lab):
    job = warmed(lab(3, rate=400, conf=ALWAYS), "hold(48), scribble(0.2)")
    size = job.bytes_at_home("Anonymous")
    for target in ("n2", "n3", "home"):
        assert job.move(target)["bytes"] < 1.5 * size
    assert job.ask("intact()") == "True"


def test_pre_copy_goes_on_although_the_same_scattered_pages_keep_changing(lab):
    job = warmed(lab(2, rate=400, conf=ALWAYS), "hold(64), keep_changing(0.25)")
    assert job.move("n2")["rounds"] > 1


def test_a_call_that_needs_home_ends_the_pre_copy(lab):
    job = warmed(lab(3, rate=400, conf=ALWAYS), "hold(64)")
    for target, status in (("home", 0), ("n3", 1)):
        job.move("n2")
        mover = job.begin_move(target)
        assert job.ask("os.fork() == 0 and os._exit(intact()) or os.wait()[1] >> 8") == "1"
        assert mover.wait(timeout=60) == status
        assert (job.where(), job.ask("intact()")) == ("n1", "True")


def test_files_that_are_mapped_during_a_hop_go_with_it(lab):
    cluster = lab(3, rate=400, conf=ALWAYS)
    job = warmed(cluster, "hold(64)")
    job.move("n2")
    mover = job.begin_move("n3")
    assert job.ask("__import__('_decimal').Decimal(2) ** 3") == "8"
    assert mover.wait(timeout=60) == 0
    assert (job.ask("__import__('_decimal').Decimal(3) ** 3"), job.where()) == ("27", "n3")


def test_a_guest_that_is_sent_away_does_not_run_on_meanwhile(lab):
    cluster = lab(2, rate=1000, conf=ALWAYS)
    job = warmed(cluster, "hold(16)")
    assert job.move("n2")["rounds"] > 0
    cluster.exec("n2", ["mosctl", "expel"])
    assert (job.where(), moves(cluster, 1)[0]["rounds"]) == ("n1", 0)


def test_a_sleep_without_a_remainder_outlasts_the_rounds(lab):
    cluster = lab(2, conf=ALWAYS)
    program = "import ctypes, os; print(os.getpid(), flush=True); print(ctypes.CDLL(None).usleep(3000000))"
    job = cluster.popen("n1", ["mosrun", "python3", "-c", program])
    pid = job.stdout.readline().strip()
    wait_until(lambda: "nanosleep" in cluster.read("n1", f"/proc/{pid}/wchan"), what="its sleep")
    cluster.exec("n1", ["mosmigrate", pid, "n2"])
    assert job.communicate(timeout=20) == ("0\n", "")


def test_a_timed_wait_for_a_futex_outlasts_the_rounds(lab):
    job = warmed(lab(3, rate=400, conf=ALWAYS), "hold(8), globals().update(c=__import__('ctypes'), ended=[])")
    job.move("n2")
    job.ask("globals().update(word=c.byref(c.c_int(0)))")
    wait = "c.CDLL(None).syscall(202, word, 0, 0, c.byref((c.c_long * 2)(1000)))"
    waiters = "c.CDLL(None).syscall(202, word, 3, 0, 1, word)"  # FUTEX_REQUEUE to itself wakes nobody
    job.ask(f"threading.Thread(target=lambda: ended.append({wait}), daemon=True).start()")
    wait_until(lambda: job.ask(waiters) == "1", what="the thread waits")
    for target in ("n3", "home", "n2"):
        assert job.move(target)["rounds"] > 1
        wait_until(lambda: job.ask(f"{waiters}, ended") == "(1, [])", what="the thread still waits")


@pytest.mark.alone
@pytest.mark.unsanitized  # text is compressed only while the sender is faster than the link
def test_zeros_and_what_compresses_are_saved(lab):
    job = warmed(lab(3, rate=400, conf=ALWAYS),
                 "globals().update(zeros=bytearray(b'\\0') * (32 << 20), text=b'text' * (8 << 20))")
    for target, megabytes in (("n2", 56), ("n3", 24), ("home", 24)):  # the zeros are gone after the first
        assert job.move(target)["saved_bytes"] > megabytes * MEGABYTE
    assert job.ask("zeros.count(0), text.count(b'text')") == str((32 * MEGABYTE, 8 * MEGABYTE))


def test_pages_shared_since_a_fork_do_not_travel_back(lab):
    job = Holder(lab(2, conf=ALWAYS), "hold(32), os.fork() or signal.pause()")
    job.move("n2")
    job.ask("memory.seek(0), memory.write(b'changed')")
    assert job.move("home")["saved_bytes"] > 31 * MEGABYTE
    assert job.bytes_at_home("Private_Dirty") < 8 * MEGABYTE
    assert job.ask("memory[:7], len(set(memory[-4096:])) > 200") == "(b'changed', True)"


def test_kept_pages_do_not_travel_back(lab):
    cluster = lab(2, conf=ALWAYS)
    program = "import os, time; m = os.urandom(32 << 20); h = hash(m[::99]); print(os.getpid(), flush=True)\n" \
              "while not os.access('/tmp/go', os.F_OK): time.sleep(3)\nprint(h == hash(m[::99]))"
    job = cluster.popen("n1", ["mosrun", "--keep-memory", "python3", "-c", program])
    pid = job.stdout.readline().strip()
    for target in ("n2", "home"):
        cluster.exec("n1", ["mosmigrate", pid, target])
    assert moves(cluster, 1)[0]["saved_bytes"] > 31 * MEGABYTE
    cluster.write("n1", "/tmp/go", "")
    assert job.communicate(timeout=20) == ("True\n", "")


@pytest.mark.parametrize("conf", [ALWAYS, ["pre-copy-from-kb = 0"]], ids=["pre-copied", "in the pause"])
def test_huge_pages_stay_huge(lab, conf):
    job = Holder(lab(3, conf=conf), "hold(64, mmap.MADV_HUGEPAGE)")
    huge = job.bytes_at_home("AnonHugePages")
    if huge < 32 * MEGABYTE:
        pytest.skip("this machine gives no huge pages")
    for target in ("n2", "n3", "home"):
        job.move(target)
    assert job.bytes_at_home("AnonHugePages") > huge / 2
    assert job.ask("intact()") == "True"


def test_a_guard_region_in_a_large_mapping_stays(lab):
    """MADV_GUARD_INSTALL is 102."""
    job = Holder(lab(3, conf=ALWAYS), "hold(80), globals().update(c=__import__('ctypes'))")
    first_page = "c.byref(c.c_char.from_buffer(memory)), 4096"
    if job.ask(f"c.CDLL(None).madvise({first_page}, 102)") != "0":
        pytest.skip("this kernel has no guard regions")
    for target in ("n2", "n3", "home"):
        job.move(target)
    assert job.ask(f"c.CDLL(None).write(os.pipe()[1], {first_page})") == "-1"


def test_huge_pages_stay_huge_at_home_although_they_are_written_during_a_move(lab):
    cluster = lab(2, rate=200, conf=ALWAYS)
    job = warmed(cluster, "hold(64, mmap.MADV_HUGEPAGE)")
    huge = job.bytes_at_home("AnonHugePages")
    if huge < 32 * MEGABYTE:
        pytest.skip("this machine gives no huge pages")
    mover = job.begin_move("n2")
    job.ask("memory.__setitem__(slice(None, None, 1 << 21), memory[::1 << 21])")
    cluster.exec("n1", ["kill", "-INT", mover.own_pid])
    assert mover.wait(timeout=20) == 1
    assert job.bytes_at_home("AnonHugePages") > huge / 2
