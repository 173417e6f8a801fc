"""Judges the samples of a run.

No sample may exceed its bound. What has lived through the second half must also have levelled off: the median
of the last quarter is compared with that of the third, so the jobs that happen to run at a sample do not matter.
"""

from collections import defaultdict
from dataclasses import dataclass
from statistics import median_low
from typing import Any

from bounds import BOUNDS

Record = dict[str, Any]

# A run proves nothing unless these have lived through its second half, and these things have happened.
LASTING = ["n1 migrated", "n1 loadd", "n1 taskd", "n1 task-agent", "n1 deputy",
           "n2 migrated", "n2 loadd", "n2 contentd", "n2 task-host", "n2 guest"]
EVENTS = ["tasks committed", "lost nodes", "correct moved jobs"]


@dataclass(frozen=True)
class Series:
    """One quantity of one process or directory. A sample in which that did not exist has None."""

    subject: str
    quantity: str
    values: list[int | None]

    @property
    def kind(self) -> str:
        return self.subject.split()[1]

    @property
    def most(self) -> int:
        return max(value for value in self.values if value is not None)

    @property
    def lasts(self) -> bool:
        return len(self.values) >= 4 and None not in self.values[len(self.values) // 2:]

    def quarter(self, number: int) -> int:
        """The median of a quarter of the run, counted from 1."""
        part = self.values[len(self.values) * (number - 1) // 4:len(self.values) * number // 4]
        return median_low([value for value in part if value is not None] or [0])


def problems(record: Record) -> list[str]:
    all_series = _series_of(record)
    lasting = {" ".join(series.subject.split()[:2]) for series in all_series if series.lasts}
    return [*(problem for series in all_series for problem in _problems_of(series)),
            *(f"no {subject} has lived through the second half" for subject in LASTING if subject not in lasting),
            *(f"there were no {event}" for event in EVENTS if not record["counts"].get(event))]


def table(record: Record) -> str:
    """The counts, the quarters of what has lasted, and the largest values of each program and directory."""
    all_series = _series_of(record)
    lines = [f"{record['seconds']:8} seconds"]
    lines += [f"{count:8} {what}" for what, count in sorted(record["counts"].items())]
    lines.append("medians of the four quarters:")
    lines += [f"  {series.subject:24} {series.quantity:12}" + "".join(f"{series.quarter(n):9}" for n in (1, 2, 3, 4))
              for series in all_series if series.lasts and series.most > 0]
    lines.append("largest values, and their bounds:")
    for kind, bounds in BOUNDS.items():
        for quantity, bound in bounds.items():
            seen = [series.most for series in all_series if (series.kind, series.quantity) == (kind, quantity)]
            lines.append(f"  {kind:24} {quantity:12}{max(seen, default='not seen'):>9}{bound.most:9}")
    return "\n".join(lines)


def _problems_of(series: Series) -> list[str]:
    bound = BOUNDS[series.kind][series.quantity]
    name = f"{series.subject}: {series.quantity}"
    found = []
    if series.most > bound.most:
        found.append(f"{name} has reached {series.most}, above the bound of {bound.most}")
    if series.lasts and bound.growth is not None and series.quarter(4) - series.quarter(3) > bound.growth:
        found.append(f"{name} has not levelled off, but grown from {series.quarter(3)} to {series.quarter(4)}")
    return found


def _series_of(record: Record) -> list[Series]:
    samples = record["samples"]
    values: dict[tuple[str, str], list[int | None]] = defaultdict(lambda: [None] * len(samples))
    for index, sample in enumerate(samples):
        for subject, quantities in sample["usage"].items():
            for quantity, value in quantities.items():
                values[subject, quantity][index] = value
    return [Series(subject, quantity, series) for (subject, quantity), series in sorted(values.items())]
