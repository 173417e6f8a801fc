"""A job so long that its start hardly counts, and a plot of the cluster's use over its time."""

import itertools
from pathlib import Path

from gains import agreeing, in_turns
from office import FAST, NODE_CPUS, NODES, OFFICE, Figures, Office
from plots import COLORS, plot
from pools import run_with_ledger

CASE = "bootstrap"
SIZE = "SIZE=560000"


def measure(sources: Path, number: int) -> Figures:
    """One small node would take most of an hour, so its time is computed from the CPU time on the large one."""
    runs = {}
    for way in in_turns(["cold", "large"], number):
        with Office(sources, OFFICE) if way == "cold" else Office(sources, FAST, 1, NODES * NODE_CPUS) as lab:
            runs[way] = run_with_ledger(lab, CASE, way, [SIZE]) if way == "cold" else lab.run(CASE, SIZE)
    figures = agreeing(runs)
    return {**figures, "alone": {"seconds": figures["large"]["home_cpu_s"] / NODE_CPUS}}


def plot_use(path: Path, rounds: list[Figures]) -> None:
    """Plots the round with the median time, or the slower of the middle two."""
    runs = sorted((one["figures"]["cold"] for one in rounds if "figures" in one), key=lambda run: run["seconds"])
    if not runs:
        return
    timeline = runs[len(runs) // 2]["ledger"]["timeline"]
    lines = []
    for begin, part in zip([0, *(part["end"] for part in timeline)], timeline):
        tops = " ".join(f"{100 * top:.1f}" for top in itertools.accumulate([*part["job"].values(), part["drover"]]))
        lines += [f"{seconds / 60:.3f} {tops}" for seconds in (begin, part["end"])]
    names = ["job at home", *(f"job on {node}" for node in list(timeline[0]["job"])[1:]), "Drover itself"]
    areas = [f"$use using 1:{index + 2} with filledcurves x1 lc rgb '{COLORS[index]}' title '{name}'"
             for index, name in enumerate(names)]
    plot(path, f"CPU use of four nodes during {CASE}",
         "set xlabel 'minutes'\nset ylabel '% of all CPUs'\nset yrange [0:100]\nset autoscale xfix\nset key outside",
         {"use": lines}, ", ".join(reversed(areas)))
