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

    for system in home, other:
        system.sh("chmod 666 /dev/fuse")  # as udev would

    settings, reports = ["cd"], []
    for command, shown in steps:
        printed = home.anna(" && ".join([*settings, command])).stdout
        print(f"$ {command}\n{printed}")
        for line in shown.splitlines():
            pattern = re.sub(r"\d+(?=. [CM])", r"\\d+", re.escape(line.strip()))
            assert re.search(pattern.replace("CPUs", "CPUs?"), printed)
        if command.startswith(("cd ", "PATH=")):
            settings.append(command)
        if command == "mosctl release":
            settings.append("cd")
        if command == "mosstat --last":
            reports.append(json.loads(home.anna(" && ".join([*settings, f"{command} --json"])).stdout))

    build, pool = reports
    assert "PASSED" in home.anna("project/program").stdout
    assert build["tasks"]["cpu_s"]["n2"] > 0
    assert pool["cpu_s"]["n2"] > 0
    assert (home.inventory(), other.inventory()) == before
