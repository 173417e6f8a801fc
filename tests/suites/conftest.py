"""Sums up what the suites went through."""

from collections import Counter
from typing import Any


def pytest_terminal_summary(terminalreporter: Any) -> None:
    total: Counter[str] = Counter()
    rows = {report.nodeid.split("[")[-1].rstrip("]"): dict(report.user_properties).get("counts", {})
            for outcome in ("passed", "failed") for report in terminalreporter.getreports(outcome)}
    for counts in rows.values():
        total.update(counts)
    for name, counts in [*sorted(rows.items()), ("all", total)]:
        figures = ", ".join(f"{count} {what}" for what, count in sorted(counts.items()))
        terminalreporter.write_line(f"{name}: {figures}")
