"""The commands of docs/tutorial.md, on the oldest and the newest Debian."""

import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import ROOT
from systems import System

TUTORIAL = (ROOT / "docs/tutorial.md").read_text()
MAKEFILE = """GTEST = /usr/src/googletest/googletest
VPATH = $(GTEST)/src
CXXFLAGS = -I$(GTEST) -I$(GTEST)/include
program: $(filter-out gtest-all.o,$(notdir $(patsubst %.cc,%.o,$(wildcard $(VPATH)/*.cc))))
\t$(CXX) -pthread $^ -o $@
"""


@pytest.mark.timeout(600)
def test_its_commands_spread_a_build_and_a_pool_and_leave_nothing(boot: Callable[..., list[System]],
                                                                  tree: Path) -> None:
    home, other = boot("oldest", "newest")
    before = home.inventory(), other.inventory()
    (package, _), *steps = re.findall(r"^    \$ (.*)\n((?:    [^$].*\n)*)", TUTORIAL, re.M)
    assert package == "sudo tools/package archive"  # tests/run has done that
    home.receive(tree, "/home/anna/build/packages")
    home.anna("mkdir project && cat >project/Makefile", input=MAKEFILE)
    home.anna("cat >project/primes.py", input=re.findall(r"```python\n(.*?)```", TUTORIAL, re.S)[0])

    change_directory, reports = "cd", []
    for command, shown in steps:
        printed = home.anna(f"{change_directory} && {command}").stdout
        print(f"$ {command}\n{printed}")
        assert {line.strip() for line in shown.splitlines()} <= set(printed.splitlines())
        if command.startswith("cd "):
            change_directory = command
        if command == "mosstat --last":
            reports.append(json.loads(home.anna(f"{command} --json").stdout))

    build, pool = reports
    assert "PASSED" in home.anna("project/program").stdout
    assert build["tasks"]["cpu_s"]["n2"] > 0
    assert pool["cpu_s"]["n2"] > 0
    assert (home.inventory(), other.inventory()) == before
