"""The table of tests/bench/figures shows every round that was begun."""

import sys
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).resolve().parents[2] / "bench"))
from rounds import Rounds  # noqa: E402
from table import table  # noqa: E402

pytestmark = pytest.mark.gate


def add_build(rounds: Rounds, row: str, seconds: float) -> None:
    run = {"seconds": seconds, "mb_out": 2}
    rounds.add(row, "a machine", lambda _: {"cold": run, "pause": run, "distcc": {"seconds": 10}})


def cells(rounds: Rounds, label: str) -> list[list[str]]:
    lines = [[cell.strip() for cell in line.split("|")[1:-1]] for line in table(rounds, "abc").splitlines()[2:]]
    return [line[1:] for line in lines if line[0] == label]


def test_slow_failed_and_interrupted_rounds_are_counted(tmp_path: Path) -> None:
    def interrupt(_number: int) -> dict[str, float]:
        raise KeyboardInterrupt

    for seconds in 8, 30, 9:
        add_build(Rounds(tmp_path), "build-gawk", seconds)
    rounds = Rounds(tmp_path)
    assert "error" in rounds.add("build-gawk", "a machine", lambda number: {"seconds": number / 0})
    with pytest.raises(KeyboardInterrupt):
        rounds.add("build-gawk", "a machine", interrupt)
    [row] = cells(rounds, "`gawk`")
    assert (row[0], row[-1]) == ("0.90 (0.80 to 3.00)", "5, 2 failed")


def test_a_target_is_judged_only_with_all_its_rows(tmp_path: Path) -> None:
    rounds = Rounds(tmp_path)
    add_build(rounds, "build-gawk", 7)
    assert cells(rounds, "worst") == []
    add_build(rounds, "build-re2", 8.5)
    assert cells(rounds, "worst")[0][:2] == ["0.85 (target 0.9)", "0.85 (target 0.8, missed)"]
