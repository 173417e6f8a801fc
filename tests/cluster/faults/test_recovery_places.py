"""A recovery takes any place that there is, and keeps no node from being drained."""

import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from fault_cases import FaultLab
from fed_job import FedJob, python
from lab import Lab, wait_until
from processes.test_control_groups import Group, body_ticks, cpu_group_of

EVALUATES = python("import zlib\nfor line in sys.stdin: print(eval(line))")
# A replay spends seconds in this, and is alive meanwhile.
LONG_WORK = "sum(range(300_000_000))"
REFUSES = "migrated.target.asked:fail"


@pytest.fixture
def faults(request: pytest.FixtureRequest) -> Iterator[FaultLab]:
    made = FaultLab(lease=60, protected=True)
    request.node.labs = [made.lab]
    yield made
    made.lab.down()


def await_log(faults: FaultLab, text: str) -> None:
    wait_until(lambda: text in faults.log("n1").read_text(), timeout=40, every=0.1, what=text)


@pytest.mark.unsanitized
@pytest.mark.parametrize("data", ["[bytes(range(256)) * (150 << 12)]",
                                  "[bytes([i % 251]) * 4000 for i in range(50000)]"],
                         ids=["one area", "most of the node"])
def test_home_needs_room_for_one_copy(lab: Callable[..., Lab], data: str) -> None:
    two = lab(2, memory=320, conf=["fault = guest.snapshot.begun:fail"])  # a lab's spool is in memory
    job = FedJob(two, EVALUATES)
    checksum = job.ask(f"sum(map(zlib.crc32, data := {data}))")
    job.await_snapshot()
    assert job.listed()["where"] == "n2"
    two.kill("n2")
    job.await_listed(state="home", recoveries=1)
    assert job.finish("sum(map(zlib.crc32, data))\n")[:2] == (0, checksum + "\n")


@pytest.mark.unsanitized
def test_a_body_that_has_freed_its_memory_in_vain_is_recovered_again(lab: Callable[..., Lab]) -> None:
    two = lab(2, memory=300, conf=["fault = guest.snapshot.begun:fail,deputy.home.pages-taken:fail"])
    job = FedJob(two, EVALUATES)
    checksum = job.ask("zlib.crc32(data := bytes(range(256)) * (150 << 12))")
    job.await_snapshot()
    two.kill("n2")
    wait_until(lambda: job.listed()["recoveries"] >= 2, timeout=60, every=0.2)
    assert job.finish("zlib.crc32(data)\n")[:2] == (0, checksum + "\n")


def test_the_lost_node_is_a_place_once_it_is_back(faults: FaultLab) -> None:
    faults.prepare({"n1": REFUSES, "n3": REFUSES})
    job = FedJob(faults.lab, EVALUATES)
    said = job.ask("(began := time.time())")
    faults.lab.kill("n2")
    await_log(faults, "cannot be recovered: ")  # every node has refused, and the deputy waits for its next try
    faults.lab.start("n2")
    job.await_listed(state="away", where="n2", recoveries=1)
    assert job.finish("began\n")[:2] == (0, said + "\n")


def test_bring_waits_for_a_recovery(faults: FaultLab) -> None:
    """This one takes longer than a drain waits for what does not move."""
    faults.prepare({"n1": "guest.replay.begun:delay=5000,guest.image.begun:delay=8000"})
    job = FedJob(faults.lab, EVALUATES)
    faults.stop_daemon("n2")
    faults.kill("n2", "guest")
    job.await_listed(state="recovering")
    faults.lab.exec("n1", ["mosctl", "bring"])
    assert job.listed()["state"] == "home"
    assert job.finish("6 * 7\n")[:2] == (0, "42\n")


def test_a_node_that_is_drained_is_rid_of_a_replay(faults: FaultLab) -> None:
    faults.prepare({"n1": REFUSES, "n2": "guest.snapshot.begun:fail"})
    job = FedJob(faults.lab, EVALUATES)
    said = job.ask(f"(total := {LONG_WORK})")
    faults.kill("n2", "guest")
    await_log(faults, "replaying on n3")
    faults.lab.exec("n3", ["mosctl", "expel"])
    assert job.ask("total") == said
    job.await_listed(where="n2", recoveries=1)
    assert job.finish()[0] == 0


def test_a_replay_at_home_does_not_yield_to_homes_work_as_a_guest_would(faults: FaultLab) -> None:
    faults.prepare({"n1": "guest.replay.begun:delay=3000"})
    job = FedJob(faults.lab, EVALUATES)
    faults.kill("n2", "guest")
    await_log(faults, "fault point guest.replay.begun")
    group, _ = cpu_group_of(faults.processes("n1", ["guest"])[0][0])
    assert group.parent.name == "drover-deputies"
    job.await_listed(state="home", recoveries=1)
    wait_until(lambda: not group.exists(), what="its control group is removed")
    assert job.finish("6 * 7\n")[:2] == (0, "42\n")


def test_a_replay_that_hangs_is_repeated_elsewhere(faults: FaultLab) -> None:
    faults.prepare({"n1": "guest.replay.begun:delay=200000"})
    job = FedJob(faults.lab, EVALUATES)
    said = job.ask("(began := time.time())")
    faults.kill("n2", "guest")
    assert job.ask("began") == said
    job.await_listed(state="away", where="n3", recoveries=1)
    assert job.finish()[0] == 0


def test_a_call_that_waits_at_home_when_the_node_is_lost_is_made_once(faults: FaultLab) -> None:
    """The deputy of a frozen process keeps the frames that arrive. A second mkdir would raise an exception."""
    lab = faults.lab
    job = FedJob(lab, EVALUATES)
    group = Group(lab, "python3")
    (body, _), = lab.processes("n2", ["python3"])
    (deputy, _), = lab.processes("n1", ["deputy"])
    assert job.ask(f"print('computing') or {LONG_WORK} and os.mkdir('/tmp/once')") == "computing"
    began = body_ticks(lab, "python3")
    wait_until(lambda: body_ticks(lab, "python3") > began + 5, what="its write has been answered")
    os.kill(deputy, signal.SIGSTOP)
    wait_until(lambda: Path(f"/proc/{body}/syscall").read_text().startswith("83 "), 50, "it is in mkdir")
    group.freeze()
    faults.kill("n2", "guest")
    os.kill(deputy, signal.SIGCONT)
    await_log(faults, "n2 is lost")
    assert not (faults.root("n1") / "tmp/once").exists()
    group.thaw()
    assert job.finish("os.path.isdir('/tmp/once')\n")[:2] == (0, "None\nTrue\n")
