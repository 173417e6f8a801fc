"""A process whose ring a thread of the kernel polls, as with libuv 1.45 to 1.48, and so Julia."""

import pytest

from fed_job import FedJob
from lab import Lab, wait_until
from numbered_job import PROGRAMS

ASLEEP = [f"{PROGRAMS}/two_rings", "10"]
AWAKE = [f"{PROGRAMS}/two_rings", "600000"]


def read_by_ring(job: FedJob) -> str:
    return [job.ask(step) for step in "fsw"][-1]


@pytest.mark.gate
@pytest.mark.parametrize("options", [[], ["--keep-memory"]])
def test_it_comes_home_before_the_poller_can_take_an_entry(nodes: Lab, options: list[str]) -> None:
    job = FedJob(nodes, AWAKE, *options)
    for _ in range(2):
        assert job.ask() == "ok" and job.listed()["where"] == "n2"
        assert read_by_ring(job) == "data"
        job.await_listed(where="n1")
        job.migrate("n2")
    assert job.finish() == (0, "", "")


def test_it_stays_while_a_read_is_under_way(nodes: Lab) -> None:
    job = FedJob(nodes, ASLEEP, node="home")
    job.ask("s")
    assert "it uses io_uring" in nodes.exec("n1", ["mosmigrate", job.pid, "n2"], check=False).stderr
    assert job.finish("f\nw\n") == (0, "ok\ndata\n", "")


def test_a_homecoming_that_fails_leaves_the_ring_barred(lab: type[Lab]) -> None:
    two = lab(2, conf=["fault = deputy.home.loaded:fail"])
    job = FedJob(two, ASLEEP)
    assert two.exec("n1", ["mosmigrate", job.pid, "home"], check=False).returncode != 0
    rings = [line.split()[1] for line in two.read("n1", f"/proc/{job.pid}/maps").splitlines() if "io_uring" in line]
    assert sorted(rings) == ["---s", "---s", "rw-s", "rw-s"]


def test_a_stop_that_the_untraced_poller_takes_stops_the_process(nodes: Lab) -> None:
    job = FedJob(nodes, ASLEEP)
    poller, = set(nodes.out("n1", ["ls", f"/proc/{job.pid}/task"]).split()) - {str(job.pid)}
    for node in "n1", "n2", "n2":
        nodes.exec("n1", ["kill", "-STOP", poller])
        wait_until(lambda: job.listed()["state"] == "stopped")
        job.migrate(node)
        nodes.exec("n1", ["kill", "-CONT", job.pid])
        assert job.ask() == "ok"
    assert read_by_ring(job) == "data" and job.finish() == (0, "", "")


def test_it_survives_the_loss_of_its_node(lab: type[Lab]) -> None:
    three = lab(3)
    job = FedJob(three, ASLEEP)
    job.migrate("n3")
    job.await_snapshot()
    three.kill("n3")
    assert read_by_ring(job) == "data" and job.finish()[:2] == (0, "")
