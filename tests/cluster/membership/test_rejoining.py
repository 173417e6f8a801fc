"""What mosctl check advises a node that is no member any more makes it one again."""

import re
from collections.abc import Callable

import pytest

from lab import Lab, wait_until

KEYS = "/var/lib/drover/keys"


def restart(lab: Lab, daemons: list[str]) -> None:
    script = "pkill -x $0; while pgrep -x $0; do sleep 0.1; done; $0 </dev/null >>/var/log/drover/$0.log 2>&1 &"
    for daemon in daemons:
        lab.exec("n2", ["sh", "-c", script, daemon])


def await_line(lab: Lab, node: str, pattern: str) -> re.Match[str]:
    found: re.Match[str] = wait_until(
        lambda: re.search(pattern, lab.exec(node, ["mosctl", "check"], check=False).stdout), 40, pattern, 0.5)
    return found


def invite_and_join(lab: Lab) -> None:
    invitation = lab.popen("n1", ["mosctl", "invite"])
    invitation.stdout.readline()
    said = lab.out("n2", invitation.stdout.readline().split())
    assert invitation.wait(20) == 0
    for daemons in re.findall("now (?:re)?start ([a-z ]*)", said):
        restart(lab, daemons.split(" and "))
    for node in lab.nodes:
        await_line(lab, node, "no problems found")


@pytest.fixture
def two(lab: Callable[..., Lab]) -> Lab:
    made = lab(2, loadd=True, trees=False)
    await_line(made, "n1", "no problems found")
    return made


def test_a_revoked_node(two: Lab) -> None:
    two.exec("n1", ["mosctl", "revoke", "n2"])
    two.write("n2", "/etc/drover/members", two.read("n1", "/etc/drover/members"))
    await_line(two, "n2", "revoked: remove its keys, run mosctl invite .*, then mosctl join here")
    two.exec("n2", ["rm", "-r", KEYS])
    invite_and_join(two)


@pytest.mark.parametrize("witness", ["n1", "n2"])
def test_a_node_that_has_lost_its_keys(two: Lab, witness: str) -> None:
    two.exec("n2", ["rm", "-r", KEYS])
    restart(two, ["migrated", "loadd"])
    two.exec("n1", await_line(two, witness, r"(mosctl revoke n2)\b.* then invite")[1].split())
    invite_and_join(two)
