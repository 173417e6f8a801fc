"""Where the CPU time of a lab goes while a job runs: to the job, to each of Drover's programs, or nowhere."""

import bisect
import contextlib
import os
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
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


class Ledger:
    """What one of Drover's programs uses after it was last seen counts as the job's."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.seen: dict[int, float] = {}
        self.used: dict[str, float] = defaultdict(float)
        self.times: list[float] = []
        self.of_job: list[float] = []
        self.all_at_first = 0.0
        self.sample()
        self.used.clear()
        self.times, self.of_job, self.all_at_first = [time.monotonic()], [0.0], self.all_seconds()

    def all_seconds(self) -> float:
        return float(sum(cpu_seconds(self.lab, node) for node in self.lab.nodes)) - self.all_at_first

    def sample(self) -> None:
        for node in self.lab.nodes:
            for pid in processes_in(group_of(self.lab, node)):
                with contextlib.suppress(OSError):
                    # A body is a copy of its supervisor until it gets its name.
                    if (name := Path(f"/proc/{pid}/comm").read_text().strip()) in PROGRAMS:
                        seconds = process_seconds(pid)
                        more, self.seen[pid] = seconds - self.seen.get(pid, 0), seconds
                        self.used[name] += more
        self.times.append(time.monotonic())
        self.of_job.append(self.all_seconds() - sum(self.used.values()))

    def figures(self) -> Figures:
        """CPU seconds, and the job's share of all CPUs in each tenth of its time."""
        length, cpus = self.times[-1] - self.times[0], NODE_CPUS * len(self.lab.nodes)
        ends = [min(bisect.bisect_left(self.times, self.times[0] + length * n / 10), len(self.times) - 1)
                for n in range(11)]
        return {"job": self.of_job[-1], "drover": dict(self.used),
                "idle": length * cpus - self.of_job[-1] - sum(self.used.values()),
                "tenths": [(self.of_job[end] - self.of_job[begin]) / cpus / (self.times[end] - self.times[begin])
                           for begin, end in zip(ends, ends[1:]) if end > begin]}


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
