"""The rows of the table in docs/measurements.md: how each is measured, what is shown of it, and its targets."""

import statistics
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import gains
import pauses
import pools
import survival
from office import Figures


@dataclass(frozen=True)
class Row:
    name: str
    label: str
    cases: list[str]
    measure: Callable[[Path, int], Figures]  # takes the sources, and the number of the round


@dataclass(frozen=True)
class Column:
    title: str
    value: Callable[[Figures], float]  # of a round; KeyError if the row has none
    digits: int = 2
    is_count: bool = False  # its rounds are added up


@dataclass(frozen=True)
class Summary:
    """Of the rows' medians. It has a target for each column, or None where it is left out."""
    label: str
    of: Callable[[list[float]], float]
    targets: list[float | None]
    is_upper: bool = False  # the targets are not to be exceeded


@dataclass(frozen=True)
class Section:
    title: str
    columns: list[Column]
    rows: list[Row]
    summaries: list[Summary] = field(default_factory=list)


def ratio(one: str, other: str, key: str = "seconds") -> Callable[[Figures], float]:
    return lambda runs: float(runs[one][key] / runs[other][key])


def of_cases(prefix: str, names: list[str], measure: Callable[[str, Path, int], Figures]) -> list[Row]:
    return [Row(f"{prefix}-{name}", f"`{name}`", [name], partial(measure, name)) for name in names]


# That spread the long-lived workers of a case over four nodes.
FEWEST_MOVES = {"futures": 6, "tiles": 6, "grid-search": 6, "typescript": 6, "javac": 3, "bootstrap": 6, "povray": 3}


def moves_to_fewest(runs: Figures) -> float:
    return float((runs["fast"]["moves"] + runs["fast"]["failed_moves"]) / FEWEST_MOVES[runs["fast"]["case"]])


SECTIONS = [
    Section("Long jobs: speed to one node with all the CPUs",
            [Column("1 Gbit/s", ratio("large", "fast")), Column("office", ratio("large", "office")),
             Column("moves to the fewest", moves_to_fewest, 1)],
            of_cases("long", list(gains.LONG), gains.long_job),
            [Summary("mean", statistics.mean, [0.85, 0.75, None]), Summary("worst", min, [0.7, None, None]),
             Summary("most", max, [None, None, 1.5], is_upper=True)]),
    Section("Pools at 1 Gbit/s: speed to moves that cost nothing",
            [Column("cold", ratio("free", "cold")), Column("warm", ratio("free", "warm"))],
            of_cases("pool", list(pools.POOLS), pools.pool_job)),
    Section("Builds in the office: time to distcc's best",
            [Column("cold", ratio("cold", "distcc")), Column("after a pause", ratio("pause", "distcc")),
             Column("MB out of home, cold", lambda runs: float(runs["cold"]["mb_out"]), 1)],
            of_cases("build", gains.BUILDS, gains.build), [Summary("worst", max, [0.9, 0.8, 15], is_upper=True)]),
    Section("Jobs of a minute: gain at 1 Gbit/s",
            [Column("cold", ratio("alone", "cold")), Column("warm", ratio("alone", "warm")),
             Column("GNU parallel", ratio("alone", "parallel")),
             Column("time to that unprotected", ratio("warm", "unprotected"))],
            of_cases("usual", gains.USUAL, gains.usual_job),
            [Summary("geometric mean", statistics.geometric_mean, [2.5, 3, None, None]),
             Summary("geometric mean", statistics.geometric_mean, [None, None, None, 1.05], is_upper=True)]),
    Section("Jobs that are dear to move: gain, cold",
            [Column("1 Gbit/s", ratio("alone", "fast")), Column("office", ratio("alone", "office")),
             Column("far", ratio("alone", "far"))],
            of_cases("short", list(gains.SHORT), gains.short_job), [Summary("worst", min, [0.9, 0.9, 0.9])]),
    Section("A build on more nodes", [Column("gain, warm", ratio("alone", "warm"), 1)],
            [Row("scale", "`ninja` on 8", ["ninja"], partial(gains.scaled_build, 8))]),
    Section("Pause of a move, in ms",
            [Column("pause", lambda one: float(one["pause_ms"]), 0),
             Column("whole move", lambda one: float(one["move_ms"]), 0),
             Column("CRIU by hand", lambda one: float(one["criu_ms"]), 0)],
            [Row(f"pause-{name}", f"{size} MB, changing {rate} MB/s", [], partial(pauses.pause_of_move, name))
             for name, (size, rate) in pauses.MEMORIES.items()]),
    Section("Nodes that are switched off",
            [Column("kills", lambda one: float(one["kills"]), 0, is_count=True),
             Column("survived", lambda one: float(one["survived"]), 0, is_count=True),
             Column("wrong results", lambda one: float(one["wrong"]), 0, is_count=True)],
            of_cases("loss", survival.WORKLOADS, survival.survival)),
]
ROWS = {row.name: row for section in SECTIONS for row in section.rows}
