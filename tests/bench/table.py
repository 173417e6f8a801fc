"""Writes the rounds as one Markdown table."""

import contextlib
import statistics

from office import Figures
from rounds import INTERRUPTED, Rounds
from rows import ROWS, SECTIONS, Column, Section, Summary

WIDTH = max(len(section.columns) for section in SECTIONS)


def line(label: str, cells: list[str], last: str = "") -> str:
    return "| " + " | ".join([label, *cells, *[""] * (WIDTH - len(cells)), last]) + " |"


def values_of(column: Column, rounds: list[Figures]) -> list[float]:
    values = []
    for one in rounds:
        with contextlib.suppress(KeyError):
            values.append(column.value(one["figures"]))
    return values


def cell(column: Column, values: list[float]) -> str:
    def number(value: float) -> str:
        return f"{value:,.{column.digits}f}"

    if len(values) < 2 or column.is_count:
        return number(sum(values)) if values else ""
    return f"{number(statistics.median(values))} ({number(min(values))} to {number(max(values))})"


def count(rounds: list[Figures]) -> str:
    failed = sum("error" in one for one in rounds)
    return f"{len(rounds)}, {failed} failed" if failed else str(len(rounds))


def summary_cell(summary: Summary, column: Column, target: float | None, by_row: list[list[Figures]]) -> str:
    medians = [statistics.median(values) for rounds in by_row if (values := values_of(column, rounds))]
    if target is None or not medians:
        return ""
    value = summary.of(medians)
    has_failure = any(one.get("error", INTERRUPTED) != INTERRUPTED for rounds in by_row for one in rounds)
    is_met = not has_failure and (value <= target if summary.is_upper else value >= target)
    return f"{value:.{column.digits}f} (target {target:g}{'' if is_met else ', missed'})"


def lines_of(section: Section, rounds: Rounds) -> list[str]:
    """A summary would flatter while a row has no result, so it is left out then."""
    by_row = [rounds.of(row.name) for row in section.rows]
    lines = [line(f"**{section.title}**", [f"*{column.title}*" for column in section.columns])]
    lines += [line(row.label, [cell(column, values_of(column, own)) for column in section.columns], count(own))
              for row, own in zip(section.rows, by_row)]
    if not all(any("figures" in one for one in own) for own in by_row):
        return lines
    by_label: dict[str, list[str]] = {}
    for summary in section.summaries:
        cells = by_label.setdefault(summary.label, [""] * len(section.columns))
        for index, (column, target) in enumerate(zip(section.columns, summary.targets)):
            cells[index] = cells[index] or summary_cell(summary, column, target, by_row)
    return lines + [line(label, cells) for label, cells in by_label.items()]


def table(rounds: Rounds, build: str) -> str:
    machines = sorted({one["machine"] for row in ROWS for one in rounds.of(row)})
    return "\n".join([f"Measured by `sudo tests/bench/figures` at commit {build}, on {' and '.join(machines)}.", "",
                      line("", [], "rounds"), line("---", ["---"] * WIDTH, "---"),
                      *(one for section in SECTIONS for one in lines_of(section, rounds))])
