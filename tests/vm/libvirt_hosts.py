"""Lab nodes as hosts of VMs, with libvirtd and QEMU's emulation."""

import contextlib
import ctypes
import uuid
from collections.abc import Iterator

from lab import Lab, wait_until
from machines import PATIENCE, ROOT, VM, Machine, initrd
from nodes import CONF, set_clock, wait_for

LIBVIRTD_CONF = 'listen_tls = 0\nlisten_tcp = 1\nauth_tcp = "none"\nhost_uuid = "{}"\n'
QEMU_CONF = """user = "root"
group = "root"
security_driver = "none"
dynamic_ownership = 0
namespaces = []
cgroup_controllers = []
stdio_handler = "file"
"""
# libvirt rounds memory to whole MiB, but it has to be like machines.MIGRATABLE_MEMORY.
# An emulated node needs most of a CPU to answer in time, so the VMs that only spin yield to it.
EMULATOR = r"""#!/usr/bin/python3
import os, re, sys
words = [re.sub(r'(?<="size":)\d+', lambda size: str(int(size[0]) - 8192), word) for word in sys.argv[1:]]
if "-m" in words:
    at = words.index("-m") + 1
    size = int(re.search(r"\d+", words[at])[0]) * (1 if words[at].endswith("k") else 1024)
    words[at] = f"{size - 8}K"
if "-bios" in words:
    os.nice(10)
os.execv("/usr/bin/qemu-system-x86_64", ["qemu-system-x86_64", *words])
"""
# The bridge gets the card's name, by which moslab cuts links.
SET_UP = f"""
address=$(ip -4 -br address show eth0 | awk '{{print $3}}') mac=$(cat /sys/class/net/eth0/address)
ip link set eth0 down name wire
ip address flush wire
ip link add eth0 address $mac up type bridge
ip link set wire master eth0 up
ip address add $address dev eth0
[ -e /dev/net/tun ] || {{ mkdir -p /dev/net; mknod /dev/net/tun c 10 200; }}
id libvirt-qemu || useradd --system --user-group libvirt-qemu
for bios in busy disk; do
  as {ROOT}/tests/vm/programs/${{bios}}_bios.s -o /tmp/bios.o
  objcopy -O binary -j .text /tmp/bios.o /$bios.bios
done
libvirtd --listen </dev/null >/var/log/libvirtd.log 2>&1 &
"""


class LibvirtHosts(Lab):
    """n1 and n2, between which the VMs named vm* may be migrated."""

    def __init__(self) -> None:
        super().__init__(2, cpus=0.8, loadd=True, trees=False, conf=[
            "vm-balancing = on", "vm = vm*", *(f"vm-host = n{i} qemu+tcp://n{i}/system" for i in (1, 2))])

    def start_libvirt(self) -> None:
        for node in self.nodes:
            self.exec(node, ["mkdir", "-p", "/etc/libvirt"])
            self.write(node, "/etc/libvirt/libvirtd.conf", LIBVIRTD_CONF.format(uuid.uuid4()))
            self.write(node, "/etc/libvirt/qemu.conf", QEMU_CONF)
            self.write(node, "/emulator", EMULATOR, mode="755")
            self.exec(node, ["sh", "-ec", SET_UP])
        for node in self.nodes:
            wait_for(lambda: self.exec(node, ["virsh", "-c", "qemu:///system", "list"], check=False).returncode == 0,
                     f"libvirtd of {node} answers")

    def virsh(self, node: str, *words: object) -> str:
        return self.out(node, ["virsh", "-q", "-c", "qemu:///system", *words], timeout=PATIENCE)

    def vms(self, *which: str) -> list[list[str]]:
        """Of each host. `which`: options of virsh list; without, those that run or are paused."""
        return [sorted(self.virsh(node, "list", "--name", *which).split()) for node in self.nodes]

    def start_vm(self, name: str, megabytes: int = 8, boot: str = "<loader type='rom'>/busy.bios</loader>",
                 devices: str = "") -> None:
        """On n1. The CPU is machines.CPU."""
        self.write("n1", "/tmp/vm.xml", f"""
            <domain type='qemu'><name>{name}</name><memory unit='MiB'>{megabytes}</memory>
              <os><type arch='x86_64' machine='pc'>hvm</type>{boot}</os><features><acpi/></features>
              <cpu mode='maximum'><feature policy='disable' name='cx16'/></cpu>
              <devices><emulator>/emulator</emulator><controller type='usb' model='none'/>
                <memballoon model='none'/>{devices}</devices>
            </domain>""")
        self.virsh("n1", "define", "/tmp/vm.xml")
        self.virsh("n1", "start", name)

    @contextlib.contextmanager
    def node_in_vm(self, name: str) -> Iterator[Machine]:
        """A VM that joins the cluster. Meanwhile this thread is in n1's network, to reach it."""
        machine = Machine(name, "10.77.0.100")
        disk = initrd(name, "6.1")
        for node in self.nodes:
            self.exec(node, ["sh", "-c", "cat >/initrd"], input=disk.read_bytes(), text=False)
        disk.unlink()
        self.start_vm(name, 384, f"<kernel>{VM}/kernels/6.1/vmlinuz</kernel><initrd>/initrd</initrd>"
                      f"<cmdline>NAME={name} ADDRESS={machine.address}</cmdline>",
                      "<interface type='bridge'><source bridge='eth0'/><model type='virtio'/>"
                      "<rom enabled='no'/></interface>")
        setns = ctypes.CDLL(None).setns
        with open("/proc/thread-self/ns/net") as own, open(f"/proc/{self.status()['n1']['init']}/ns/net") as labs:
            assert setns(labs.fileno(), 0) == 0
            try:
                machine.wait_until_up()
                self._join(machine)
                yield machine
            finally:
                assert setns(own.fileno(), 0) == 0

    def _join(self, machine: Machine) -> None:
        set_clock(machine)
        zone = [line for line in self.read("n1", CONF).splitlines() if line.startswith("zone")]
        machine.write(CONF, "\n".join([*zone, "physical-host = stale", "allow-narrower-cpus = yes", ""]))
        self.exec("n1", ["mosctl", "add", machine.out(f"mosctl --address {machine.address} key")])
        for file in "/etc/drover/members", "/etc/drover/admin.pub":
            machine.write(file, self.read("n1", file))
        for daemon in "migrated", "loadd":
            machine.run(f"{daemon} </dev/null >/var/log/drover/{daemon}.log 2>&1 &")
        wait_until(lambda: machine.run("mosctl status", check=False).returncode == 0, PATIENCE, every=1)
