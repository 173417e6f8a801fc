"""What home sends only once: contents that nodes lend each other, and the pages of forked workers."""

import json
import os
import re
import signal
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from fed_job import USER, FedJob, python
from lab import Lab, wait_until

MEGABYTES = 24
DATA = "/var/tmp/data"
MAPS_FILE = python(f"""
import mmap, zlib
data = mmap.mmap(os.open("{DATA}", os.O_RDONLY), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)
for _ in sys.stdin:
    print(zlib.crc32(data))
""")
# Each worker changes its own few pages, some to zeros, and answers SIGUSR1 with a checksum.
FORKS = python(f"""
import random, signal, zlib
data = bytearray(os.urandom({MEGABYTES} << 20))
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


def sent_by(lab: Lab, node: str) -> float:
    """Megabytes on its link."""
    links = json.loads(lab.out(node, ["ip", "-s", "-j", "link"]))
    return float(sum(link["stats64"]["tx"]["bytes"] for link in links if link["ifname"] != "lo") / 2**20)


def mappers(lab: Lab, count: int) -> list[FedJob]:
    lab.exec("n1", ["sh", "-c", f"head -c {MEGABYTES}M /dev/urandom >{DATA}"], user=USER)
    return [FedJob(lab, MAPS_FILE, node="home") for _ in range(count)]


@pytest.mark.gate
def test_a_node_takes_contents_from_one_that_has_run_the_program(lab: Callable[..., Lab]) -> None:
    three = lab(3)
    first, second = mappers(three, 2)
    right = second.ask()
    first.migrate("n2")
    before = sent_by(three, "n1")
    second.migrate("n3")
    assert sent_by(three, "n1") - before < MEGABYTES / 2 and sent_by(three, "n2") > MEGABYTES
    assert second.ask() == right


def test_a_lender_is_waited_for_while_it_gets_the_contents_itself(lab: Callable[..., Lab]) -> None:
    three = lab(3, rate=100)
    jobs = mappers(three, 2)
    with ThreadPoolExecutor() as pool:
        first = pool.submit(jobs[0].migrate, "n2")
        wait_until(lambda: sent_by(three, "n1") > 2)
        jobs[1].migrate("n3")
        first.result()
    assert sent_by(three, "n2") > MEGABYTES and jobs[0].ask() == jobs[1].ask()


def test_a_lender_is_confined(lab: Callable[..., Lab]) -> None:
    three = lab(3, rate=100)
    first, second = mappers(three, 2)
    first.migrate("n2")
    once_filtered = "until grep -zs 'Seccomp:.2' /proc/$(pgrep -x contentd-lend)/status; do sleep 0.1; done"
    watch = three.popen("n2", ["sh", "-c", once_filtered])
    second.migrate("n3")
    status = watch.communicate(timeout=5)[0]
    first_guest_uid = 1879048192
    assert all(int(one) >= first_guest_uid for name in ("Uid:", "Gid:") for one in status.split(name)[1].split()[:4])


@pytest.mark.parametrize("trouble", ["off", "stopped", "blocked", "emptied"])
def test_home_sends_what_the_lender_does_not(lab: Callable[..., Lab], trouble: str) -> None:
    three = lab(3)
    first, second = mappers(three, 2)
    first.migrate("n2")
    right = first.ask()
    first.finish()
    if trouble == "off":
        three.kill("n2")
    elif trouble == "stopped":
        os.kill(three.processes("n2", ["contentd"])[0][0], signal.SIGSTOP)
    else:
        three.exec("n2", ["sh", "-c", "mosctl block" if trouble == "blocked" else "rm -r /var/cache/drover/*"])
    before = sent_by(three, "n1")
    three.exec("n1", ["mosmigrate", second.pid, "n3"])
    assert sent_by(three, "n1") - before > MEGABYTES and second.ask() == right


class Workers:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.parent = lab.popen("n1", ["mosrun", "-l", *FORKS], user=USER, stdin=subprocess.PIPE)
        self.parent.stdout.readline()
        self.sums = self.read_sums()

    def read_sums(self) -> dict[str, str]:
        return dict(self.parent.stdout.readline().split() for _ in range(3))

    def move(self, pid: str) -> float:
        before = sent_by(self.lab, "n1")
        self.lab.exec("n1", ["mosmigrate", pid, "n2"])
        return sent_by(self.lab, "n1") - before

    def check(self) -> None:
        self.lab.exec("n1", ["kill", "-USR1", *self.sums])
        assert self.read_sums() == self.sums


@pytest.mark.gate
def test_forked_workers_send_their_parents_pages_once_and_survive_that_node(lab: Callable[..., Lab]) -> None:
    two = lab(2)
    workers = Workers(two)
    first, *others = map(workers.move, workers.sums)
    assert first > MEGABYTES and max(others) < MEGABYTES * 0.6
    workers.check()
    assert not re.search(r"^2097152$", two.out("n2", ["find", "/var/cache/drover", "-printf", "%s\n"]), re.M)
    two.kill("n2")
    workers.check()


@pytest.mark.parametrize("pre_copy_from", [0, 1024])
def test_workers_that_leave_together_share_the_transfer(lab: Callable[..., Lab], pre_copy_from: int) -> None:
    two = lab(2, rate=200, conf=[f"pre-copy-from-kb = {pre_copy_from}"])
    workers = Workers(two)
    with ThreadPoolExecutor() as pool:
        list(pool.map(workers.move, workers.sums))
    assert sent_by(two, "n1") < 2.6 * MEGABYTES
    workers.check()
