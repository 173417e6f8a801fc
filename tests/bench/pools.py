"""Runs a job with a ledger of its CPU time: alone, under mosrun, or with moves that cost nothing."""

import contextlib
import os
from functools import partial
from pathlib import Path

from cpu_ledger import PERIOD, Ledger, every, group_of, processes_in
from office import Figures, Office


def wants_cpu(pid: int) -> bool:
    with contextlib.suppress(OSError):
        return any(stat.read_text().rpartition(")")[2].startswith(" R")
                   for stat in Path(f"/proc/{pid}/task").glob("*/stat"))
    return False


def even_out(lab: Office, cpus: dict[str, set[int]]) -> None:
    """A busy process gets the quota and the CPU of the emptiest node, and stays in n1's namespaces."""
    groups = {node: group_of(lab, node) / "user" for node in lab.nodes}
    busy = {node: list(filter(wants_cpu, processes_in(group))) for node, group in groups.items()}
    for _ in range(sum(map(len, busy.values()))):
        emptiest, *_, fullest = sorted(busy, key=lambda node: len(busy[node]))
        if len(busy[fullest]) <= len(busy[emptiest]) + 1:
            return
        busy[emptiest].append(pid := busy[fullest].pop())
        with contextlib.suppress(OSError):
            (groups[emptiest] / "cgroup.procs").write_text(str(pid))
            for thread in Path(f"/proc/{pid}/task").iterdir():
                os.sched_setaffinity(int(thread.name), cpus[emptiest])


def run_with_ledger(lab: Office, name: str, way: str, variables: list[str]) -> tuple[Figures, str]:
    """`way` is free, alone, or any other word for mosrun."""
    lab.make_work_directory()
    cpus = {node: os.sched_getaffinity(status["init"]) for node, status in lab.status().items()}
    with every(PERIOD / 2, partial(even_out, lab, cpus)) if way == "free" else contextlib.nullcontext():
        ledger = Ledger(lab)
        with every(PERIOD, ledger.sample):
            figures, printed = lab.run_here(name, *variables, *([] if way in ("free", "alone") else ["mosrun"]))
    return figures | {"ledger": ledger.figures()}, printed
