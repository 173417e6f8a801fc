"""vmbalanced in a lab, and hosts of libvirt's test driver for it: their VMs seem busy, and cannot migrate."""

import json
import subprocess
import uuid
from xml.sax.saxutils import escape

from lab import Lab, wait_until

SIMULATED_HOSTS = [f"vm-host = {node} test:///etc/{node}.xml" for node in ("n1", "n2")]
NAMESPACE = "xmlns:test='http://libvirt.org/schemas/domain/test/1.0'"
SHUT_OFF = "<test:runstate>5</test:runstate>"


def simulate_vms(lab: Lab, names: dict[str, list[str]], more: dict[str, str] | None = None) -> None:
    """For the vmbalanced of n1. `names`: of the VMs, by host. `more`: XML, by a VM's name."""
    for host, vms in names.items():
        domains = "".join(f"<domain type='test' {NAMESPACE}><name>{escape(name)}</name><uuid>{uuid.uuid4()}</uuid>"
                          f"<memory>8192</memory><os><type>hvm</type></os>{(more or {}).get(name, '')}</domain>"
                          for name in vms)
        lab.write("n1", f"/etc/{host}.xml", f"<node>{domains}</node>")


def vm_status(lab: Lab, node: str = "n1") -> dict:
    return json.loads(lab.out(node, ["mosmon", "--json"])).get("vm_balancing", {})


def vm_moves(lab: Lab, node: str = "n1") -> list[dict]:
    """Newest first."""
    return json.loads(lab.out(node, ["mosstat", "--vms", 1000, "--json"]))


def start_vmbalanced(lab: Lab, *options: str, node: str = "n1") -> subprocess.Popen:
    daemon = lab.popen(node, ["vmbalanced", *options], stdout=None, stderr=None)
    wait_until(lambda: vm_status(lab, node), timeout=60, every=0.2, what="vmbalanced has published")
    return daemon
