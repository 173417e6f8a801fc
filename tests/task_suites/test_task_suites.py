"""A test that others wrote says the same as a task as it says at home."""

import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from endless_task import ON_N2, RUNS_TO_CATCH
from lab import Lab
from task_cases import COMMITTED, DISCARDED, USER, Outcome, TaskLab, assert_same
from task_suites import BUILT, NOTHING, SUITES, Suite

SECONDS = 1800
# It ends well whatever the test says, or a run at home would hide a failure. On the given device it does nothing:
# a discarded test proves nothing, and at home each of its commands would become a task. The view has its own device.
WRAPPER = r"""
my ($device, @test) = @ARGV;
exit if (stat ".")[0] == $device;
open STDOUT, ">", "output" and open STDERR, ">&", STDOUT and chdir "test" or die $!;
$ENV{PWD} .= "/test";
system @test;
print "\nwait status $?\n";
"""
NO_DEVICE = 0
AS_TASK = ["mosrun", *ON_N2]
WITH_SIGNALS_SHOWN = ["strace", "-f", "-e", "trace=none"]


class SuiteLab:
    """Tests run in `scratch`, which is /mnt on n1: a real file system, not the lab's overlay."""

    def __init__(self, tasks: TaskLab, scratch: Path) -> None:
        self.tasks, self.scratch = tasks, scratch
        scratch.chmod(0o755)
        tasks.clear()
        tasks.lab.attach("n1", str(BUILT), "/srv")
        tasks.lab.attach("n1", str(scratch), "/mnt")
        self.file_system = tasks.lab.out("n1", ["findmnt", "-no", "FSTYPE", "/mnt"]).upper()

    def run(self, suite: Suite, test: str, launcher: list[str]) -> str:
        """What the test and its launcher have printed. A test that was to be a task says nothing unless committed."""
        top = Path(tempfile.mkdtemp(dir=self.scratch))
        (top / "test").mkdir()
        for directory in (top, top / "test"):
            directory.chmod(0o755)
            os.chown(directory, USER, USER)
        on_node = f"/mnt/{top.name}"
        device = top.stat().st_dev if launcher == AS_TASK else NO_DEVICE
        done = self.tasks.lab.exec("n1", [
            "env", "-i", "--default-signal", "-C", on_node, "PATH=/usr/lib/drover:/usr/bin:/bin", "HOME=/home/user",
            f"FILE_SYSTEM={self.file_system}", *launcher, "sh", "-c", '"$@"; exit $?', "sh",
            "perl", "-e", WRAPPER, device, "sh", "-c", suite.script, "sh", test], user=USER, timeout=SECONDS)
        output = (top / "output").read_text(errors="replace") if (top / "output").exists() else ""
        # Some leave trees too deep for Python.
        subprocess.run(["rm", "-rf", top], check=True)
        return output.replace(on_node, "/mnt/TOP") + done.stderr

    def run_as_task(self, suite: Suite, test: str) -> tuple[Outcome, str]:
        self.tasks.log.forget()
        for _ in range(RUNS_TO_CATCH):
            output = self.run(suite, test, AS_TASK)
            if attempts := self.tasks.log.attempts():
                return attempts[-1], output
        raise AssertionError("it has not become a task")


@pytest.fixture(scope="module", name="lab")
def suite_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SuiteLab]:
    tasks = TaskLab(Lab)
    with tasks.lab:
        yield SuiteLab(tasks, tmp_path_factory.mktemp("scratch"))


@pytest.mark.timeout(3 * SECONDS)
@pytest.mark.parametrize("suite, test", [pytest.param(suite, test, id=f"{suite.name}:{test}")
                                         for suite in SUITES for test in suite.tests()])
def test_a_task_says_the_same(lab: SuiteLab, suite: Suite, test: str, tmp_path: Path,
                              record_property: Callable[[str, object], None]) -> None:
    record_property("suite", suite.name)
    outcome, as_task = lab.run_as_task(suite, test)
    record_property("outcome", outcome.state + outcome.why)
    if outcome.state == DISCARDED:
        # A crash is the one failure that the wrapper cannot carry home.
        if outcome.why.startswith(" (status)"):
            assert "killed by signal" in outcome.why, outcome
            name = signal.Signals(int(outcome.why.split()[-1])).name
            assert f"+++ killed by {name}" in lab.run(suite, test, WITH_SIGNALS_SHOWN), outcome
        return
    assert outcome.state == COMMITTED, outcome
    plain = lab.run(suite, test, [])
    verdict = suite.verdict(plain)
    assert len(verdict) > 1 or suite.assertion == NOTHING, f"it has not run: {plain}"
    record_property("lines", len(verdict))
    record_property("is_skipped", bool(re.search(suite.skipped, plain, re.M)))
    (tmp_path / "task").write_text(as_task)
    (tmp_path / "plain").write_text(plain)
    if suite.verdict(as_task) != verdict and suite.verdict(lab.run(suite, test, [])) != verdict:
        pytest.skip(f"{test}: two plain runs differ")
    print("the outputs are in", tmp_path)
    assert_same(suite.verdict(as_task), verdict, lab.tasks.log)


@pytest.mark.parametrize("suite", SUITES, ids=lambda suite: suite.name)
def test_a_suite_has_tests(suite: Suite) -> None:
    if suite.name == "pjdfstest" and not (BUILT / suite.name).exists():
        pytest.skip("DROVER_PJDFSTEST names no checkout of pjdfstest")
    assert suite.tests()
