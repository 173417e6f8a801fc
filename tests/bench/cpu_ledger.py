"""Where the CPU time of a lab goes while a job runs: to the job, to each of Drover's programs, or nowhere."""

import bisect
import contextlib
import os
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from benchlib import Lab
from office import NODE_CPUS, Figures, cpu_seconds

PROGRAMS = {"migrated", "loadd", "deputy", "guest", "contentd", "process-holder", "taskd", "task-agent", "task-host"}
PERIOD = 0.2


def process_seconds(pid: int) -> float:
    """By the clock that clock_getcpuclockid(3) gives (MAKE_PROCESS_CPUCLOCK in the kernel's posix-timers.h)."""
    return time.clock_gettime(~pid << 3 | 2)


def group_of(lab: Lab, node: str) -> Path:
    """The node's control group that has its quota, of version 1 or 2."""
    old = Path("/sys/fs/cgroup/cpu") / f"moslab-{lab.name}" / node
    return old if old.exists() else Path("/sys/fs/cgroup") / f"moslab-{lab.name}" / node


def processes_in(group: Path) -> list[int]:
    pids: list[int] = []
    # Unlike rglob, walk passes over a guest's group that is removed meanwhile.
    for directory, _, _ in os.walk(group):
        with contextlib.suppress(OSError):
            pids += map(int, Path(directory, "cgroup.procs").read_text().split())
    return pids


@dataclass(frozen=True)
class Sample:
    """The CPU seconds that have been used since the lab was started."""
    time: float
    job: dict[str, float]  # by node
    drover: dict[str, float]  # by program


class Ledger:
    """What one of Drover's programs uses after it was last seen counts as the job's."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.cpus = NODE_CPUS * len(lab.nodes)
        self.seen: dict[int, float] = {}
        self.by_program: dict[str, float] = defaultdict(float)
        self.by_node: dict[str, float] = defaultdict(float)
        self.samples: list[Sample] = []
        self.sample()

    def sample(self) -> None:
        for node in self.lab.nodes:
            for pid in processes_in(group_of(self.lab, node)):
                with contextlib.suppress(OSError):
                    # A body is a copy of its supervisor until it gets its name.
                    if (name := Path(f"/proc/{pid}/comm").read_text().strip()) in PROGRAMS:
                        seconds = process_seconds(pid)
                        more, self.seen[pid] = seconds - self.seen.get(pid, 0), seconds
                        self.by_program[name] += more
                        self.by_node[node] += more
        job = {node: cpu_seconds(self.lab, node) - self.by_node[node] for node in self.lab.nodes}
        self.samples.append(Sample(time.monotonic(), job, dict(self.by_program)))

    def figures(self) -> Figures:
        """CPU seconds; the job's share of all CPUs in each tenth of its time; and a finer timeline."""
        first, last = self.samples[0], self.samples[-1]
        job, drover = sum(growth(first.job, last.job).values()), growth(first.drover, last.drover)
        return {"job": job, "drover": drover, "idle": (last.time - first.time) * self.cpus - job - sum(drover.values()),
                "tenths": [sum(part["job"].values()) for part in self.timeline(10)], "timeline": self.timeline(120)}

    def timeline(self, parts: int) -> list[Figures]:
        """For each part of the time: its end in seconds, and the shares of all CPUs that were used in it."""
        times = [sample.time - self.samples[0].time for sample in self.samples]
        ends = sorted({bisect.bisect_left(times, times[-1] * (n / parts)) for n in range(parts + 1)})
        return [{"end": times[end], **self.shares(self.samples[begin], self.samples[end])}
                for begin, end in zip(ends, ends[1:])]

    def shares(self, before: Sample, after: Sample) -> Figures:
        capacity = self.cpus * (after.time - before.time)
        return {"job": {node: seconds / capacity for node, seconds in growth(before.job, after.job).items()},
                "drover": sum(growth(before.drover, after.drover).values()) / capacity}


def growth(before: dict[str, float], after: dict[str, float]) -> dict[str, float]:
    return {name: seconds - before.get(name, 0) for name, seconds in after.items()}


@contextlib.contextmanager
def every(seconds: float, step: Callable[[], None]) -> Iterator[None]:
    """Takes that step in a thread, again and again."""
    has_ended = threading.Event()

    def repeat() -> None:
        while not has_ended.wait(seconds):
            step()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()
