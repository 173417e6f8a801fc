"""Times of the workloads in cases/: alone, under mosrun, on one large node, and with other tools."""

import math
import re
from pathlib import Path

from benchlib import wait_until
from office import FAR, FAST, NODE_CPUS, NODES, OFFICE, BorrowedOffice, Figures, Office

Runs = dict[str, tuple[Figures, str]]
# By case: the SIZE that it is given.
WORKERS = {"futures": 2940, "regression": 72, "tiles": 6, "grid-search": 450, "typescript": 36, "javac": 600,
           "bootstrap": 39000, "povray": 230}
SHORT = {"tiles": 5, "grid-search": 100, "checksums": None, "mclapply": None, "kbuild": None}
USUAL = ["xargs", "joblib", "futures", "ninja", "cargo", "pytest", "r-future"]
# Of the usual ones: their workers are moved. Tasks need no protection.
PROTECTED = ["joblib", "futures", "pytest"]
BORROWED = ["gawk", "xargs", "futures", "bootstrap"]
BUILDS = ["gawk", "re2"]
DISTCC_MODES = ["plain", "lzo", "pump"]
NETWORKS = {"fast": FAST, "office": OFFICE, "far": FAR}


def in_turns(ways: list[str], number: int) -> list[str]:
    """The host's speed drifts, so every other round has the reverse order."""
    return ways[::-1 if number % 2 else 1]


def agreeing(runs: Runs) -> Figures:
    printed = {way: text for way, (_, text) in runs.items()}
    if len(set(printed.values())) > 1:
        raise RuntimeError(f"the runs printed different results: {printed}")
    if any(set(re.findall(r"status (\d+)", text)) != {"0"} for text in printed.values()):
        raise RuntimeError(f"the workload has failed: {printed}")
    return {way: figures for way, (figures, _) in runs.items()}


def job_with_workers(name: str, sources: Path, number: int) -> Figures:
    runs, size = {}, f"SIZE={WORKERS[name]}"
    for way in in_turns(["fast", "large", "office"], number):
        is_large = way == "large"
        with Office(sources, FAST, 1, NODES * NODE_CPUS) if is_large else Office(sources, NETWORKS[way]) as lab:
            runs[way] = lab.run(name, size, *([] if is_large else ["mosrun"]))
    return agreeing(runs)


def short_job(name: str, sources: Path, number: int) -> Figures:
    runs, size = {}, [f"SIZE={SHORT[name]}"] if SHORT[name] else []
    for way in in_turns(["fast", "alone", "office", "far"], number):
        with Office(sources, NETWORKS.get(way, FAST)) as lab:
            runs[way] = lab.run(name, *size, *([] if way == "alone" else ["mosrun"]))
    return agreeing(runs)


def usual_job(name: str, sources: Path, number: int) -> Figures:
    with Office(sources, FAST) as lab:
        runs = {"alone": lab.run(name), "cold": lab.run(name, "mosrun")}
        for way in in_turns(["warm", *(["unprotected"] if name in PROTECTED else [])], number):
            runs[way] = lab.run(name, "mosrun", *([] if way == "warm" else ["--protect=off"]))
        if name == "xargs":
            runs["parallel"] = lab.run_with_gnu_parallel(name)
    return agreeing(runs)


def borrowed_job(name: str, sources: Path, number: int) -> Figures:
    runs, size = {}, [f"SIZE={WORKERS[name]}"] if name == "bootstrap" else []
    for way in in_turns(["installed", "direct", "ssh"], number):
        with Office(sources, FAST) if way == "installed" else BorrowedOffice(sources, FAST, way == "ssh") as lab:
            for run in ("cold", "warm"):
                runs[f"{way}-{run}"] = lab.run(name, *size, "mosrun")
    return agreeing(runs)


def borrowed_start(sources: Path, _number: int) -> Figures:
    """The seconds of a job that does nothing, on three hosts that have the programs."""
    figures = {}
    for way in ("direct", "ssh"):
        with BorrowedOffice(sources, FAST, way == "ssh", cpus=None) as lab:
            lab.as_user("mosctl", "release")
            figures[way] = lab.as_user("mosrun", "--hosts", ",".join(lab.nodes[1:]), "true")
    return figures


def pause(lab: Office) -> None:
    """Leaves what ten minutes without a job leave."""
    wait_until(lambda: not any(lab.processes(node, ["task-host"]) for node in lab.nodes), 60, "the channels close", 0.5)
    lab.exec("n1", ["pkill", "-KILL", "-x", "task-agent"], check=False)


def build(name: str, sources: Path, number: int) -> Figures:
    with Office(sources, OFFICE) as lab:
        runs = {"cold": lab.run(name, "mosrun")}
        for way in in_turns(["alone", *DISTCC_MODES], number):
            runs[way] = lab.run(name) if way == "alone" else lab.run_with_distcc(name, way)
        pause(lab)
        runs["warm"] = lab.run(name, "mosrun")
    figures = agreeing(runs)
    return {**figures, "distcc": min((figures[mode] for mode in DISTCC_MODES), key=lambda run: run["seconds"])}


def scaled_build(nodes: int, sources: Path, _number: int) -> Figures:
    """One such node would take minutes, so its time is computed from the CPU time of the build without a quota.
    That has as many compilers at work as the nodes will have, since they slow each other down."""
    all_cpus, files = NODES * NODE_CPUS, f"UNITS={4 * nodes}"
    with Office(sources, FAST, 1, None) as lab:
        runs = {"unlimited": lab.run("ninja", files, f"JOBS={math.ceil(all_cpus)}")}
    with Office(sources, FAST, nodes, all_cpus / nodes) as lab:
        lab.run("ninja", f"UNITS={nodes}", f"JOBS={nodes}", "mosrun")  # fills the caches
        runs["warm"] = lab.run("ninja", files, f"JOBS={nodes + 2}", "mosrun")  # ninja's default for so many CPUs
    figures = agreeing(runs)
    return {**figures, "alone": {"seconds": figures["unlimited"]["home_cpu_s"] * nodes / all_cpus}}
