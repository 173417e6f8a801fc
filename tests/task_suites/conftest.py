"""Sums up how many tests of each suite were committed, and why the others were not."""

import re
from collections import Counter
from typing import Any

COMMONEST = 10


def pytest_terminal_summary(terminalreporter: Any) -> None:
    runs = [{**dict(report.user_properties), "failed": report.failed}
            for outcome in ("passed", "failed", "skipped") for report in terminalreporter.getreports(outcome)]
    for suite in sorted({run["suite"] for run in runs if "suite" in run}):
        own = [run for run in runs if run.get("suite") == suite]
        committed = [run for run in own if "lines" in run]
        terminalreporter.write_line(
            f"{suite}: {len(own)} tests, {sum(run['failed'] for run in own)} failed, {len(committed)} committed "
            f"({100 * len(committed) // len(own)} %), of which {sum(run['is_skipped'] for run in committed)} skip "
            f"themselves; {sum(run['lines'] for run in committed)} results compared")
        reasons = Counter(re.sub(r"/(?:mnt|tmp)\b.*", "FILE", run["outcome"])
                          for run in own if run.get("outcome", "").startswith("discarded"))
        for reason, count in reasons.most_common(COMMONEST):
            terminalreporter.write_line(f"  {count:4} {reason}")
