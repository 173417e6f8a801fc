"""The tables of tests/bench/figures show every round that was begun."""

import sys
from pathlib import Path

import pytest

from lab import ROOT

sys.path.append(str(ROOT / "tests/bench"))
from rounds import Rounds  # noqa: E402
from rows import POOLS_TABLE, README_TABLE, TABLES, Table  # noqa: E402
from table import markdown, with_table  # noqa: E402

pytestmark = pytest.mark.gate


def add_round(rounds: Rounds, row: str, gain: float) -> None:
    rounds.add(row, "a machine", lambda _: {"cold": {"seconds": 10}, "alone": {"seconds": 10 * gain}})


def table_named(name: str) -> Table:
    return next(table for table in TABLES if table.name == name)


def cells(table: str, rounds: Rounds, label: str) -> list[str]:
    line, = (line for line in markdown(table_named(table), rounds, "abc").splitlines() if label in line)
    return [cell.strip() for cell in line.split("|")[2:-1]]


def test_slow_failed_and_interrupted_rounds_are_counted(tmp_path: Path) -> None:
    def interrupt(_number: int) -> dict[str, float]:
        raise KeyboardInterrupt

    for gain in 0.8, 3, 0.9:
        add_round(Rounds(tmp_path), "build-gawk", gain)
    rounds = Rounds(tmp_path)
    assert "error" in rounds.add("build-gawk", "a machine", lambda number: {"seconds": number / 0})
    with pytest.raises(KeyboardInterrupt):
        rounds.add("build-gawk", "a machine", interrupt)
    row = cells("builds", rounds, "`gawk`")
    assert (row[0], row[-1]) == ("0.90 (0.80 to 3.00)", "5, 2 failed")


def test_a_mean_is_shown_only_with_all_its_rows(tmp_path: Path) -> None:
    rounds = Rounds(tmp_path)
    last, *others = table_named("usual").rows
    for row in others:
        add_round(rounds, row.name, 1)
    assert cells("usual", rounds, "geometric mean")[0] == ""
    add_round(rounds, last.name, 2 ** (len(others) + 1))
    assert cells("usual", rounds, "geometric mean")[0] == "2.00"


def test_a_table_replaces_its_own_place_once_its_rows_have_enough_rounds(tmp_path: Path) -> None:
    for table in *TABLES, README_TABLE, POOLS_TABLE:
        page = (ROOT / ("docs/measurements.md" if table in TABLES else "README.md")).read_text()
        rounds = Rounds(tmp_path / table.name)
        for row in table.rows * (1 if table in TABLES else 3):
            assert with_table(page, table, rounds, "abc") == page
            add_round(rounds, row.name, 2)
        before, after = with_table(page, table, rounds, "abc").split(markdown(table, rounds, "abc"))
        assert page.startswith(before) and page.endswith(after)
        assert (before + after).count("<!--") == page.count("<!--")
