"""Nodes that join a cluster by an invitation."""

import json
import re

import pytest

MEMBERS = "/etc/drover/members"


@pytest.fixture
def cluster(lab):
    """n1 has a cluster of its own; n2 and n3 are in none, and have no keys."""
    made = lab(3, daemons=False, trees=False)
    made.out("n1", ["mosctl", "--address", "10.77.0.1", "init"])
    return made


class Invitation:
    """A mosctl invite that waits on n1."""

    def __init__(self, lab, *options):
        self.process = lab.popen("n1", ["mosctl", *options, "invite"])
        self.lines = [self.process.stdout.readline() for _ in range(4)]
        self.host, self.token = re.fullmatch(r" +mosctl join (\S+) (\S+)\n", self.lines[1]).groups()

    def end(self):
        out, err = self.process.communicate(timeout=20)
        return self.process.returncode, out, err


def members(lab, node):
    nodes = json.loads(lab.out(node, ["mosctl", "--json", "nodes"]))["nodes"]
    return [one["name"] for one in nodes if one["state"] == "member"]


def join(lab, node, *words, **kw):
    return lab.exec(node, ["mosctl", "join", *words], check=False, **kw)


@pytest.mark.gate
def test_a_node_joins_with_its_token_once(cluster):
    invitation = Invitation(cluster)
    done = join(cluster, "n2", invitation.host, invitation.token)
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("n2 is now a node of the cluster ")
    assert done.stdout.endswith("now start migrated and loadd\n")
    status, out, err = invitation.end()
    assert (status, err) == (0, "") and out.startswith("added n2 (")
    assert members(cluster, "n1") == members(cluster, "n2") == ["n1", "n2"]
    assert cluster.read("n1", MEMBERS) == cluster.read("n2", MEMBERS)

    late = join(cluster, "n3", invitation.host, invitation.token)
    assert (late.returncode, late.stderr) == (
        1, "mosctl: 10.77.0.1: no invitation is pending: it was used or has expired\n")
    again = join(cluster, "n2", Invitation(cluster).host, invitation.token)
    assert again.returncode == 1 and "is already a node of a cluster" in again.stderr


def test_a_node_finds_who_has_invited_it_on_its_network(cluster):
    invitation = Invitation(cluster)
    done = join(cluster, "n2", "-", input=invitation.token + "\n")
    assert done.returncode == 0, done.stderr
    assert invitation.end()[0] == 0
    assert members(cluster, "n2") == ["n1", "n2"]


def test_a_wrong_token_is_refused_and_the_right_one_still_good(cluster):
    invitation = Invitation(cluster)
    wrong = join(cluster, "n3", invitation.host, "0" * 26)
    assert (wrong.returncode, wrong.stderr) == (
        1, "mosctl: 10.77.0.1: the token does not match the invitation\n")
    assert cluster.exec("n3", ["test", "-e", MEMBERS], check=False).returncode == 1
    unfound = join(cluster, "n3", "0" * 26)
    assert unfound.returncode == 1 and "no invitation with this token found" in unfound.stderr
    # Neither does one who connects and says nothing keep others out.
    silent = cluster.popen("n3", ["python3", "-c", "import socket; s = socket.create_connection("
                                  "('10.77.0.1', 7476)); print('connected', flush=True); s.recv(1)"])
    assert silent.stdout.readline() == "connected\n"
    # Nor does one who tries again and again.
    cluster.exec("n3", ["python3", "-c", "import socket\nfor _ in range(200): "
                        "socket.create_connection(('10.77.0.1', 7476)).sendall(b'?')"])
    assert join(cluster, "n2", invitation.host, invitation.token).returncode == 0
    status, _, err = invitation.end()
    assert status == 0 and "10.77.0.3 does not know the token" in err
    assert members(cluster, "n1") == ["n1", "n2"]


def test_a_name_that_is_taken_is_refused_and_another_is_not(cluster):
    first = Invitation(cluster)
    assert join(cluster, "n2", first.host, first.token).returncode == 0
    first.end()
    second = Invitation(cluster)
    taken = join(cluster, "n3", "--node-name", "n2", second.host, second.token)
    assert taken.returncode == 1
    assert taken.stderr.startswith("mosctl: 10.77.0.1: refused: n2: another member has this name: give the "
                                   "new machine a different host name or node-name. Only if it is the same")
    assert join(cluster, "n3", second.host, second.token).returncode == 0
    assert second.end()[0] == 0
    assert members(cluster, "n3") == ["n1", "n2", "n3"]


def test_a_node_of_a_zone_that_was_not_invited_is_refused(cluster):
    invitation = Invitation(cluster)
    rented = join(cluster, "n2", "--zone", "rented", invitation.host, invitation.token)
    assert rented.returncode == 1 and "mosctl invite --zone rented" in rented.stderr
    assert members(cluster, "n1") == ["n1"]
    assert join(cluster, "n3", invitation.host, invitation.token).returncode == 0
    invitation.end()
    invitation = Invitation(cluster, "--zone", "rented")
    assert join(cluster, "n2", "--zone", "rented", invitation.host, invitation.token).returncode == 0


@pytest.mark.slow
def test_an_invitation_ends(cluster):
    invitation = Invitation(cluster, "--minutes", "1")
    assert "within 1 minute" in invitation.lines[0]
    _, words = invitation.process.communicate(timeout=90)
    assert (invitation.process.returncode, words) == (1, "mosctl: timed out waiting for a node to join\n")
    late = join(cluster, "n2", invitation.host, invitation.token)
    assert "it was used or has expired" in late.stderr
    assert members(cluster, "n1") == ["n1"]


def test_what_needs_the_administrators_key_says_where_that_is(cluster):
    def refusal(node, *words, **kw):
        done = cluster.exec(node, ["mosctl", *words], check=False, **kw)
        assert done.returncode == 1
        return done.stderr
    assert refusal("n2", "invite") == (
        "mosctl: invite: must be run as root on the node where the cluster was created; to create one, "
        "run mosctl init\n")
    invitation = Invitation(cluster)
    assert join(cluster, "n2", invitation.host, invitation.token).returncode == 0
    for words in (["invite"], ["revoke", "n1"], ["add", cluster.out("n3", ["mosctl", "key"])]):
        assert refusal("n2", *words) == (f"mosctl: {words[0]}: the administrator's key is not on this node: "
                                         "run this on n1, where the cluster was created\n")
    assert refusal("n1", "invite", user=1000) == (
        "mosctl: invite: must be run as root on the node with the administrator's key: the cluster was created on n1\n")
    cluster.exec("n1", ["mv", "/var/lib/drover/admin", "/root"])
    assert "/var/lib/drover/admin/admin.key does not exist: " in refusal("n1", "invite")


def test_files_that_people_bring_are_read_to_a_limit(cluster):
    def refusal(script):
        return cluster.exec("n1", ["sh", "-c", f"ulimit -t 5; {script}"], check=False).stderr
    assert refusal("mosctl join 10.77.0.1 - </dev/zero") == (
        "mosctl: stdin: more than 1024 bytes in a line: not a token from mosctl invite\n")
    assert refusal("mosctl --members /dev/zero nodes") == "mosctl: /dev/zero: not a regular file\n"
    assert refusal("truncate -s 1G /tmp/huge; mosctl --members /tmp/huge nodes") == (
        "mosctl: /tmp/huge: more than 8388608 bytes: File too large\n")
    cluster.write("n1", "/tmp/key", "\ufeff" + cluster.read("n1", "/etc/drover/admin.pub").strip() + "\r\n")
    assert "n1" in cluster.out("n1", ["mosctl", "--admin-key", "/tmp/key", "nodes"])
