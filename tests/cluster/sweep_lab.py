"""A lab in which a user runs files of commands."""

import json
import subprocess
from collections.abc import Callable
from typing import Any

from lab import Lab, wait_until
from spreading import Cluster

USER = 1000
# It prints a step for each tenth of a second of CPU time.
SIM = r"""#!/usr/bin/perl
$| = 1;
for $step (1 .. $ARGV[0]) {
    until ((times)[0] >= $step / 10) { $x++ for 1 .. 500_000 }
    print "step $step\n";
}
"""


class SweepLab:
    def __init__(self, make_lab: Callable[..., Lab], nodes: int, **options: Any) -> None:
        self.lab = make_lab(nodes, trees=False, loadd=True, **options)
        self.cluster = Cluster(self.lab)
        self.clear()

    def clear(self) -> None:
        self.lab.exec("n1", ["sh", "-c", f"moskillall -KILL; rm -rf /tmp/w; install -d -o {USER} /tmp/w"])
        self.lab.write("n1", "/tmp/w/sim", SIM, mode="755")
        wait_until(lambda: not self.shown("mosps"), what="no job is left")

    def sh(self, script: str, node: str = "n1", user: int = USER, **options: Any) -> subprocess.CompletedProcess[str]:
        return self.lab.exec(node, ["sh", "-c", f"cd /tmp/w 2>/dev/null; {script}"], user=user, **options)

    def shown(self, command: str, node: str = "n1") -> Any:
        return json.loads(self.sh(f"{command} --json", node).stdout)

    def start(self, lines: list[str], options: str) -> subprocess.Popen[str]:
        """The job log is the file log."""
        self.lab.write("n1", "/tmp/w/lines", "".join(f"{line}\n" for line in lines))
        return self.lab.popen("n1", ["sh", "-c", f"cd /tmp/w; exec mosrun --joblog log {options} lines"], user=USER)

    def run(self, lines: list[str], options: str) -> tuple[str, str]:
        return self.start(lines, options).communicate(timeout=120)

    def state(self, **expected: int) -> dict[str, Any]:
        """Of the only sweep, once it has those counts."""
        def matching() -> list[dict[str, Any]]:
            return [one for one in self.shown("mosps --sweeps") if expected.items() <= one.items()]
        try:
            return wait_until(matching, 60, f"a sweep has {expected}", 0.2)[0]
        except TimeoutError as late:
            raise AssertionError(f"{late}\n{self.sh('mosps --queue; mosps').stdout}") from late

    def logged(self) -> dict[int, tuple[str, int, int]]:
        """The host, exit value and signal of each line, which has to be there once."""
        rows = [row.split("\t") for row in self.lab.read("n1", "/tmp/w/log").splitlines()[1:]]
        assert len({row[0] for row in rows}) == len(rows)
        return {int(row[0]): (row[1], int(row[6]), int(row[7])) for row in rows}

    def files(self, pattern: str) -> list[str]:
        """Those that are not empty."""
        return sorted(self.sh(f"find . -path './{pattern}' -type f -size +0 -printf '%P\\n'").stdout.splitlines())
