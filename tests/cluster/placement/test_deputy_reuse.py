"""A deputy serves the programs of a build in turn, but only one user's, and on one node."""

import json
import re
import subprocess
from collections.abc import Callable

import pytest

from lab import Lab, wait_until

# The shell does not wait for the program but for the end of its pipe, which a deputy must not keep open.
LOOP = 'while read go; do python3 -uc "$0" | cat; echo $?; done'
PROGRAM = """
import os, time
while time.process_time() < 0.4: sum(range(100000))
for _ in range(9): print(os.getpid(), end=" ")
print()
input()
"""


class Build:
    def __init__(self, lab: Lab, user: int, node: str) -> None:
        self.lab = lab
        self.shell = lab.popen("n1", ["mosrun", "-r", node, "sh", "-c", LOOP, PROGRAM], user=user,
                               stdin=subprocess.PIPE)

    def step(self) -> str:
        print(file=self.shell.stdin, flush=True)
        return str(self.shell.stdout.readline())

    def deputy_of_next(self, hop_to: str = "") -> int:
        pid = int(self.step().split()[0])
        wait_until(lambda: any((job["pid"], job["state"]) == (pid, "away")
                               for job in json.loads(self.lab.out("n1", ["mosps", "--json"]))), timeout=30)
        deputy = self.status(self.status(pid, "TracerPid"), "Tgid")
        if hop_to:
            self.lab.exec("n1", ["mosmigrate", pid, hop_to])
        assert self.step() == "0\n"
        return deputy

    def status(self, pid: int, field: str) -> int:
        return int(re.findall(rf"{field}:\s+(\d+)", self.lab.read("n1", f"/proc/{pid}/status"))[0])

    def until_reused(self) -> set[int]:
        seen: set[int] = set()
        while (deputy := self.deputy_of_next()) not in seen:
            seen.add(deputy)
            assert len(seen) < 20
        return seen


@pytest.mark.gate
def test_a_deputy_serves_one_user_on_one_node_again(lab: Callable[..., Lab]) -> None:
    three = lab(3, loadd=True)
    build = Build(three, 1000, "n2")
    used = build.until_reused()
    assert Build(three, 1001, "n2").deputy_of_next() not in used
    assert Build(three, 1000, "n3").deputy_of_next() not in used
    hopped = build.deputy_of_next(hop_to="n3")
    assert hopped not in build.until_reused()
