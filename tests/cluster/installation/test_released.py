"""What a release has stored opens whole, and its nodes exchange no work with ours.

`tests/run --only releases` builds the releases into build/releases, and runs these tests with each in
DROVER_RELEASED_BIN.
"""

import json
import os
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from kept_commands import COUNTED, Desk
from lab import BIN, Lab, wait_until
from numbered_job import NumberedJob

OLD = Path(os.environ.get("DROVER_RELEASED_BIN", "/")).resolve()
MakeLab = Callable[..., Lab]

pytestmark = pytest.mark.released


@pytest.fixture(autouse=True)
def released_programs() -> None:
    assert (OLD / "migrated").exists(), "DROVER_RELEASED_BIN names no release: use tests/run --only releases"


def needs(program: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(not (OLD / program).exists(), reason=f"the release has no {program}")


def upgrade(lab: Lab, node: str) -> None:
    """Of a node that has no guest, and no job away."""
    lab.exec(node, ["mount", "--bind", Path(BIN).resolve(), "/usr/lib/drover"])
    lab.stop_daemon(node, "TERM")
    lab.start_daemon(node)
    wait_until(lambda: lab.exec(node, ["mosps"], check=False).returncode == 0, what="mosps answers")


def tour(job: NumberedJob) -> None:
    for target in "n2", "n3", "home":
        job.migrate(target)
        job.progress(10)


def test_keys_membership_and_configuration_serve_on(lab: MakeLab) -> None:
    three = lab(3, trees=False, bin=OLD, conf=["newest-protocol = 2"] * (OLD / "loadd").exists())
    for node in three.nodes:
        upgrade(three, node)
    job = NumberedJob(three)
    tour(job)
    job.finish()


@needs("mosstat")
def test_history_and_policy_are_kept(lab: MakeLab) -> None:
    three = lab(3, trees=False, bin=OLD)
    job = NumberedJob(three)
    tour(job)
    job.finish()
    three.exec("n1", ["mosctl", "block"])
    upgrade(three, "n1")
    moves = json.loads(three.out("n1", ["mosstat", "--json", "--moves", 10]))
    assert sorted(move["to"] for move in moves) == ["n1", "n2", "n3"]
    assert json.loads(three.exec("n1", ["mosctl", "status", "--json"], check=False).stdout)["block"]


@needs("checkpointer")
def test_a_checkpoint_is_restarted_and_followed_by_ours(lab: MakeLab) -> None:
    desk = Desk(lab(1, trees=False, bin=OLD))
    desk.checkpointed_count()
    upgrade(desk.lab, "n1")
    again = desk.start("exec mosrun -R ckpt")
    desk.checkpoint("--stop")
    again.wait(timeout=20)
    desk.run("touch go; mosrun -R ckpt")
    assert desk.read("out") == COUNTED


@needs("process-holder")
def test_nodes_of_different_protocols_say_so_and_exchange_no_work(lab: MakeLab) -> None:
    two = lab(2, trees=False, loadd=True, bin_of={"n2": OLD})
    told = re.compile(r"speaks version 8 of the protocol, not \d+: upgrade Drover there")
    words = wait_until(lambda: told.search(two.out("n1", ["mosctl", "status"])), 30, "n1 has heard of n2", 0.2)[0]
    wait_until(lambda: "speaks only version" in two.out("n2", ["mosctl", "status"]), 30, "n2 has heard of n1")
    wait_until(lambda: f"n2 {words}" in two.read("n1", "/var/log/drover/loadd.log"), what="it is logged")
    assert words in two.exec("n1", ["mosctl", "check"], check=False).stdout
    for home, other in ("n1", "n2"), ("n2", "n1"):
        job = NumberedJob(two, node=home)
        refused = job.migrate(other, check=False)
        assert refused.returncode == 1 and "of the protocol" in refused.stderr
        job.progress()
        job.finish()
