"""Sections that are many tests: what runs them, and reads what came of them."""

import os
from pathlib import Path

from results import Result, result_of
from workplace import BUILD, JOBS, LOGS, ROOT, Arguments, run_logged

# For tests that wait for something most of the time.
SIDE_BY_SIDE = ["-n", str(2 * JOBS), "--dist", "loadfile"]
# The sanitizers' shadow memory does not fit with as much address randomization as new kernels do.
MOST_RANDOM_BITS = 28
FIXED_ADDRESSES = ["setarch", os.uname().machine, "-R"]


def _new_file(name: str) -> Path:
    path = LOGS / name
    path.unlink(missing_ok=True)
    return path


def unit_tests(section: str, seconds: float, directory: Path, under: Arguments | None = None) -> Result:
    """The unit tests of a build directory, for so long at most, under a command."""
    log, report = _new_file(f"{section}.log"), _new_file(f"{section}.xml")
    status = run_logged(log, seconds, [
        *(under or []), "ctest", "--test-dir", str(directory / "tests/unit"), "--timeout", "120",
        "--output-on-failure", "--output-junit", str(report), "-j", str(JOBS)])
    return result_of(section, status, report, log)


def python_tests(section: str, seconds: float, options: Arguments, programs: Path = BUILD / "bin",
                 under: Arguments | None = None, **environment: str) -> Result:
    """Tests of pytest, for so long at most; `options` name them. They find Drover's programs in PATH."""
    log, report = _new_file(f"{section}.log"), _new_file(f"{section}.xml")
    status = run_logged(log, seconds, [
        *(under or []), "/usr/bin/python3", "-m", "pytest", "--timeout", "300", "-ra",
        "-p", "no:cacheprovider", "--junitxml", str(report), *options],
        DROVER_BIN=str(programs), PYTHONPATH=str(ROOT / "tests/cluster"),
        PATH=f"{programs}:{os.environ['PATH']}", **environment)
    return result_of(section, status, report, log)
