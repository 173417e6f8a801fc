"""Shell scripts that run plainly and with tasks, and what became of their tasks.

The program under test is called `task`, a name of sh, which tells it from others in migrated's log.
"""

import difflib
import os
import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from endless_task import RUNS_TO_CATCH, await_open
from lab import Lab, wait_until
from spreading import Cluster

USER = 1000
WORK = "/home/user/work"
TOOLS = "/home/tools"
PATH = f"{TOOLS}:/usr/lib/drover:/usr/bin:/bin"
WITH_TASKS = "mosrun --tasks=all"
COMMITTED, DISCARDED, FAILED = "committed", "discarded", "failed"
SOME_COMMITTED, SOME_DISCARDED = "some committed", "some discarded"  # of tasks that meet each other
NO_TASK = "no task"  # its program does not qualify
Expected = str | tuple[str, ...]  # of all its tasks, or of each in their order
FIRST_SEED, _, LAST_SEED = os.environ.get("DROVER_TASK_SEEDS", "1-3").partition("-")
SEEDS = range(int(FIRST_SEED), int(LAST_SEED or FIRST_SEED) + 1)

# Only what `$run` starts is a job. `each COUNT AT_ONCE SCRIPT` gives the script its number as $0.
PRELUDE = """
child() { $run sh -c '"$@"; exit $?' sh "$@"; }
one() { child task -c "$@"; }
in_perl() { one 'exec perl -e "$0"' "$1"; }
each() { seq "$1" | $run xargs -P"$2" -n1 task -c "$3"; }
"""
# `burn SECONDS` uses so much CPU time.
BURN = "#!/usr/bin/perl\nuntil ((times)[0] >= $ARGV[0]) { $x++ for 1 .. 20000 }\n"
TREE = r"""find . -mindepth 1 \( -type d -printf '%p %M %U:%G\n' -o -printf '%p %M %U:%G %n %s %l\n' \) | sort
find . -type f -exec cksum {} + | sort -k3"""
# Computes until the file `go` exists, under a name that a test can wait for.
SPIN = f"spin {TOOLS}/until-go"
# A task that looked at nothing but `go` would be discarded for polling.
UNTIL_GO = "until [ -e go ]; do [ -e other$((n += 1)) ]; i=0; while [ $((i += 1)) -lt 10000 ]; do :; done; done"
LOGGED = re.compile(r"task (\d+) \((.*?)\) on (\S+): (committed|discarded|failed)(.*)")


@dataclass(frozen=True)
class Outcome:
    pid: str
    command: str
    node: str
    state: str
    why: str


class TaskLog:
    """What n1 logs about tasks from now on."""

    def __init__(self, lab: Lab) -> None:
        self._path = Path(f"/proc/{lab.status()['n1']['init']}/root/var/log/drover/migrated.log")
        self.forget()

    def forget(self) -> None:
        self._start = self._path.stat().st_size

    def attempts(self) -> list[Outcome]:
        text = self._path.read_bytes()[self._start:].decode(errors="replace")
        return [Outcome(*fields) for fields in LOGGED.findall(text)]

    def has_collided(self) -> bool:
        """Whether two files have had the same inode number. Those of the next run have other ones."""
        return any("has the inode number of" in one.why for one in self.outcomes())

    def outcomes(self, command: str = "task") -> list[Outcome]:
        """The last of each process: after a conflict it is tried again."""
        return list({one.pid: one for one in self.attempts() if one.command == command}.values())


@dataclass(frozen=True)
class Case:
    script: str
    expected: Expected
    as_root: str  # prepares the directory
    user: int


def case(name: str, expected: Expected, script: str, *, as_root: str = "", user: int = USER,
         installed: bool = False) -> Any:
    return pytest.param(Case(script, expected, as_root, user), id=name, marks=[pytest.mark.installed] * installed)


