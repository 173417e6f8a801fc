"""What the owner of a node can decide about its guests, and learn of them."""

import pwd
import time
from collections.abc import Callable, Iterator

import pytest

from lab import Lab, wait_until
from sweep_lab import USER, SweepLab

AT_SEAT, IN_GROUP, STRANGER = 1001, 1002, 1003
NOBODY = pwd.getpwnam("nobody").pw_uid


@pytest.fixture(scope="module")
def shared(module_lab: Callable[..., Lab]) -> SweepLab:
    made = SweepLab(module_lab, 2, report_cpus=4, conf=["guest-cpus = 1", "pause-group = users"])
    made.lab.exec("n2", ["mkdir", "-p", "/run/systemd/seats"])
    made.lab.write("n2", "/run/systemd/seats/seat0", f"IS_SEAT0=1\nACTIVE=2\nACTIVE_UID={AT_SEAT}\nUIDS={STRANGER}\n")
    return made


@pytest.fixture
def office(shared: SweepLab, request: pytest.FixtureRequest) -> Iterator[SweepLab]:
    request.node.labs = [shared.lab]
    await_count(shared, 5)
    yield shared
    shared.clear()
    shared.lab.exec("n2", ["mosctl", "resume"])


def await_count(office: SweepLab, cpus: int) -> None:
    wait_until(lambda: int(office.sh("mosnproc").stdout) == cpus, 30, f"{cpus} CPUs count", 0.2)


def start_guests(office: SweepLab, count: int = 1) -> list[dict]:
    for _ in range(count):
        office.lab.popen("n1", ["mosrun", "-l", "-r", "n2", "perl", "-e", "1 while 1"], user=NOBODY)
    wait_until(lambda: [one["state"] for one in office.shown("mosps -g", "n2")] == ["running"] * count, 30)
    return office.shown("mosps -g", "n2")


@pytest.mark.gate
def test_the_user_at_the_seat_sees_and_pauses_the_guests(office: SweepLab) -> None:
    guest, = start_guests(office)
    assert (guest["user"], guest["home"], guest["command"]) == ("nobody", "n1", "perl")
    assert "only root, the user at" in office.sh("mosctl pause 2h", "n2", STRANGER, check=False).stderr
    assert "only root can" in office.sh("mosctl block", "n2", AT_SEAT, check=False).stderr
    office.sh("mosctl pause 2h", "n2", AT_SEAT)
    assert office.shown("mosps -g", "n2") == []
    lent, = office.shown("mosstat --lent", "n2")
    assert (lent["guest_user"], lent["guests"]) == ("nobody@n1", 1) and lent["cpu_s"] > 0
    await_count(office, 4)
    assert "paused by its owner" in office.sh("mosctl status").stdout
    assert "n2 is paused by its owner" in office.sh("mosmigrate $(pgrep -x perl) n2", user=NOBODY, check=False).stderr


def test_a_pause_outlasts_migrated_and_ends_by_itself(office: SweepLab) -> None:
    as_member = ["setpriv", f"--reuid={IN_GROUP}", f"--regid={IN_GROUP}", "--groups=users", "mosctl", "pause"]
    office.lab.exec("n2", [*as_member, "1h"])
    office.lab.stop_daemon("n2")
    office.lab.start_daemon("n2")
    assert "(pause)" in office.sh("mosctl status", "n2").stdout
    assert not office.shown("mosctl status", "n2")["block"]  # drain-node would restore a block after a sleep
    await_count(office, 4)
    office.lab.exec("n2", [*as_member, "1"])
    await_count(office, 5)
    start_guests(office)


def test_guests_together_get_no_more_than_guest_cpus(office: SweepLab) -> None:
    def used() -> float:
        return float(office.shown("mosctl status", "n2")["guest_cpu_s"])
    start_guests(office, 2)
    began, before = time.monotonic(), used()
    wait_until(lambda: used() > before + 3, 60, "the guests compute", 0.5)
    assert time.monotonic() - began > 2.7


def test_guests_leave_outside_of_guest_hours(office: SweepLab) -> None:
    usual = office.lab.read("n2", "/etc/drover/drover.conf")
    start_guests(office)
    try:
        other_day = time.strftime("%a", time.gmtime(time.time() + 3 * 86400))
        office.lab.configure("n2", f"{usual}guest-hours = {other_day}\n")
        office.lab.stop_daemon("n2")
        office.lab.start_daemon("n2")
        wait_until(lambda: office.shown("mosps -g", "n2") == [], 30)
        assert "(guest-hours)" in office.sh("mosctl status", "n2").stdout
    finally:
        office.lab.configure("n2", usual)
        office.lab.stop_daemon("n2")
        office.lab.start_daemon("n2")


def test_a_command_that_reads_roots_files_says_that_it_needs_root(office: SweepLab) -> None:
    assert "root" in office.sh("mosctl revoke n2", user=USER, check=False).stderr
