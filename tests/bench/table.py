"""Writes the rounds as Markdown tables, and puts those into a page."""

import contextlib
import re
import statistics

from office import Figures
from rounds import Rounds
from rows import Column, Table


def markdown(table: Table, rounds: Rounds, build: str) -> str:
    by_row = [rounds.of(row.name) for row in table.rows]
    titles = [table.subject, *(column.title for column in table.columns), "rounds"]
    lines = [titles, ["---"] * len(titles)]
    lines += [[row.label, *(cell(column, values_of(column, own)) for column in table.columns), count(own)]
              for row, own in zip(table.rows, by_row)]
    if table.has_mean:
        lines.append(["geometric mean", *(mean_cell(column, by_row) for column in table.columns), ""])
    machines = " and ".join(sorted({one["machine"] for own in by_row for one in own}))
    return "".join(f"| {' | '.join(line)} |\n" for line in lines) + f"\nMeasured at commit {build} on {machines}."


def with_table(page: str, table: Table, rounds: Rounds, build: str) -> str:
    """The page with that table between its marks. It is unchanged while a row has too few rounds."""
    if any(len(rounds.of(row.name)) < table.least_rounds for row in table.rows):
        return page
    place = re.compile(rf"(?<=<!-- figures: {table.name} -->\n\n).*?(?=\n\n<!-- end -->)", re.DOTALL)
    return place.sub(lambda _: markdown(table, rounds, build), page)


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


def mean_cell(column: Column, by_row: list[list[Figures]]) -> str:
    """The mean of the rows' medians. It would flatter while a row has no result, so it is left out then."""
    values = [values_of(column, rounds) for rounds in by_row]
    return cell(column, [statistics.geometric_mean(map(statistics.median, values))]) if all(values) else ""
