"""The suites that tests/task_suites/prepare has built: their tests, how one is run, and what it says."""

import math
import os
import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from lab import BIN

BUILT = BIN.parent / "task-suites"
EVERY = int(os.environ.get("DROVER_TASK_SUITES_EVERY", "1"))
NOTHING = "(?!)"
TAP = r"(?:not )?ok |1\.\.\d"


@dataclass(frozen=True)
class Suite:
    name: str
    find: Callable[[Path], list[str]]
    script: str  # runs the test $1 in an empty directory, with BUILT at /srv
    assertion: str  # matches the lines that give the result of one
    skipped: str  # matches the output of a test that has found nothing to test
    least_share: float  # of its tests that have to be committed
    varying: str = NOTHING  # matches what differs in them from run to run

    def tests(self) -> list[str]:
        return sorted(self.find(BUILT / self.name))[::EVERY] if (BUILT / self.name / "built").exists() else []

    def least_committed(self, count: int) -> int:
        """Of so many tests. A sample may fall short of the share by two standard deviations of a draw
        without replacement, which for the whole suite is nothing."""
        total = max(len(self.find(BUILT / self.name)), count) if count else 1
        variance = count * self.least_share * (1 - self.least_share) * (1 - count / total)
        return max(math.floor(count * self.least_share - 2 * math.sqrt(variance)), min(count, 1))

    def verdict(self, output: str) -> list[str]:
        lines = re.findall(f"^(?:{self.assertion}|wait status \\d+$).*", output, re.M)
        return [re.sub(self.varying, "*", line) for line in lines]


def files(directory: str, pattern: str) -> Callable[[Path], list[str]]:
    return lambda top: [str(path.relative_to(top / directory)) for path in (top / directory).glob(pattern)]


# Evenly spaced samples had 29 of 32, 17 of 30, 28 of 40 and 16 of 20 tests committed. Each least share is the lower end
# of a one-sided 95 % confidence interval for that, rounded down.
SUITES = [
    # The driver prints to a pipe. On a file, make sets O_APPEND and Perl asks for the offset, which discards a task.
    Suite("make", files("tests/scripts", "*/*"),
          """ln -s /srv/make/tests/scripts .; export PERL5LIB=/srv/make/tests
          { perl /srv/make/tests/run_make_tests.pl -debug -srcdir /srv/make -make /usr/bin/make "$1"
            echo "wait status $?"; } 2>&1 | cat""",
          r"Comparing output|.*(?:passed\)|N/A)$", "N/A$", 0.75),
    # Its names are random, and it quotes inode numbers and times.
    Suite("pjdfstest", files("tests", "*/*.t"), 'exec sh "/srv/pjdfstest/tests/$1"', TAP, r"\A1\.\.1\nok 1$", 0.4,
          r"[0-9a-f/]{32,}x?|\d{6,}"),
    # Its tests say only how they have ended.
    Suite("coreutils", lambda top: (top / "test-names").read_text().split(),
          'ln -s /srv/coreutils/src .; mkdir -p "${1%/*}"; exec sh /srv/coreutils/run-test "$1"',
          NOTHING, f"^wait status {77 << 8}$", 0.55),
    Suite("git", files("t", "t[0-9]*.sh"),
          """export TEST_OUTPUT_DIRECTORY=$PWD; cd /srv/git/t
          exec sh "$1" --no-bin-wrappers --no-chain-lint""", TAP, r"^1\.\.0 # SKIP", 0.6),
]
