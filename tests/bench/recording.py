"""Records what the processes of a command do, by reading /proc, as a trace for `loadd --replay`."""

import bisect
import collections
import contextlib
import os
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

SECONDS_BETWEEN_LOOKS = 0.02
TICKS = os.sysconf("SC_CLK_TCK")
TASK_PARENTS = {"make", "ninja", "cargo", "xargs"}
# A process that uses no CPU time for so long has waited for others.
WAITS_AFTER = 0.3
# A process that has used less counts as part of its parent.
LEAST_SECONDS = 0.03


@dataclass
class Seen:
    parent: int
    born: float
    program: str = ""
    # When it was seen to compute, with its CPU time by then. That of children which were never seen is part of it.
    progress: list[tuple[float, float]] = field(default_factory=list)
    own: float = 0
    of_children: float = 0
    gone: float = 0
    # Its CPU time and its memory, whenever that has grown.
    memory: list[tuple[float, int]] = field(default_factory=lambda: [(0, 0)])
    mapped: int = 0
    library: int = 0
    # Its CPU time, calls and bytes when its libraries last grew by a tenth,
    # and when it was last seen without children.
    loaded: tuple[float, int, int] = (0, 0, 0)
    last: tuple[float, int, int] = (0, 0, 0)
    runnable: list[int] = field(default_factory=list)


def mapped_bytes(directory: Path) -> int:
    paths = {line.split(maxsplit=5)[-1] for line in (directory / "maps").read_text().splitlines()}
    return sum(os.stat(path).st_size for path in paths if path.startswith("/") and os.path.isfile(path))


def look_at(directory: Path, seen: Seen, now: float) -> list[int]:
    """Returns its children."""
    name, _, rest = (directory / "stat").read_text(errors="replace").partition("(")[2].rpartition(") ")
    own, own_system, of_children, of_children_system = (int(ticks) / TICKS for ticks in rest.split()[11:15])
    status = dict(line.split(":\t", 1) for line in (directory / "status").read_text(errors="replace").splitlines())
    counts = dict(line.split(": ") for line in (directory / "io").read_text().splitlines())
    threads = list((directory / "task").iterdir())
    children = [int(pid) for thread in threads for pid in (thread / "children").read_text().split()]
    if own + own_system > seen.own:
        seen.progress.append((now, own + own_system))
        seen.runnable.append(sum(") R" in (thread / "stat").read_text(errors="replace") for thread in threads))
    seen.program, seen.own, seen.of_children, seen.gone = name, own + own_system, of_children + of_children_system, now
    if not seen.of_children:
        seen.last = (seen.own, int(counts["syscr"]) + int(counts["syscw"]), int(counts["rchar"]) + int(counts["wchar"]))
    if (memory := int(status["RssAnon"].split()[0]) << 10) > seen.memory[-1][1]:
        seen.memory.append((seen.own, memory))
    if (library := int(status["VmLib"].split()[0]) << 10) > max(seen.library * 1.1, 1):
        seen.library, seen.mapped, seen.loaded = library, mapped_bytes(directory), seen.last
    return children


def watch(command: subprocess.Popen[bytes]) -> dict[int, Seen]:
    everything = {command.pid: Seen(0, time.monotonic())}
    while command.poll() is None:
        now, pending = time.monotonic(), [command.pid]
        for pid in pending:
            with contextlib.suppress(OSError, KeyError, ValueError):  # it has ended
                for child in look_at(Path(f"/proc/{pid}"), everything[pid], now):
                    everything.setdefault(child, Seen(pid, now))
                    pending.append(child)
        time.sleep(SECONDS_BETWEEN_LOOKS)
    return everything


def spans_of(seen: Seen) -> list[tuple[float, float, float]]:
    """The start, end and CPU time of each stretch in which it has computed."""
    spans = [(seen.born, seen.born, 0.0)]
    before = 0.0
    for when, used in seen.progress:
        began, ended, seconds = spans.pop() if when - spans[-1][1] < WAITS_AFTER else (when, when, 0.0)
        spans.append((began, max(when, ended), seconds + used - before))
        before = used
    # Brief ones, as of a parent that hands out work, are added to the one before.
    merged = spans[:1]
    for span in spans[1:]:
        if span[2] < LEAST_SECONDS:
            merged[-1] = (*merged[-1][:2], merged[-1][2] + span[2])
        else:
            merged.append(span)
    return merged


def describe(seen: Seen) -> dict[str, Any]:
    seconds, calls, size = (late - early for late, early in zip(seen.last, seen.loaded))
    seconds = max(seconds, LEAST_SECONDS)
    most = seen.memory[-1][1]
    half_grown = next(used for used, memory in seen.memory if memory >= most / 2)
    return {"program": seen.program, "loading_s": round(seen.loaded[0], 2), "memory_mb": round(most / 1e6),
            "growing_s": round(2 * half_grown, 2),
            "threads": max(1, round(sum(seen.runnable) / max(len(seen.runnable), 1))),
            "mapped_mb": round(seen.mapped / 1e6), "library_mb": round(seen.library / 1e6),
            "transfers": round(calls / seconds), "mb": round(size / seconds / 1e6, 2)}


def processes_of(everything: dict[int, Seen], has_pool: bool) -> list[dict[str, Any]]:
    children = collections.defaultdict(list)
    for pid, seen in everything.items():
        children[seen.parent].append(pid)

    def tree(pid: int) -> list[Seen]:
        return [everything[pid], *(below for child in children[pid] for below in tree(child))]

    processes: list[dict[str, Any]] = []

    def add(pid: int, parent: int | None) -> None:
        seen, family = everything[pid], tree(pid)
        used = max(sum(one.own for one in family), seen.own + seen.of_children)
        if parent is not None and used < LEAST_SECONDS:
            return
        process = {**describe(seen), "pieces": spans_of(seen)} | ({} if parent is None else {"parent": parent})
        processes.append(process)
        if (parent is not None and everything[seen.parent].program in TASK_PARENTS and
                not any(one.program in TASK_PARENTS for one in family)):
            busiest = max(family, key=lambda one: one.own)
            process |= describe(busiest) | {"is_command": True, "pieces": [(seen.born, seen.gone, used)]}
            return
        # A pool's helpers use much less than its workers.
        alike = [everything[one].own for one in children[seen.parent] if everything[one].program == seen.program]
        if has_pool and len(alike) >= 4 and seen.own > max(alike) / 3:
            process["is_in_pool"] = True
        number = len(processes) - 1
        for child in children[pid]:
            add(child, number)

    add(children[0][0], None)
    ends = sorted(ended for process in processes for _, ended, _ in process["pieces"])
    for process in processes:
        process["pieces"] = [[bisect.bisect_left(ends, began), round(used, 2)] for began, _, used in process["pieces"]]
    return processes


def record(command: list[str], has_pool: bool) -> list[dict[str, Any]]:
    """`has_pool`: its workers take their work from one queue, which nothing in /proc tells."""
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as running:
        everything = watch(running)
    if running.returncode != 0:
        raise RuntimeError(f"{command[-1]}: status {running.returncode}")
    return processes_of(everything, has_pool)
