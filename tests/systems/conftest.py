"""What tools/package has built, and systems to install it on."""

import contextlib
import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from lab import ROOT, Lab
from systems import System


@pytest.fixture(scope="session")
def tree() -> Path:
    """The unpacked archive. The packed one and the RPM are beside it."""
    installer, = ROOT.glob("build/packages/drover-*/install")
    return installer.parent


@pytest.fixture(scope="session")
def next_tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The same programs as another version."""
    place = tmp_path_factory.mktemp("next")
    subprocess.run([ROOT / "tools/install/archive/bundle", ROOT / "build", "99.0-1", place], check=True,
                   stdout=subprocess.DEVNULL, env=os.environ | {"OWN_CRIU": ""})
    return next(place.iterdir())


@pytest.fixture(scope="module")
def boot(tmp_path_factory: pytest.TempPathFactory,
         request: pytest.FixtureRequest) -> Iterator[Callable[..., list[System]]]:
    """Makes n1, n2 and so on of the named trees. anna can log in from the first to the others."""
    with contextlib.ExitStack() as labs:
        def make(*trees: str) -> list[System]:
            lab = labs.enter_context(Lab(len(trees), daemons=False, bin=tmp_path_factory.mktemp("nothing"),
                                         cpus=round(1.8 / len(trees), 1), rtt=0.3, rate=1000))
            systems = [System(lab, node, name) for node, name in zip(lab.nodes, trees)]
            for other in systems[1:]:
                systems[0].may_log_in_to(other)
            request.node.systems = systems
            return systems
        yield make


def pytest_exception_interact(node: pytest.Item, report: pytest.TestReport) -> None:
    """A failed test shows what the daemons had to say."""
    for system in getattr(node.parent, "systems", []):
        report.sections.append((f"log of {system.name}", system.sh("journalctl -n 30 -t migrated -t loadd")))