class TaskLab:
    """A lab with a user's directory on n1."""

    def __init__(self, make_lab: Callable[..., Lab], nodes: int = 2, **options: Any) -> None:
        self.lab = make_lab(nodes, loadd=True, **options)
        self.lab.exec("n1", ["sh", "-ec", f"mkdir {TOOLS}; cp /bin/sh {TOOLS}/task; cp /bin/sh {TOOLS}/spin"])
        self.lab.exec("n1", ["install", "/dev/stdin", f"{TOOLS}/burn"], input=BURN)
        self.lab.exec("n1", ["install", "/dev/stdin", f"{TOOLS}/until-go"], input=UNTIL_GO)
        self.log = TaskLog(self.lab)
        self.wait_for_nodes()

    def wait_for_nodes(self) -> None:
        cluster = Cluster(self.lab)
        await_open(self.lab)
        # If loadd has found no migrated, its jobs stay until it has asked again.
        wait_until(lambda: cluster.known()["n2"]["why_not"] == "", timeout=30, what="jobs may leave", every=0.2)

    def clear(self, as_root: str = "") -> None:
        self.lab.exec("n1", ["sh", "-ec", f"""
            grep -o ' {WORK}/[^ ]*' /proc/mounts | sort -r | xargs -r umount -l
            rm -rf /home/user; install -d -o {USER} -g {USER} /home/user {WORK}; cd {WORK}; {as_root}"""])
        self.log.forget()

    def command(self, script: str, launcher: str) -> list[str]:
        return ["env", "-i", "--default-signal", "-C", WORK, f"PATH={PATH}", "HOME=/home/user", f"run={launcher}",
                "sh", "-c", PRELUDE + script]

    def start(self, script: str, launcher: str = WITH_TASKS, user: int = USER) -> subprocess.Popen[str]:
        return self.lab.popen("n1", self.command(script, launcher), user=user, errors="backslashreplace")

    def out(self, script: str) -> str:
        return self.lab.out("n1", self.command(script, ""), user=USER)

    def result(self, job: subprocess.Popen[str]) -> list[str]:
        """All that the job has printed and left behind."""
        output, errors = job.communicate(timeout=120)
        tree = self.lab.out("n1", self.command(TREE, ""), errors="backslashreplace")
        return [*output.split("\n"), *(f"stderr: {line}" for line in errors.splitlines()),
                f"status {job.returncode}", *tree.splitlines()]

    def wait_for_spin(self) -> str:
        """The node on which SPIN runs. An earlier signal might find a task that has not started yet."""
        node = wait_until(lambda: next((node for node in self.lab.nodes if self.lab.processes(node, ["spin"])), None),
                          timeout=30, what="the program computes", every=0.05)
        wait_until(lambda: node == "n1" or self.lab.processes("n1", ["drover-signals"]),
                   what="it takes signals")
        return node

    def wait_for_no_task(self) -> None:
        wait_until(lambda: not any(self.lab.processes(node, ["task", "spin"]) for node in self.lab.nodes),
                   timeout=30, what="no process of the task is left", every=0.1)

    def run(self, script: str, launcher: str = WITH_TASKS, as_root: str = "", user: int = USER,
            meanwhile: Callable[[], object] = lambda: None) -> list[str]:
        """In an empty directory."""
        self.clear(as_root)
        job = self.start(script, launcher, user)
        meanwhile()
        result = self.result(job)
        assert not any(re.search("not found$|Syntax error|Traceback", line) for line in result), result
        return result

    def compare(self, script: str, expected: Expected, *, as_root: str = "", user: int = USER,
                meanwhile: Callable[[], object] = lambda: None) -> list[str]:
        """The script does the same with tasks as without, and its tasks end as expected. Returns its result."""
        plain = self.run(script, "", as_root, user, meanwhile)
        for _ in range(RUNS_TO_CATCH):
            assert_same(self.run(script, WITH_TASKS, as_root, user, meanwhile), plain, self.log)
            states = tuple(one.state for one in self.log.outcomes())
            is_caught = len(states) >= (len(expected) if isinstance(expected, tuple) else 1)
            if expected == NO_TASK or (is_caught and not self.log.has_collided()):
                break
        if expected in (SOME_COMMITTED, SOME_DISCARDED):
            assert (COMMITTED if expected == SOME_COMMITTED else DISCARDED) in states, self.log.attempts()
        elif expected == NO_TASK:
            assert self.log.attempts() == [], self.log.attempts()
        elif isinstance(expected, tuple):
            assert states == expected, self.log.attempts()
        else:
            assert set(states) == {expected}, self.log.attempts()
        return plain

    def check(self, one: Case) -> None:
        self.compare(one.script, one.expected, as_root=one.as_root, user=one.user)


def assert_same(with_tasks: list[str], plain: list[str], log: TaskLog) -> None:
    assert with_tasks == plain, "\n".join([
        *list(difflib.unified_diff(plain, with_tasks, "plain", "with tasks", n=1, lineterm=""))[:40],
        *map(str, log.attempts()[:8])])
