"""vmbalanced in the Dom0s of two Xen hosts, each of one CPU."""

import json
import uuid

import pytest

from lab import wait_until
from libvirt_hosts import LIBVIRTD_CONF
from machines import PATIENCE, VM, XEN_PVH_CPU, Machine, Network
from nodes import found_cluster, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

VIRSH = "virsh -q -c xen:///system"
SCRIPTS = {"busy1": "while :; do :; done", "busy2": "while :; do :; done", "idle": "sleep 99999"}


def start_libvirt(dom0: Machine) -> None:
    # libvirt has no model that the emulated CPU has all features of, and would not start.
    dom0.run("sed -i /vme/d /usr/share/libvirt/cpu_map/x86_486.xml; mkdir -p /etc/libvirt")
    dom0.write("/etc/libvirt/libvirtd.conf", LIBVIRTD_CONF.format(uuid.uuid4()))
    dom0.write("/kernel", (VM / "kernels/6.1/vmlinuz").read_bytes())
    dom0.write("/initrd", (VM / "base.cpio").read_bytes())
    dom0.run("libvirtd --listen </dev/null >/var/log/drover/libvirtd.log 2>&1 &")
    wait_for(lambda: dom0.run(f"{VIRSH} list", check=False).returncode == 0, "libvirtd answers")


def create_paused(dom0: Machine, name: str) -> None:
    dom0.write("/tmp/vm.xml", f"""
        <domain type='xen'><name>{name}</name><memory unit='MiB'>128</memory>
          <os><type arch='x86_64' machine='xenpvh'>xenpvh</type><kernel>/kernel</kernel><initrd>/initrd</initrd>
            <cmdline>rdinit=/bin/sh -- -c "{SCRIPTS[name]}"</cmdline></os>
          <features><pae/><acpi/><apic/></features>
        </domain>""")
    dom0.run(f"{VIRSH} create --paused /tmp/vm.xml")


def start_vmbalanced(dom0: Machine, mode: str) -> str:
    """Its pid."""
    return dom0.out(f"vmbalanced --vm-balancing={mode} </dev/null >>/var/log/drover/vmbalanced.log 2>&1 & echo $!")


def test_domains_are_measured_advised_and_migrated(network: Network) -> None:
    one, two = hosts = [network.dom0(name, cpu=XEN_PVH_CPU, archives=["libvirt"]) for name in ("one", "two")]
    network.up(*hosts)
    for dom0 in hosts:
        start_libvirt(dom0)
    found_cluster(hosts, ["vm = *", *(f"vm-host = {host.name} xen+tcp://{host.address}/system" for host in hosts)])
    for name in SCRIPTS:
        create_paused(one, name)
    one.run(f"{VIRSH} '{'; '.join(f'resume {name}' for name in SCRIPTS)}'")
    pid = start_vmbalanced(one, "advise")

    def is_advised() -> bool:
        status = json.loads(one.out("mosmon --json")).get("vm_balancing", {"vms": []})
        print(status)
        vms = {vm["vm"]: vm for vm in status["vms"]}
        return (vms.keys() == SCRIPTS.keys() and vms["idle"]["load"] < 0.3 and
                all(vms[name]["load"] == 1 and vms[name]["cpu"] < 0.7 for name in ("busy1", "busy2")) and
                {vms["busy1"]["advised_host"], vms["busy2"]["advised_host"]} == {"", "two"})
    wait_until(is_advised, timeout=4 * PATIENCE, every=10, what="a busy domain should move")
    assert two.out(f"{VIRSH} list --name") == "Domain-0"

    one.run(f"kill {pid}; while [ -e /run/drover/vms ]; do sleep 1; done")
    start_vmbalanced(one, "on")
    move, = wait_until(lambda: json.loads(one.out("mosstat --vms --json || echo []")), timeout=4 * PATIENCE,
                       every=10, what="it has moved")
    assert move["error"] == ""
    assert two.out(f"{VIRSH} domstate {move['vm']}") == "running"
    assert move["vm"] not in one.out(f"{VIRSH} list --name")
