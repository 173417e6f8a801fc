"""The administrator runs other nodes from the first one, and nobody else can."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from lab import Lab, wait_until
from local_requests import CLIENT
from numbered_job import NumberedJob

USER = 1000
# The last field of an OrderState.
IS_REFUSED = b"\x18\x01"
# Stands between mosctl and migrated, and keeps the last request in /tmp/order.
TAP = """
import os, socket
os.makedirs("/tmp/tap")
os.symlink("/run/drover/loadd.sock", "/tmp/tap/loadd.sock")
listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
listener.bind("/tmp/tap/migrated.sock")
listener.listen()
print(flush=True)
for _ in "challenge", "order":
    with listener.accept()[0] as client, socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as daemon:
        request = client.recv(4096)
        with open("/tmp/order", "wb") as kept:
            kept.write(request)
        daemon.connect("/run/drover/migrated.sock")
        daemon.send(request)
        client.send(daemon.recv(65536))
"""


@pytest.fixture(scope="module")
def shared(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(3, trees=False, loadd=True)


@pytest.fixture
def three(shared: Lab, request: pytest.FixtureRequest) -> Iterator[Lab]:
    request.node.labs = [shared]
    yield shared
    shared.exec("n1", ["mosctl", "open", *shared.nodes])


def status(lab: Lab, node: str) -> Any:
    """As the node itself tells it."""
    return json.loads(lab.out(node, ["mosctl", "--json", "status"], check=False))


def refusal(lab: Lab, node: str, *words: str, user: int | None = None) -> str:
    done = lab.exec(node, ["mosctl", *words], check=False, user=user)
    assert done.returncode == 1 and done.stderr.count("\n") == 1, done
    return str(done.stderr)


@pytest.mark.gate
def test_a_drain_empties_another_node_and_open_undoes_it(three: Lab) -> None:
    guest, own = (NumberedJob(three, node=home, user=USER, options=["-l"]) for home in ("n1", "n2"))
    guest.migrate("n2")
    own.migrate("n3")
    three.exec("n1", ["mosctl", "drain", "n2"])
    there = status(three, "n2")
    assert (there["guests"], there["jobs_away"], there["draining"], there["stay"]) == (0, 0, True, True)
    shown = json.loads(three.out("n1", ["mosctl", "--json", "status", "n2"]))
    assert (shown["node"], shown["jobs"], shown["draining"]) == ("n2", 1, True)
    assert "guests are being sent away" in three.out("n1", ["mosctl", "status", "n2"])
    assert not status(three, "n1")["block"]
    three.exec("n1", ["mosctl", "open", "n2"])
    guest.migrate("n2")
    assert not status(three, "n2")["stay"]
    guest.finish()
    own.finish()


@pytest.mark.gate
def test_only_the_administrators_key_gives_orders(three: Lab) -> None:
    assert "administrator's key" in refusal(three, "n1", "block", "n2", user=USER)
    assert "run this on n1" in refusal(three, "n3", "status", "n2")
    three.exec("n3", ["mosctl", "--admin-dir", "/tmp/own", "--members", "/tmp/list", "--admin-key", "/tmp/pub", "init"])
    for command in "block", "status":
        assert "n2 refuses the order" in refusal(three, "n3", "--admin-dir", "/tmp/own", command, "n2")
    assert "n9: no such node" in refusal(three, "n1", "block", "n2", "n9")
    assert not status(three, "n2")["block"]


@pytest.mark.gate
def test_an_order_works_once_and_on_one_node(three: Lab) -> None:
    def repeat(node: str, order: bytes, user: int | None = None) -> bytes:
        done = three.exec(node, ["python3", "-c", CLIENT], input=order, text=False, user=user)
        return bytes.fromhex(done.stdout.decode())

    tap = three.popen("n1", ["python3", "-c", TAP], stdout=subprocess.PIPE)
    tap.stdout.readline()
    three.exec("n1", ["mosctl", "--run-dir", "/tmp/tap", "block", "n2"])
    order = three.exec("n1", ["cat", "/tmp/order"], text=False).stdout
    assert status(three, "n2")["block"]
    three.exec("n1", ["mosctl", "noblock", "n2"])
    assert not repeat("n1", order).endswith(IS_REFUSED)
    assert b"only root can" in repeat("n1", order, USER)
    assert repeat("n3", order).endswith(IS_REFUSED)
    assert repeat("n1", order.replace(b"n2", b"n3", 1)).endswith(IS_REFUSED)
    three.stop_daemon("n2", "TERM")
    three.start_daemon("n2")
    wait_until(lambda: repeat("n1", order).endswith(IS_REFUSED), 30, "n2 answers")
    assert not any(status(three, node)["block"] for node in three.nodes)


def test_orders_at_the_same_time_are_all_carried_out(three: Lab) -> None:
    orders = [three.popen("n1", ["mosctl", command, "n2", "n3"]) for command in ["block", "stay"] * 4]
    assert [order.wait(60) for order in orders] == [0] * len(orders)
    assert [(now["block"], now["stay"]) for now in (status(three, "n2"), status(three, "n3"))] == [(True, True)] * 2


def test_a_node_that_is_down_does_not_keep_the_order_from_the_others(three: Lab) -> None:
    three.stop_daemon("n2", "TERM")
    said = refusal(three, "n1", "block", "n2", "n3")
    three.start_daemon("n2")
    assert "n2" in said and status(three, "n3")["block"]


def test_a_drain_outlasts_a_restart_of_the_first_nodes_daemon(three: Lab) -> None:
    guest = NumberedJob(three, node="n3", user=USER, options=["-l"])
    guest.migrate("n2")
    home = three.daemon("n3")
    three.exec("n3", ["kill", "-STOP", home])
    drain = three.popen("n1", ["mosctl", "drain", "n2"])
    wait_until(lambda: (now := status(three, "n2"))["draining"] and now["stay"], 30, "it has the orders")
    time.sleep(0.2)
    three.stop_daemon("n1", "KILL")
    time.sleep(0.5)
    three.start_daemon("n1")
    three.exec("n3", ["kill", "-CONT", home])
    assert drain.wait(60) == 0
    guest.finish()


def test_several_nodes_are_drained_at_once(three: Lab) -> None:
    guests = [NumberedJob(three, node="n1", user=USER, options=["-l"]) for _ in range(2)]
    for guest, node in zip(guests, ["n2", "n3"]):
        guest.migrate(node)
    three.exec("n1", ["mosctl", "drain", "n2", "n3"])
    assert status(three, "n1")["jobs_away"] == 0
    for guest in guests:
        guest.finish()
