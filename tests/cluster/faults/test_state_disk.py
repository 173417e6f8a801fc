"""A node whose state directory takes nothing more can still be drained, and says what it cannot save."""

import json

import pytest

from lab import wait_until
from numbered_job import NumberedJob

STATE = "/var/lib/drover"
SMALL_DISK = f"cp -a {STATE} /root/state && mount -t tmpfs -o size=2m,mode=700 small {STATE} && " \
             f"cp -a /root/state/. {STATE}/"
FILL = f"dd if=/dev/zero of={STATE}/fill bs=4k 2>/dev/null; true"
UNSAVED = f"the policy is in effect, but will not survive a restart until it can be saved: {STATE}/policy: "


@pytest.fixture
def two(lab):
    """n2 has its state on a small disk of its own."""
    made = lab(2)
    made.stop_daemon("n2", "TERM")
    made.exec("n2", ["sh", "-c", SMALL_DISK])
    made.start_daemon("n2")
    return made


def status(lab):
    # Without loadd it fails, after it has printed what migrated says.
    return json.loads(lab.out("n2", ["mosctl", "--json", "status"], check=False))


def faults(lab):
    lines = lab.out("n2", ["mosctl", "check"], check=False).splitlines()
    return [line for line in lines if "loadd is not running" not in line]


@pytest.mark.gate
def test_a_node_with_a_full_disk_is_drained_and_saves_that_later(two):
    job = NumberedJob(two)
    job.migrate("n2")
    two.exec("n2", ["sh", "-c", FILL])
    assert faults(two)[0] == f"n2: the file system of {STATE} (state-dir) is full: free some space"
    warning = UNSAVED + "No space left on device"
    for command, key, value in (("block", "block", True), ("noblock", "block", False), ("spare", "spare", True),
                                ("nospare", "spare", False), ("stay", "stay", True), ("nostay", "stay", False),
                                ("speed 2", "guests", 1), ("expel", "guests", 0), ("bring", "stay", True)):
        assert two.exec("n2", ["mosctl", *command.split()]).stderr == f"mosctl: warning: {warning}\n"
        assert status(two)[key] == value, command
    # What the node has lent to the guest goes into its history.
    wait_until(lambda: len(status(two)["warnings"]) == 2, what="the history is not saved either")
    policy, history = status(two)["warnings"]
    assert policy == warning and history.endswith("history.db: database or disk is full")
    assert f"n2: {warning}" in faults(two)
    job.finish()

    two.exec("n2", ["rm", f"{STATE}/fill"])
    wait_until(lambda: not status(two)["warnings"], what="the policy is saved")
    assert [fault.split(",")[0] for fault in faults(two)] == [f"n2: {STATE}/spool (spool-dir) is unusable"]  # too small
    two.stop_daemon("n2")
    two.start_daemon("n2")
    assert status(two)["stay"] and status(two)["draining"]


def test_a_node_with_a_read_only_disk_starts_and_is_drained(two):
    two.stop_daemon("n2", "TERM")
    two.exec("n2", ["mount", "-o", "remount,ro", STATE])
    two.start_daemon("n2")
    assert two.exec("n2", ["mosctl", "expel"]).stderr == f"mosctl: warning: {UNSAVED}Read-only file system\n"
    assert status(two)["draining"]
    assert faults(two)[0] == f"n2: cannot write to {STATE} (state-dir): Read-only file system"


def test_a_full_disk_does_not_keep_a_revoked_node_trusted(two):
    members, log = "/etc/drover/members", "/var/log/drover/migrated.log"
    two.exec("n2", ["sh", "-c", FILL])
    old = two.read("n1", members)
    two.exec("n1", ["mosctl", "revoke", "n1"])
    two.write("n2", members, two.read("n1", members))
    wait_until(lambda: "n1 is no longer trusted" in two.read("n2", log), what="n2 goes by the new list")
    assert "the membership list is in effect, but not saved yet" in status(two)["warnings"][0]
    two.write("n2", members, old)
    wait_until(lambda: "is not newer than the current one" in two.read("n2", log), what="the old list is refused")
    two.exec("n2", ["rm", f"{STATE}/fill"])
    wait_until(lambda: not status(two)["warnings"], what="the serial is saved")


def test_a_list_from_another_node_is_in_force_before_it_can_be_stored(lab):
    three = lab(3, loadd=True)
    members, log = "/etc/drover/members", "/var/log/drover/migrated.log"
    three.exec("n2", ["sh", "-ec", "mount --bind /etc/drover /etc/drover; mount -o remount,bind,ro /etc/drover"])
    three.exec("n1", ["mosctl", "revoke", "n3"])
    wait_until(lambda: "n3 is no longer trusted" in three.read("n2", log), timeout=30,
               what="n2 goes by the new list")
    assert status(three)["warnings"] == [
        f"the membership list is in effect, but not saved yet: {members}: Read-only file system"]
    three.exec("n2", ["mount", "-o", "remount,bind,rw", "/etc/drover"])
    wait_until(lambda: not status(three)["warnings"], what="the list is saved")
    assert three.read("n2", members) == three.read("n1", members)
