"""cpython_verdicts.py SEED WANTED LEFT_OUT MODULE...: runs tests of CPython, and prints each verdict at once.

WANTED and LEFT_OUT are regular expressions for their names. SEED says with which class it begins.
"""

import itertools
import os
import re
import sys
import unittest
from collections.abc import Iterator


class Verdicts(unittest.TestResult):
    def startTest(self, test: unittest.TestCase) -> None:
        super().startTest(test)
        self.errors, self.failures, self.skipped = [], [], []

    def stopTest(self, test: unittest.TestCase) -> None:
        super().stopTest(test)
        problems = "".join(text for _, text in self.errors + self.failures)
        verdict = "FAIL" if problems else "SKIP" if self.skipped else "PASS"
        os.write(1, f"{problems}\n--- {verdict}: {test.id()}\n".encode(errors="replace"))


def cases_of(suite: unittest.TestSuite) -> Iterator[unittest.TestCase]:
    for test in suite:
        yield from cases_of(test) if isinstance(test, unittest.TestSuite) else [test]


def main(seed: str, wanted: str, left_out: str, *modules: str) -> None:
    from test import support
    support.use_resources = []  # no network, and nothing that takes minutes
    support.verbose = 0
    loaded = unittest.defaultTestLoader.loadTestsFromNames([f"test.{module}" for module in modules])
    cases = [case for case in cases_of(loaded) if re.search(wanted, case.id()) and not re.search(left_out, case.id())]
    classes = [list(group) for _, group in itertools.groupby(cases, type)]
    first = int(seed) % len(classes)
    unittest.TestSuite(itertools.chain(*classes[first:], *classes[:first])).run(Verdicts())


if __name__ == "__main__":
    main(*sys.argv[1:])
