"""What came of a section's tests."""

import xml.etree.ElementTree as ElementTree
from dataclasses import dataclass, field
from pathlib import Path

# The name of each test, and "passed", "failed" or "skipped".
Outcomes = dict[str, str]


@dataclass
class Result:
    """Names of tests, and the logs that tell of those that failed."""

    passed: list[str] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)
    skipped: list[str] = field(default_factory=list)
    logs: list[Path] = field(default_factory=list)


def result_of(section: str, status: int, report: Path, log: Path) -> Result:
    """Of a run of pytest or ctest, by its exit status and its JUnit file. One that has run no test, or
    has failed without naming one, is a failure too."""
    outcomes = _read_junit(report)
    result = Result(_named(outcomes, "passed"), _named(outcomes, "failed"), _named(outcomes, "skipped"), [log])
    if not result.failed and not result.passed:
        result.failed.append(f"{section}: no test has run")
    if not result.failed and status != 0:
        result.failed.append(f"{section}: exit status {status}")
    return result


def _read_junit(path: Path) -> Outcomes:
    """The outcomes in a JUnit file of pytest or ctest; none if there is no such file, or half of one."""
    try:
        cases = list(ElementTree.parse(path).iter("testcase"))
    except (OSError, ElementTree.ParseError):
        return {}
    return {f'{case.get("classname", "")}::{case.get("name")}': _outcome(case) for case in cases}


def _outcome(case: ElementTree.Element) -> str:
    kinds = {child.tag for child in case}
    if kinds & {"failure", "error"} or case.get("status") == "fail":
        return "failed"
    return "skipped" if "skipped" in kinds or case.get("status") in ("notrun", "disabled") else "passed"


def _named(outcomes: Outcomes, kind: str) -> list[str]:
    return [name for name, outcome in outcomes.items() if outcome == kind]
