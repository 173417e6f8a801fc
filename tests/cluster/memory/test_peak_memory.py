"""A move does not make the unread parts of a mapped file count as the process's memory."""

from collections.abc import Callable

import pytest

from fed_job import USER, FedJob, python
from lab import Lab

MAPS = """
import mmap, resource
for line in sys.stdin:
    if line.strip():
        data = mmap.mmap(os.open("/tmp/data", os.O_RDONLY), 0, getattr(mmap, line.strip()), mmap.PROT_READ)
        data[0]
    print(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss)
"""


@pytest.mark.parametrize("kind, mapped_on", [("MAP_PRIVATE", "home"), ("MAP_SHARED", "home"), ("MAP_PRIVATE", "n2")])
def test_the_peak_does_not_grow_by_a_move(lab: Callable[..., Lab], kind: str, mapped_on: str) -> None:
    two = lab(2)
    two.exec("n1", ["sh", "-c", "yes | head -c 48M >/tmp/data"], user=USER)
    job = FedJob(two, python(MAPS), node=mapped_on)
    before_kib = int(job.ask())
    job.ask(kind)
    job.migrate("n2")
    job.migrate("home")
    assert int(job.ask()) < before_kib + 20_000
