"""A deputy waits for nothing that only it could bring about."""

import ctypes
import json
import os
import subprocess

import pytest

from lab import ROOT, wait_until

pytestmark = pytest.mark.timeout(90)

READ_THEN_WRITTEN = """
import mmap, os
table = mmap.mmap(-1, 8192, flags=mmap.MAP_PRIVATE)
table.madvise(mmap.MADV_DONTDUMP)  # so that it is an area of its own
print(os.getpid(), table[0] + table[4096], flush=True)
input()
table[0] = 7
print("written", flush=True)
input()
print(table[0], table[4096])
"""

FREED_MEGABYTES = 24
FREED = f"""
import ctypes, mmap, os
memory = mmap.mmap(-1, {FREED_MEGABYTES} << 20, flags=mmap.MAP_PRIVATE)
# Random bytes are not compressed, so the link needs seconds for them.
while memory.tell() < len(memory):
    memory.write(b"x" + os.urandom(mmap.PAGESIZE - 1))
memory.madvise(mmap.MADV_FREE)
memory[0] = ord("x")  # The kernel may take any other page at any time.
print(os.getpid(), ctypes.addressof(ctypes.c_char.from_buffer(memory)), flush=True)
input()
print(memory[0], memory[len(memory) - (1 << 20)])
"""


def start(lab, *arguments):
    return lab.popen("n1", ["mosrun", "/usr/bin/python3", *arguments], stdin=subprocess.PIPE, bufsize=1)


def move(lab, pid, place):
    lab.exec("n1", ["mosmigrate", pid, place], timeout=20)


@pytest.mark.gate
def test_memory_that_was_only_read_at_home_and_is_written_away_comes_home(lab):
    made = lab(2)
    job = start(made, "-c", READ_THEN_WRITTEN)
    pid, _ = job.stdout.readline().split()
    move(made, pid, "n2")
    job.stdin.write("\n")
    assert job.stdout.readline() == "written\n"
    move(made, pid, "home")
    assert job.communicate("\n", timeout=10) == ("7 0\n", "")


def page_out(pid, address, size):
    """What the kernel does when memory is short: process_madvise(2) with MADV_PAGEOUT."""
    process = os.pidfd_open(pid)
    area = (ctypes.c_long * 2)(address, size)
    arguments = map(ctypes.c_long, (440, process, ctypes.addressof(area), 1, 21, 0))
    assert ctypes.CDLL(None).syscall(*arguments) == size
    os.close(process)


def test_freed_pages_that_the_kernel_takes_during_a_move_are_zeros(lab):
    made = lab(2, rate=80, conf=["pre-copy-from-kb = 0"])
    job = start(made, "-c", FREED)
    pid, address = map(int, job.stdout.readline().split())
    (at_home, _), = made.processes("n1", ("python3",))
    mover = made.popen("n1", ["mosmigrate", pid, "n2"])
    counters = ["sh", "-c", "cat /sys/class/net/*/statistics/rx_bytes"]
    # Python's own memory is about 3 MB, and the node has its files.
    wait_until(lambda: max(map(int, made.out("n2", counters).split())) > 5 << 20, timeout=30,
               what="the memory is on its way")
    page_out(at_home, address, FREED_MEGABYTES << 20)
    assert mover.wait(timeout=20) == 0, mover.stderr.read()
    assert job.communicate("\n", timeout=10) == (f"{ord('x')} 0\n", "")


@pytest.mark.gate
@pytest.mark.parametrize("word", ["read", "memfd"])
def test_a_file_server_can_use_its_own_files(lab, word):
    """With a memfd, its deputy looks at all descriptors of the process while that stands still."""
    made = lab(2)
    job = start(made, ROOT / "tests/cluster/programs/file_server.py", "/tmp/served")
    pid = job.stdout.readline().strip()

    def reads(line):
        job.stdin.write(f"{line}\n")
        assert job.stdout.readline() == "served\n"
    reads(word)
    move(made, pid, "n2")
    reads("read")
    assert [shown["where"] for shown in json.loads(made.out("n1", ["mosps", "--json"]))] == ["n2"]
    assert job.communicate(timeout=10) == ("", "")
