"""A task that computes until it is told to end, and what the tools say of it."""

import json
import select
import subprocess
from collections.abc import Sequence
from typing import Any

from lab import PATIENCE, Lab, wait_until

USER = 1000
LOG = "/var/log/drover/migrated.log"
# An exec is missed now and then. Such a run must be right too, but proves nothing about tasks.
RUNS_TO_CATCH = 6
ENDLESS = 'trap "echo ended; exit 0" TERM; echo began; while :; do :; done'
BRIEF = "i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done; echo $i"
# Every child of xargs is a task for n2, and nothing is moved.
ON_N2 = ["-l", "-r", "n2", "--tasks=all"]
EACH_LINE = ["xargs", "-P2", "-n1", "-d", "\n", "sh", "-c"]


def shown(lab: Lab, *command: object, node: str = "n1") -> Any:
    return json.loads(lab.out(node, [*command, "--json"]))


def tasks(lab: Lab) -> list[dict[str, Any]]:
    return [job for job in shown(lab, "mosps") if job["state"] == "task" and job["where"] != "n1"]


def await_open(lab: Lab) -> None:
    """Until n1's loadd would send a job to n2."""
    wait_until(lambda: lab.out("n1", ["mosbestnode", "-j", "n2"], check=False) == "n2", 30, "n2 is open", 0.2)


def run_lines(lab: Lab, lines: Sequence[str], options: Sequence[str] = ON_N2) -> tuple[list[str], Any]:
    """Their output in words, and the job's report."""
    done = lab.exec("n1", ["mosrun", *options, *EACH_LINE], input="\n".join(lines), user=USER)
    assert done.stderr == ""
    return done.stdout.split(), shown(lab, "mosstat", "--last")


class EndlessTask:
    """Of an xargs on n1, which takes further lines."""

    def __init__(self, lab: Lab, options: Sequence[str] = ON_N2) -> None:
        self.lab = lab
        await_open(lab)
        assert any(self._is_caught(options) for _ in range(RUNS_TO_CATCH)), "no exec was caught"
        first = tasks(lab)[0]
        self.pid, self.root = first["pid"], first["root_pid"]
        self.await_computing()

    def _is_caught(self, options: Sequence[str]) -> bool:
        """Starts the job, and ends it if its exec is missed."""
        def runs_at_home() -> bool:
            return bool(select.select([self.job.stdout], [], [], 0)[0])

        self.job = self.lab.popen("n1", ["mosrun", *options, *EACH_LINE], user=USER, stdin=subprocess.PIPE)
        logged = len(self.lab.read("n1", LOG))
        self.feed(ENDLESS)
        wait_until(lambda: tasks(self.lab) or runs_at_home(), 30, "it is a task", 0.1)
        if not runs_at_home():
            return True
        assert " task" not in self.lab.read("n1", LOG)[logged:], "it was refused or discarded"
        self.lab.exec("n1", ["pkill", "-n", "-x", "sh"], user=USER)
        assert self.job.communicate(timeout=30) == ("began\nended\n", "")
        return False

    def await_computing(self) -> None:
        def used() -> float:
            return sum(guest["cpu_s"] for guest in shown(self.lab, "mosps", "-g", node="n2"))

        before = used()
        wait_until(lambda: used() > before + 0.2, 30, "it computes on n2", 0.2)

    def feed(self, line: str) -> None:
        print(line, file=self.job.stdin, flush=True)

    def run(self, line: str) -> str:
        self.feed(line)
        return self.job.stdout.readline().strip()

    def listed(self) -> dict[str, Any]:
        return shown(self.lab, "mosps", "-p", self.pid)[0]

    def counts(self) -> dict[str, Any]:
        return shown(self.lab, "mosstat", "--report", self.root)["tasks"]

    def await_discard(self) -> None:
        """Well before it would reach the limit on its CPU time."""
        assert select.select([self.job.stdout], [], [], 15 * PATIENCE)[0], "it is still a task"
        assert self.job.stdout.readline() == "began\n"

    def finish(self, rest: str = "ended\n") -> None:
        self.lab.exec("n1", ["kill", self.pid])
        assert self.job.communicate(timeout=30) == (rest, "")
        assert self.job.returncode == 0
