"""What a workload could gain if moves and calls were free, from a run on one node."""

import contextlib
import os
import threading
from collections.abc import Iterator
from pathlib import Path

from benchlib import Lab
from office import USER, cpu_seconds

SECONDS_BETWEEN_SAMPLES = 0.025


def is_runnable(process: os.DirEntry[str]) -> bool:
    with contextlib.suppress(OSError):  # it has ended
        return process.name.isdigit() and process.stat().st_uid == USER and any(
            (thread / "stat").read_bytes().rpartition(b") ")[2].startswith(b"R")
            for thread in Path(process.path, "task").iterdir())
    return False


@contextlib.contextmanager
def ideal_gain(lab: Lab) -> Iterator[dict[str, float]]:
    """Samples n1 from outside; afterwards the dictionary has the `bound`. CPU time that was used while n processes
    could run would take 1/n as long, up to the number of nodes. One that only waits its turn to wake another counts."""
    proc = f"/proc/{lab.status()['n1']['init']}/root/proc"
    result: dict[str, float] = {}
    over = threading.Event()

    def sample() -> None:
        last, alone, spread = cpu_seconds(lab, "n1"), 0.0, 0.0
        while not over.wait(SECONDS_BETWEEN_SAMPLES):
            before, last = last, cpu_seconds(lab, "n1")
            if runnable := sum(map(is_runnable, os.scandir(proc))):
                alone += last - before
                spread += (last - before) / min(runnable, len(lab.nodes))
        result["bound"] = alone / spread if spread else 1

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        yield result
    finally:
        over.set()
        sampler.join()
