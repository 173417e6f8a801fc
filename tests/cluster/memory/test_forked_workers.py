"""Workers that have most of their memory in common with their parent."""

import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from fed_job import USER, python
from files.test_sent_once import sent_by
from installation.test_released import OLD
from lab import Lab

# Each worker changes its own few pages, some to zeros, and answers SIGUSR1 with a checksum.
FORKS = python("""
import random, signal, zlib
data = bytearray(os.urandom(24 << 20))
data[6 << 20:9 << 20] = bytes(3 << 20)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
for seed in range(3):
    if os.fork() == 0:
        at = random.Random(seed).randrange(len(data) - 9000)
        data[at:at + 9000] = bytes([seed]) * 9000
        while True:
            os.write(1, b"%d %d\\n" % (os.getpid(), zlib.crc32(data)))
            signal.sigwait([signal.SIGUSR1])
input()
""")


class Workers:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.parent = lab.popen("n1", ["mosrun", "-l", *FORKS], user=USER, stdin=subprocess.PIPE)
        self.parent.stdout.readline()
        self.sums = self.read_sums()

    def read_sums(self) -> dict[str, str]:
        return dict(self.parent.stdout.readline().split() for _ in range(3))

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


def test_their_common_pages_cross_the_link_once(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    workers = Workers(two)
    before = sent_by(two, "n1")
    workers.leave_together()
    assert 21 < sent_by(two, "n1") - before < 2 * 21
    workers.check()
    for pid in workers.sums:
        two.exec("n1", ["mosmigrate", pid, "home"])
    workers.check()


def test_a_node_with_little_memory_keeps_none_for_them(lab: Callable[..., Lab]) -> None:
    two = lab(2, memory="1000,220")
    workers = Workers(two)
    before = sent_by(two, "n1")
    workers.leave_together()
    assert sent_by(two, "n1") - before > 3 * 21
    workers.check()


@pytest.mark.released
def test_an_older_home_may_offer_their_pages(lab: Callable[..., Lab]) -> None:
    workers = Workers(lab(2, bin_of={"n1": OLD}))
    workers.leave_together()
    workers.check()
