"""Nodes that the membership list has by name: with IPv6 addresses beside their IPv4 ones, and with a name
server that is slow."""

import json

import pytest

from lab import wait_until
from numbered_job import NumberedJob
from membership.test_check import CONF, change_address, check, start

# Gives every name the address in its first argument, after so many seconds, and says when it is asked.
NAME_SERVER = """
import socket, sys, threading
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
print("ready", flush=True)
while True:
    packet, asker = server.recvfrom(512)
    question = packet[12:packet.index(0, 12) + 5]
    is_a = question[-3] == 1
    record = bytes.fromhex("c00c 0001 0001 00000000 0004") + socket.inet_aton(sys.argv[1]) if is_a else b""
    answer = packet[:2] + bytes.fromhex(f"8180 0001 000{int(is_a)} 0000 0000") + question + record
    threading.Timer(float(sys.argv[2]), server.sendto, (answer, asker)).start()
    print("asked", flush=True)
"""


def restart_daemons(lab, *nodes):
    """So that no connection is left from before."""
    for node in nodes:
        lab.stop_daemon(node)
        for pid in lab.exec(node, ["pgrep", "-x", "loadd"], check=False).stdout.split():
            lab.exec(node, ["sh", "-c", 'kill -KILL $0; while kill -0 $0; do sleep 0.02; done', pid])
    for node in nodes:
        lab.start_daemon(node)
        start(lab, node, "loadd")


def name_nodes(lab, **names):
    for node, name in names.items():
        change_address(lab, node, name)
    for node in lab.nodes:
        wait_until(lambda: all(name in lab.out(node, ["mosctl", "nodes"]) for name in names.values()),
                   timeout=20, what=f"{node} has the new list")


def hears(lab, node, other):
    shown = lab.exec(node, ["mosmon", "--json"], check=False)
    return shown.returncode == 0 and any(one["node"] == other and one["state"] == "alive"
                                         for one in json.loads(shown.stdout)["nodes"])


def go_there_and_back(lab, node):
    job = NumberedJob(lab)
    wait_until(lambda: job.migrate(node, check=False).returncode == 0, timeout=25, what=f"it is on {node}")
    job.progress()
    job.migrate("home")
    job.finish()


def serve_names(lab, node, address, seconds):
    server = lab.popen(node, ["python3", "-c", NAME_SERVER, address, seconds])
    assert server.stdout.readline() == "ready\n"
    lab.exec(node, ["rm", "-f", "/etc/resolv.conf"])
    lab.write(node, "/etc/resolv.conf", "nameserver 127.0.0.1\noptions timeout:30 attempts:5\n")
    lab.write(node, "/etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")
    return server


@pytest.mark.parametrize("listens_at", ["IPv4", "IPv6"])
def test_a_name_with_both_kinds_of_address_is_reached_on_all_ports(lab, listens_at):
    two = lab(2, loadd=True)
    for i, node in enumerate(two.nodes, 1):
        two.exec(node, ["sh", "-ec", f"""echo 0 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6
            ip address add 2001:db8::{i}/64 dev eth0 nodad
            echo multi on >/etc/host.conf
            for i in 1 2; do printf '%s node-%s.test\\n' 2001:db8::$i $i 10.77.0.$i $i; done >>/etc/hosts"""])
    name_nodes(two, n1="node-1.test", n2="node-2.test")
    if listens_at == "IPv6":
        two.exec("n2", ["sh", "-c", f"sed -i /^bind-address/d {CONF}; echo 'bind-address = 2001:db8::2' >>{CONF}"])
    restart_daemons(two, *two.nodes)
    wait_until(lambda: hears(two, "n1", "n2") and hears(two, "n2", "n1"), timeout=20, what="they gossip")
    go_there_and_back(two, "n2")
    assert check(two, "n1") == check(two, "n2") == (0, [])


def test_a_hop_finds_a_node_at_its_second_address_by_ipv6(lab):
    three = lab(3, loadd=True)
    for i, node in enumerate(three.nodes, 1):
        three.exec(node, ["sh", "-ec", f"""echo 0 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6
            ip address add 2001:db8::{i}/64 dev eth0 nodad
            sed -i /^bind-address/d {CONF}; echo 'bind-address = ::' >>{CONF}"""])
        change_address(three, node, f"10.77.0.{i},2001:db8::{i}")
    for node in three.nodes:
        wait_until(lambda: "2001:db8::3" in three.read(node, "/etc/drover/members"), timeout=20, what="the new list")
    for node in three.nodes:
        three.exec(node, ["ip", "-4", "address", "flush", "dev", "eth0"])
    restart_daemons(three, *three.nodes)
    wait_until(lambda: hears(three, "n1", "n2") and hears(three, "n1", "n3"), timeout=30, what="they gossip")
    job = NumberedJob(three)
    for node in "n2", "n3":
        wait_until(lambda: job.migrate(node, check=False).returncode == 0, timeout=25, what=f"it is on {node}")
    job.finish()


def test_a_node_with_a_new_address_is_found_by_its_key(lab):
    three = lab(3, loadd=True)
    three.exec("n3", ["sed", "-i", "/^bind-address/d", CONF])
    restart_daemons(three, "n3")
    go_there_and_back(three, "n3")
    three.exec("n3", ["sh", "-c", "ip -4 address flush dev eth0; ip address add 10.77.0.99/24 dev eth0"])
    for node in "n1", "n2":
        wait_until(lambda: "n3 was found at 10.77.0.99" in three.read(node, "/var/log/drover/migrated.log"),
                   timeout=40, every=0.3, what=f"{node} finds it")
    job = NumberedJob(three, options=["-l"])
    for node in "n3", "n2", "n3":
        job.migrate(node)
    job.finish()


def test_a_name_that_is_never_resolved_holds_up_no_other_node(lab):
    three = lab(3, loadd=True)
    server = serve_names(three, "n1", "10.77.0.3", 3600)
    three.exec("n2", ["sh", "-c", "echo 10.77.0.3 node-3.test >>/etc/hosts"])
    name_nodes(three, n3="node-3.test")
    restart_daemons(three, "n1")
    assert server.stdout.readline() == "asked\n"
    restart_daemons(three, "n2")
    three.kill("n3")  # or it would pass on what n2 says
    wait_until(lambda: hears(three, "n2", "n1"), timeout=20, what="n2 hears from n1")
    go_there_and_back(three, "n2")


def test_a_name_that_takes_longer_than_a_connection_may_is_reached(lab):
    two = lab(2, loadd=True)
    serve_names(two, "n1", "10.77.0.2", 4)
    name_nodes(two, n2="node-2.test")
    restart_daemons(two, *two.nodes)
    wait_until(lambda: hears(two, "n2", "n1"), timeout=20, what="n2 hears from n1")
    go_there_and_back(two, "n2")
