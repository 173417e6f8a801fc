"""A node that is a member of the cluster, but not by the keys that it has."""

import re

import pytest

from lab import TERMINAL, wait_until
from numbered_job import NumberedJob

OWNER = 1000
LOST = "has lost the keys listed for it in the membership list"


def log(lab, node):
    return lab.read(node, "/var/log/drover/migrated.log")


@pytest.mark.gate
def test_a_node_without_its_keys_says_so_and_can_join_again(lab):
    made = lab(2, trees=False)
    made.stop_daemon("n2", "TERM")
    made.exec("n2", ["sh", "-c", "rm -r /var/lib/drover/keys; : > /var/log/drover/migrated.log"])
    made.start_daemon("n2")
    said = log(made, "n2")
    assert f"error: n2 {LOST}: restore the old keys to /var/lib/drover/keys" in said
    assert "is up" not in said
    assert f"this node {LOST}: restore the old keys" in made.out("n2", ["mosctl", "status"], check=False)

    # Whoever wants to move a job, there or from elsewhere, gets words and not TLS's.
    there = made.popen("n2", ["mosrun", "-r", "n1", "sleep", "1"], user=OWNER, stderr=TERMINAL)
    assert f"cannot start on n1: this node {LOST} (mosctl status); running at home" in there.stderr.read()
    assert there.wait() == 0
    job = NumberedJob(made, user=OWNER)
    refused = made.exec("n1", ["mosmigrate", job.pid, "n2"], user=OWNER, check=False)
    assert "the peer's key does not match that of n2" in refused.stderr

    made.out("n1", ["mosctl", "revoke", "n2"])
    invitation = made.popen("n1", ["mosctl", "invite"])
    to_type = [invitation.stdout.readline() for _ in range(2)][1].split()
    made.out("n2", to_type)
    assert invitation.wait(timeout=20) == 0
    wait_until(lambda: "the keys of n2 match the membership list again" in log(made, "n2"),
               what="it is known again")
    newest = re.findall(r"membership list \d+:", log(made, "n2"))[-1]
    wait_until(lambda: newest in log(made, "n1"), what="n1 has read the new list, too")
    job.migrate("n2", user=OWNER)
    job.progress(5)
    job.finish()


def test_others_say_who_has_come_without_its_keys(lab):
    made = lab(2, trees=False, loadd=True)
    made.exec("n2", ["sh", "-c", "pkill -x loadd; rm -r /var/lib/drover/keys"])
    made.stop_daemon("n2", "TERM")
    made.start_daemon("n2")
    made.exec("n2", ["sh", "-c", "loadd </dev/null >>/var/log/drover/loadd.log 2>&1 &"])
    words = "refused a connection from 10.77.0.2 (n2's address): its key is not on the membership list"
    wait_until(lambda: words in made.read("n1", "/var/log/drover/loadd.log"), what="n1's loadd says it")
