"""vmbalanced on libvirt's test driver. Real migrations are in tests/vm/test_balancing.py."""

import json
import subprocess
from collections.abc import Iterator

import pytest

from lab import BIN, ROOT, Lab, wait_until
from systemd_node import SystemdNode
from vm_balancing import SIMULATED_HOSTS, simulate_vms, start_vmbalanced, vm_moves, vm_status

NAME = "=web <1> für $HOME"


@pytest.fixture
def hosts() -> Iterator[Lab]:
    with Lab(2, loadd=True, conf=[*SIMULATED_HOSTS, "vm = =web *", "vm = mail"]) as lab:
        simulate_vms(lab, {"n1": [NAME, "db"], "n2": []})
        lab.exec("n1", ["mosctl", "expel"])
        wait_until(lambda: [(node["state"], node["draining"]) for node in nodes_of(lab)] ==
                   [("alive", True), ("alive", False)], every=0.2)
        yield lab


def nodes_of(lab: Lab) -> list[dict]:
    return json.loads(lab.out("n1", ["mosmon", "--json"]))["nodes"]


@pytest.mark.gate
def test_it_is_off_by_default_and_can_only_advise(hosts: Lab) -> None:
    assert "vm-balancing is off" in hosts.exec("n1", ["vmbalanced"]).stderr
    for tool in "mosmon", "mosstat":
        assert hosts.exec("n1", [tool, "--vms"], check=False).stderr == \
            f"{tool}: vmbalanced is not running on this node\n"
    start_vmbalanced(hosts, "--vm-balancing=advise")
    assert {vm["vm"]: vm["advised_host"] for vm in vm_status(hosts)["vms"]} == {NAME: "n2", "db": ""}
    page = hosts.out("n1", ["env", "COLUMNS=120", "LC_ALL=C.UTF-8", "mosmon", "--vms"], user=1000)
    assert any(NAME in line and "should move to n2: n1 is draining" in line for line in page.splitlines()), page
    assert "already running" in hosts.exec("n1", ["vmbalanced", "--vm-balancing=on"], check=False).stderr
    wait_until(lambda: len({node["physical_host"] for node in nodes_of(hosts)} - {""}) == 2, timeout=30, every=0.5,
               what="both hosts have learned their names")
    assert not vm_status(hosts)["migrating"] and vm_moves(hosts) == []


def test_a_failure_is_explained_and_outlasts_a_restart(hosts: Lab) -> None:
    daemon = start_vmbalanced(hosts, "--vm-balancing=on")
    move, = wait_until(lambda: vm_moves(hosts), timeout=30, every=0.5)
    assert (move["vm"], move["from"], move["to"]) == (NAME, "n1", "n2") and "not supported" in move["error"]
    assert not vm_status(hosts)["migrating"]
    assert "'=web" in hosts.out("n1", ["mosstat", "--vms", "--csv"])
    assert "n1 -> n2 failed: libvirt:" in hosts.out("n1", ["mosmon"])
    daemon.terminate()
    assert daemon.wait() == 0
    start_vmbalanced(hosts, "--vm-balancing=advise")
    assert vm_moves(hosts) == [move]


@pytest.mark.unsanitized
def test_its_unit_lets_libvirt_start_ssh() -> None:
    with Lab(2, daemons=False) as lab:
        lab.write("n1", "/etc/drover/drover.conf", "vm-balancing = on\nvm-host = n2 qemu+ssh://n2/system\n")
        unit = (ROOT / "tools/install/systemd/vmbalanced.service.in").read_text()
        unit += "[Service]\nStandardError=file:/var/log/vmbalanced\n"
        lab.write("n1", "/etc/systemd/system/vmbalanced.service", unit.replace("@programs@", "/usr/lib/drover"))
        node = SystemdNode(lab, "n1")
        node.run("systemctl", "start", "vmbalanced")
        log = wait_until(lambda: node.out("cat", "/var/log/vmbalanced"), timeout=60, every=0.5)
        assert "port 22: Connection refused" in log
        wait_until(lambda: node.out("mosstat", "--vms", check=False) == "no migrations of VMs")


@pytest.mark.parametrize("line, error", [
    ("", "--vm-balancing: requires vm-host"),
    ("n1", "vm-host: n1: must be a node's name and a libvirt URI"),
    ("n1 test:///a; N1 test:///b", "vm-host: n1: named twice"),
    ("n1 test:///a; n2 test:///a", "vm-host: test:///a: named twice")])
def test_wrong_hosts_get_one_line(line: str, error: str) -> None:
    done = subprocess.run([BIN / "vmbalanced", "--config=/dev/null", "--vm-balancing=on", "--vm-host", line],
                          capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (1, f"vmbalanced: {error}\n")


@pytest.mark.gate
def test_no_other_program_links_libvirt() -> None:
    assert [path.name for path in BIN.iterdir() if path.is_file() and b"libvirt.so" in path.read_bytes()] == \
        ["vmbalanced"]
