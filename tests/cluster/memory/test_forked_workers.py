"""Workers that have most of their memory in common with their parent."""

import json
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from family_model import bodies_with_base
from fed_job import USER, python
from files.test_sent_once import sent_by
from lab import Lab, wait_until

# Each worker changes its own few pages, some to zeros, and answers SIGUSR1 with a checksum.
FORKS = python("""
import random, signal, zlib
data = bytearray(os.urandom(24 << 20))
data[6 << 20:9 << 20] = bytes(3 << 20)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
while True:
    for seed in range(3):
        if os.fork() == 0:
            at = random.Random(seed).randrange(len(data) - 9000)
            data[at:at + 9000] = bytes([seed]) * 9000
            while True:
                os.write(1, b"%d %d\\n" % (os.getpid(), zlib.crc32(data)))
                signal.sigwait([signal.SIGUSR1])
    input()
    data[:] = os.urandom(len(data))
""")
# The same with 2 MB in common.
SMALL_FORKS = ["perl", "-e", """
$| = 1; print "$$\\n"; open my $random, "<", "/dev/urandom"; sysread $random, $data, 2 << 20;
sub tell_sum { print $$, " ", unpack("%32N*", $data), "\\n" }
$SIG{USR1} = \\&tell_sum;
for (1 .. 3) { next if fork; tell_sum; sleep while 1 }
<STDIN>
"""]
LOOKS_INTO = """
import ctypes, sys
heap = next(line for line in open(f"/proc/{sys.argv[1]}/maps") if "[heap]" in line)
word = ctypes.c_long()
here, there = ((ctypes.c_long * 2)(at, 8) for at in (ctypes.addressof(word), int(heap.split("-")[0], 16)))
assert ctypes.CDLL(None).process_vm_readv(int(sys.argv[1]), here, 1, there, 1, 0) == 8
"""


class Workers:
    def __init__(self, lab: Lab, program: list[str] = FORKS) -> None:
        self.lab = lab
        self.parent = lab.popen("n1", ["mosrun", "-l", *program], user=USER, stdin=subprocess.PIPE)
        self.parent.stdout.readline()
        self.sums = self.read_sums()

    def read_sums(self) -> dict[str, str]:
        return dict(self.parent.stdout.readline().split() for _ in range(3))

    def fork_anew(self) -> None:
        self.parent.stdin.write("\n")
        self.parent.stdin.flush()
        self.sums = self.read_sums()

    def leave_together(self) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda pid: self.lab.exec("n1", ["mosmigrate", pid, "n2"]), self.sums))

    def check(self) -> None:
        self.lab.exec("n1", ["kill", "-USR1", *self.sums])
        assert self.read_sums() == self.sums


@pytest.mark.gate
@pytest.mark.parametrize("pre_copy_from", [1024, 0])
def test_they_leave_together_and_survive_that_node(lab: Callable[..., Lab], pre_copy_from: int) -> None:
    two = lab(2, conf=[f"pre-copy-from-kb = {pre_copy_from}"])
    workers = Workers(two)
    workers.leave_together()
    workers.check()
    two.kill("n2")
    workers.check()


def spooled_megabytes(lab: Lab) -> int:
    return int(lab.out("n1", ["sh", "-c", "du -sm $(find /var -type d -path '*spool/images')"]).split()[0])


def proportional_megabytes(lab: Lab, node: str) -> float:
    sums = lab.out(node, ["sh", "-c", "for p in $(pgrep -x python3); do grep ^Pss: /proc/$p/smaps_rollup; done"])
    return sum(int(line.split()[1]) for line in sums.splitlines()) / 1024


@pytest.mark.gate
def test_their_common_pages_are_sent_spooled_and_kept_once(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    workers = Workers(two)
    before = sent_by(two, "n1")
    workers.leave_together()
    assert 21 < sent_by(two, "n1") - before < 1.5 * 21
    workers.check()
    assert 24 < spooled_megabytes(two) < 2 * 24
    assert 24 < proportional_megabytes(two, "n2") < 2.5 * 24 and bodies_with_base(two, "n2") == 3
    for pid in workers.sums:
        two.exec("n1", ["mosmigrate", pid, "home"])
        workers.check()
    wait_until(lambda: spooled_megabytes(two) <= 1, what="the base has left the spool")


@pytest.mark.gate
def test_small_ones_have_their_common_pages_sent_once_too(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    workers = Workers(two, SMALL_FORKS)
    first, *others = workers.sums
    two.exec("n1", ["mosmigrate", first, "n2"])
    before = sent_by(two, "n1")
    for pid in others:
        two.exec("n1", ["mosmigrate", pid, "n2"])
    assert sent_by(two, "n1") - before < 1
    two.kill("n2")
    workers.check()


def test_the_others_are_recovered_after_the_first_has_come_home(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    workers = Workers(two)
    for pid in workers.sums:
        two.exec("n1", ["mosmigrate", pid, "n2"])
    two.exec("n1", ["mosmigrate", next(iter(workers.sums)), "home"])
    two.kill("n2")
    workers.check()


def test_one_that_has_come_home_gets_a_copy_but_is_not_sent_again(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    workers = Workers(two)
    pid = next(iter(workers.sums))
    for place in ("n2", "home"):
        two.exec("n1", ["mosmigrate", pid, place])
    before = sent_by(two, "n1")
    two.exec("n1", ["mosmigrate", pid, "n2"])
    assert sent_by(two, "n1") - before < 21 / 4 and bodies_with_base(two, "n2") == 0
    two.kill("n2")
    workers.check()


def test_a_parent_that_has_rewritten_its_memory_gets_a_new_base(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    workers = Workers(two)
    workers.leave_together()
    workers.fork_anew()
    before = sent_by(two, "n1")
    workers.leave_together()
    assert 24 < sent_by(two, "n1") - before < 1.5 * 24
    workers.check()


def test_they_give_up_soon_when_the_node_falls_silent_while_the_first_is_sent(lab: Callable[..., Lab]) -> None:
    two = lab(2, rate=20)
    workers = Workers(two)
    before = sent_by(two, "n1")
    moves = [two.popen("n1", ["mosmigrate", pid, "n2"]) for pid in workers.sums]
    wait_until(lambda: sent_by(two, "n1") - before > 4, 30, "the base is on its way")
    two.cut("n1", "n2")
    assert all(move.wait(timeout=30) != 0 for move in moves)
    workers.check()


def test_with_a_full_spool_they_run_on_unprotected(lab: Callable[..., Lab]) -> None:
    two = lab(2, conf=["spool-size-mb = 16"])
    workers = Workers(two)
    workers.leave_together()
    workers.check()
    away = [job for job in json.loads(two.out("n1", ["mosps", "--json"])) if str(job["pid"]) in workers.sums]
    assert [job["protected"] for job in away] == [False] * 3


def test_their_snapshots_have_the_base(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    workers = Workers(two)
    workers.leave_together()
    # A process that another has looked into cannot be recovered without a snapshot.
    for pid in workers.sums:
        two.exec("n1", ["python3", "-c", LOOKS_INTO, pid])

    def have_snapshots() -> bool:
        jobs = json.loads(two.out("n1", ["mosps", "--json"]))
        return sum(job["snapshots"] > 0 for job in jobs) == 3

    wait_until(have_snapshots, 90, "all have a snapshot", every=0.5)
    two.kill("n2")
    workers.check()
