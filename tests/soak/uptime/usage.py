"""Measures what Drover's programs and directories use on the nodes of a lab."""

import contextlib
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from cluster import Cluster

PROGRAMS = ["migrated", "loadd", "contentd", "taskd", "task-agent", "task-host", "deputy", "guest", "process-holder"]
# A file counts for the first of these that its path begins with.
PLACES = {"spool": "/var/lib/drover/spool", "history": "/var/lib/drover/history.db", "state": "/var/lib/drover",
          "cache": "/var/cache/drover", "run": "/run/drover"}

# For each subject, "NODE PROGRAM PID" or "NODE PLACE", the value of each quantity.
Sample = dict[str, dict[str, int]]


def measure(cluster: Cluster) -> Sample:
    sample: Sample = {}
    for node, root in cluster.roots().items():
        files = dict(_named_files(root))
        for pid, program in cluster.lab.processes(node, PROGRAMS):
            with contextlib.suppress(OSError, KeyError):  # The process has ended meanwhile.
                unnamed = dict(_unnamed_files(pid))
                sample[f"{node} {program} {pid}"] = _of_process(pid, unnamed.values())
                files.update(unnamed)
        for place in PLACES:
            sample[f"{node} {place}"] = {"disk_kb": 0}
        for path, size_kb in files.values():
            if place := next((place for place, prefix in PLACES.items() if path.startswith(prefix)), ""):
                sample[f"{node} {place}"]["disk_kb"] += size_kb
    return sample


def _of_process(pid: int, unnamed: Iterable[tuple[str, int]]) -> dict[str, int]:
    """Private memory is the anonymous memory, resident or swapped. Pages of files belong to the kernel's cache."""
    status = dict(re.findall(r"^(\w+):\s+(\d+)", Path(f"/proc/{pid}/status").read_text(), re.M))
    return {"memory_kb": int(status["RssAnon"]) + int(status["VmSwap"]),
            "memfd_kb": sum(size_kb for path, size_kb in unnamed if path.startswith("/memfd:")),
            "descriptors": len(os.listdir(f"/proc/{pid}/fd")), "threads": int(status["Threads"])}


# A file's device and inode, which keep it from being counted twice; its path on the node and its size in KiB.
File = tuple[tuple[int, int], tuple[str, int]]


def _named_files(root: Path) -> Iterator[File]:
    for place in "state", "cache", "run":
        for directory, _, names in os.walk(f"{root}{PLACES[place]}"):
            for path in (f"{directory}/{name}" for name in names):
                with contextlib.suppress(OSError):  # The file has been removed meanwhile.
                    yield _file(path.removeprefix(str(root)), os.lstat(path))


def _unnamed_files(pid: int) -> Iterator[File]:
    """Images and journals in the spool have no names, so only their descriptors show them."""
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):  # The descriptor has been closed meanwhile.
            path = os.readlink(descriptor)
            if path.endswith(" (deleted)"):
                yield _file(path, descriptor.stat())


def _file(path: str, status: os.stat_result) -> File:
    return (status.st_dev, status.st_ino), (path, status.st_blocks // 2)
