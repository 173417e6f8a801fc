"""Memory that a process shares with its children since a fork."""

import re
import subprocess

import pytest

from lab import Lab

MEGABYTES = 32
PROGRAM = f"""
import mmap, os, signal, sys, tempfile
file = tempfile.TemporaryFile()
file.truncate({MEGABYTES} << 20)
memory = mmap.mmap(file.fileno() if sys.argv[1] == "file" else -1, {MEGABYTES} << 20, flags=mmap.MAP_PRIVATE)
for at in range(0, len(memory), 4096):
    memory[at:at + 8] = at.to_bytes(8, "little")
child = os.fork() or os.closerange(3, 9) or signal.pause()  # with the file open it could write to it
print(os.getpid(), flush=True)
for line in sys.stdin:
    print(all(memory[at:at + 8] == at.to_bytes(8, "little")
              for at in range(0, len(memory), 4096)), flush=True)
os.kill(child, 9)
"""


@pytest.mark.gate
@pytest.mark.parametrize("kind", ["anonymous", "file"])
def test_it_is_still_shared_after_moves(kind):
    """A copy of its own for each child that has been away would fill its home's memory."""
    with Lab(3) as lab:
        job = lab.popen("n1", ["mosrun", "python3", "-c", PROGRAM, kind], stdin=subprocess.PIPE)
        pid = job.stdout.readline().strip()

        def own_megabytes():
            own = lab.out("n1", ["grep", "Private_Dirty", f"/proc/{pid}/smaps_rollup"])
            return int(re.search(r"(\d+) kB", own)[1]) / 1024
        assert own_megabytes() < MEGABYTES / 4
        for target in ("n2", "home", "n3", "n2", "home"):
            lab.exec("n1", ["mosmigrate", pid, target])
            job.stdin.write("go on\n")
            job.stdin.flush()
            assert job.stdout.readline() == "True\n"
            assert own_megabytes() < MEGABYTES / 4, target
        job.stdin.close()
        assert job.wait(timeout=20) == 0
