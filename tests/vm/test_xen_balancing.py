"""vmbalanced in the Dom0s of two Xen hosts, each of two CPUs. Debian's Xen cannot migrate PV domains."""

import json
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from lab import wait_until
from libvirt_hosts import LIBVIRTD_CONF
from machines import PATIENCE, VM, Machine, Network
from nodes import found_cluster, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

VIRSH = "virsh -q -c xen:///system"
BUSY = ["busy1", "busy2", "busy3"]
SCRIPTS = {"idle": "sleep 99999", **dict.fromkeys(BUSY, "while :; do :; done")}


def start_libvirt(dom0: Machine) -> None:
    # libvirt has no model that the emulated CPU has all features of, and would not start.
    dom0.run("sed -i /vme/d /usr/share/libvirt/cpu_map/x86_486.xml; mkdir -p /etc/libvirt")
    dom0.write("/etc/libvirt/libvirtd.conf", LIBVIRTD_CONF.format(uuid.uuid4()))
    dom0.write("/kernel", (VM / "kernels/6.1/vmlinuz").read_bytes())
    dom0.write("/initrd", (VM / "base.cpio").read_bytes())
    dom0.run("libvirtd --listen </dev/null >/var/log/drover/libvirtd.log 2>&1 &")
    wait_for(lambda: dom0.run(f"{VIRSH} list", check=False).returncode == 0, "libvirtd answers")


def create(dom0: Machine, name: str) -> None:
    dom0.write("/tmp/vm.xml", f"""
        <domain type='xen'><name>{name}</name><memory unit='MiB'>128</memory>
          <os><type arch='x86_64' machine='xenpv'>linux</type><kernel>/kernel</kernel><initrd>/initrd</initrd>
            <cmdline>rdinit=/bin/sh -- -c "{SCRIPTS[name]}"</cmdline></os>
        </domain>""")
    dom0.run(f"{VIRSH} create /tmp/vm.xml")


def test_domains_are_measured_and_one_is_advised_to_move(network: Network) -> None:
    one, two = hosts = [network.dom0(name, cpus=2, archives=["libvirt"]) for name in ("one", "two")]
    network.up(*hosts)
    with ThreadPoolExecutor() as both:
        list(both.map(start_libvirt, hosts))
    found_cluster(hosts, ["vm = *", "vm-tunnel = no",
                          *(f"vm-host = {host.name} xen+tcp://{host.address}/system" for host in hosts)])
    # At their own priority and pace, the daemons leave an emulated Dom0 no time for libvirtd.
    for dom0 in hosts:
        dom0.run("mosctl tune balance-period=10; renice 0 $(pidof loadd migrated); xl vcpu-pin 0 0 0")
    one.run("vmbalanced --vm-balancing=advise </dev/null >/var/log/drover/vmbalanced.log 2>&1 &")
    for name in SCRIPTS:
        create(one, name)

    def is_advised() -> bool:
        status = json.loads(one.out("mosmon --json")).get("vm_balancing", {"vms": []})
        print(status)
        vms = {vm["vm"]: vm for vm in status["vms"]}
        return (vms.keys() == SCRIPTS.keys() and vms["idle"]["load"] < 0.3 and
                all(vms[name]["load"] == 1 and vms[name]["cpu"] < 0.7 for name in BUSY) and
                sorted(vms[name]["advised_host"] for name in BUSY) == ["", "", "two"])
    wait_until(is_advised, timeout=4 * PATIENCE, every=20, what="a busy domain should move")
    assert two.out(f"{VIRSH} list --name") == "Domain-0"
