"""Shortcuts on a local file system that is no disk's. NFS is tested in a virtual machine."""

import pytest

from fed_job import FedJob, python
from lab import Lab, wait_until

COPY = """input()
import mmap
with open("/mnt/in") as source, open("/mnt/out", "w") as target:
    print(mmap.mmap(source.fileno(), 0, prot=mmap.PROT_READ)[:1])
    target.writelines(source)
"""


@pytest.mark.gate
def test_files_on_ramfs_are_mapped_read_ahead_and_written_in_batches(nodes: Lab) -> None:
    nodes.exec("n1", ["sh", "-c", "mount -t ramfs -o mode=777 none /mnt; seq 500000 >/mnt/in; sleep 0.2"])
    job = FedJob(nodes, python(COPY))
    assert job.finish("\n") == (0, "b'1'\n", "")
    nodes.exec("n1", ["cmp", "/mnt/in", "/mnt/out"])
    ended = wait_until(lambda: job.listed("--ended"))
    assert ended["moves"] == 1
    for call in "read", "write":
        assert ended["calls"][call]["answered_away"] > ended["calls"][call]["served"], call
