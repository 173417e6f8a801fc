"""The tables of docs/measurements.md and the README: how each row is measured, and what is shown of it."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import gains
import pauses
import peers
import survival
import ten_minutes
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
class Table:
    name: str  # of its place in a page
    subject: str  # the title of its first column
    columns: list[Column]
    rows: list[Row]
    has_mean: bool = False
    least_rounds: int = 1  # that each row needs before the page is rewritten


def ratio(one: str, other: str) -> Callable[[Figures], float]:
    return lambda runs: float(runs[one]["seconds"] / runs[other]["seconds"])


def of_cases(prefix: str, names: list[str], measure: Callable[[str, Path, int], Figures]) -> list[Row]:
    return [Row(f"{prefix}-{name}", f"`{name}`", [name], partial(measure, name)) for name in names]


FIRST_RUN = Column("first run", ratio("alone", "cold"))
REPEATED = Column("repeated", ratio("alone", "warm"))
DISTCC = Column("distcc", ratio("alone", "distcc"))
GNU_PARALLEL = Column("GNU parallel", ratio("alone", "parallel"))
TEN_MINUTES = Row("ten-minutes", f"`{ten_minutes.CASE}`", [ten_minutes.CASE], ten_minutes.measure)

POOL_LABELS = {"fine": "3,600 small items", "coarse": "the same work in 250 items"}
POOLS_TABLE = Table("pools", "a Python process pool",
                    [Column(title, ratio("large", way))
                     for title, way in (("Drover", "cold"), ("Dask", "dask"), ("Ray", "ray"))],
                    [Row(f"pool-{name}", POOL_LABELS[name], ["futures"], partial(peers.pool_beside_peers, name))
                     for name in peers.POOLS], least_rounds=3)

TABLES = [
    Table("ten-minutes", "job",
          [Column("minutes", lambda runs: float(runs["cold"]["seconds"] / 60), 1),
           Column("times as fast as one node", ratio("alone", "cold")),
           Column("share of one large node's speed", ratio("large", "cold"))], [TEN_MINUTES]),
    Table("builds", "build",
          [FIRST_RUN, REPEATED, DISTCC,
           Column("MB out of home, first run", lambda runs: float(runs["cold"]["mb_out"]), 1)],
          of_cases("build", gains.BUILDS, gains.build)),
    Table("scale", "build", [REPEATED],
          [Row("scale", "`ninja` on eight nodes", ["ninja"], partial(gains.scaled_build, 8))]),
    Table("usual", "job",
          [FIRST_RUN, REPEATED, Column("repeated with `--protect=off`", ratio("alone", "unprotected")), GNU_PARALLEL],
          of_cases("usual", gains.USUAL, gains.usual_job), has_mean=True),
    Table("workers", "job", [Column("1 Gbit/s", ratio("large", "fast")), Column("office", ratio("large", "office"))],
          of_cases("workers", list(gains.WORKERS), gains.job_with_workers), has_mean=True),
    Table("short", "job",
          [Column("1 Gbit/s", ratio("alone", "fast")), Column("office", ratio("alone", "office")),
           Column("far", ratio("alone", "far"))],
          of_cases("short", list(gains.SHORT), gains.short_job)),
    Table("borrowed", "job",
          [Column(f"{title}, {way_title}", ratio(f"installed-{run}", f"{way}-{run}"))
           for run, title in (("cold", "first run"), ("warm", "repeated"))
           for way, way_title in (("direct", "direct"), ("ssh", "through ssh"))],
          of_cases("borrowed", gains.BORROWED, gains.borrowed_job)),
    Table("hosts", "job",
          [Column("seconds, direct", lambda one: float(one["direct"])),
           Column("seconds, through ssh", lambda one: float(one["ssh"]))],
          [Row("hosts", "`mosrun --hosts n2,n3,n4 true`", [], gains.borrowed_start)]),
    Table("pauses", "process",
          [Column("pause, ms", lambda one: float(one["pause_ms"]), 0),
           Column("whole move, ms", lambda one: float(one["move_ms"]), 0),
           Column("pause with CRIU, ms", lambda one: float(one["criu_ms"]), 0)],
          [Row(f"pause-{name}", f"{size} MB, changing {rate} MB/s", [], partial(pauses.pause_of_move, name))
           for name, (size, rate) in pauses.MEMORIES.items()]),
    Table("losses", "job",
          [Column("nodes switched off", lambda one: float(one["kills"]), 0, is_count=True),
           Column("survived", lambda one: float(one["survived"]), 0, is_count=True),
           Column("wrong results", lambda one: float(one["wrong"]), 0, is_count=True)],
          of_cases("loss", survival.WORKLOADS, survival.survival)),
]
ROWS = {row.name: row for table in [*TABLES, POOLS_TABLE] for row in table.rows}

HEADLINES = {"build-gawk": "`make -j8` of GNU awk", "build-re2": "`make -j8` of RE2",
             "usual-xargs": "`xargs -P8` of ImageMagick", "usual-futures": "a Python process pool"}
README_TABLE = Table("readme", "job",
                     [replace(column, digits=1) for column in (FIRST_RUN, REPEATED, DISTCC, GNU_PARALLEL)],
                     [replace(ROWS[name], label=label) for name, label in HEADLINES.items()], least_rounds=3)
