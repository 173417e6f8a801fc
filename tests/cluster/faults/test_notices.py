"""Drover's lines about a job stay out of its data (migrate/notices.h)."""

import subprocess
from collections.abc import Callable

import pytest

from fed_job import USER
from lab import TERMINAL, Lab, wait_until

# Waits in the middle of a line, which goes to the file of its argument or to its output.
PROGRAM = """
import os, sys
out = open(sys.argv[1], "w") if sys.argv[1:] else sys.stdout
print("1,", end="", file=out, flush=True)
os.symlink(str(os.getpid()), "pid")
sys.stdin.read()
print("2", file=out, flush=True)
"""
CAPTURED = """sh -c 'echo "$(exec python3 p 2>&1)" >data'"""
REUSED = "sh -c 'exec python3 p data 2>&-'"


@pytest.fixture(scope="module")
def two(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(2, trees=False)


def lose(lab: Lab, arguments: str, stderr: int | str = subprocess.PIPE) -> tuple[str, str]:
    """The data and the standard error of a job whose supervisor is killed."""
    directory = lab.out("n1", ["mktemp", "-d"], user=USER)
    lab.write("n1", f"{directory}/p", PROGRAM)
    job = lab.popen("n1", ["sh", "-c", f"cd {directory}; exec mosrun -l {arguments}"], user=USER,
                    stdin=subprocess.PIPE, stderr=stderr)
    pid = wait_until(lambda: lab.out("n1", ["readlink", f"{directory}/pid"], check=False))
    lab.exec("n1", ["mosmigrate", pid, "n2"])
    lab.exec("n2", ["sh", "-c", "kill -KILL $(pidof guest)"], check=False)
    error = job.communicate("", timeout=60)[1]
    return lab.read("n1", f"{directory}/data"), error


@pytest.mark.parametrize("command", [pytest.param("python3 p >data 2>&1", marks=pytest.mark.gate), CAPTURED, REUSED])
def test_a_recovery_shows_in_no_file_or_pipe(two: Lab, command: str) -> None:
    assert lose(two, command) == ("1,2\n", "")


def test_the_terminal_hears_of_a_process_whose_errors_are_captured(two: Lab) -> None:
    data, error = lose(two, CAPTURED, TERMINAL)
    assert data == "1,2\n" and "n2 is lost; the process was recovered" in error


def test_a_loss_is_not_written_to_a_reused_descriptor(two: Lab) -> None:
    assert lose(two, f"--protect=off {REUSED}") == ("1,", "")


def test_the_loss_of_a_child_goes_to_the_standard_error_of_the_job(two: Lab) -> None:
    data, error = lose(two, f"--protect=off {CAPTURED}")
    assert data == "1,\n" and "n2, which is lost" in error


def test_only_the_end_of_the_job_is_told_in_its_output(two: Lab) -> None:
    assert "drover" not in lose(two, "--protect=off sh -c 'python3 p; true' >data 2>&1")[0]
    assert "n2, which is lost" in lose(two, "--protect=off python3 p >data 2>&1")[0]
