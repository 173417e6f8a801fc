"""vmbalanced with libvirtd and QEMU, and a VM that writes to a block device."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab import wait_until
from libvirt_hosts import LibvirtHosts
from machines import PATIENCE
from vm_balancing import start_vmbalanced, vm_moves

DISK = "/dev/vmdisk"


@pytest.fixture
def devices(tmp_path: Path) -> Iterator[list[str]]:
    """Two empty ones. The kernel removes a detached loop device when it is closed."""
    names = []
    for image in tmp_path / "one", tmp_path / "two":
        image.write_bytes(bytes(1 << 20))
        names.append(subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip())
    with open(names[0], "rb"), open(names[1], "rb"):
        subprocess.run(["losetup", "--detach", *names], check=True)
        yield names


@pytest.fixture
def hosts() -> Iterator[LibvirtHosts]:
    with LibvirtHosts() as lab:
        lab.start_libvirt()
        yield lab


def count_on(device: str) -> int:
    with open(device, "rb") as disk:
        return int.from_bytes(disk.read(4), "little")


def await_writes(device: str) -> None:
    before = count_on(device)
    wait_until(lambda: count_on(device) > before + 10, timeout=PATIENCE, what="the VM writes, and reads it back")


def start_writer(hosts: LibvirtHosts, on_n1: str, on_n2: str) -> None:
    """With the devices that the hosts have by the name DISK."""
    for node, device in zip(hosts.nodes, (on_n1, on_n2)):
        number = os.stat(device).st_rdev
        hosts.exec(node, ["mknod", DISK, "b", os.major(number), os.minor(number)])
    hosts.start_vm("vm1", boot="<loader type='rom'>/disk.bios</loader>", devices=f"""
        <disk type='block'><driver name='qemu' type='raw' cache='none'/>
          <source dev='{DISK}'/><target dev='hda' bus='ide'/></disk>""")
    await_writes(on_n1)


def test_a_vm_goes_on_writing_to_a_shared_disk(devices: list[str], hosts: LibvirtHosts) -> None:
    start_writer(hosts, devices[0], devices[0])
    for node in hosts.nodes:
        start_vmbalanced(hosts, f"--vm-shared-disk={DISK}", node=node)
    for node, after in ("n1", [[], ["vm1"]]), ("n2", [["vm1"], []]):
        hosts.exec(node, ["mosctl", "expel"], timeout=PATIENCE)
        assert hosts.vms("--state-running") == after
        await_writes(devices[0])
        hosts.exec(node, ["mosctl", "noblock"])


def test_a_vm_is_kept_from_a_stale_disk_that_libvirt_would_resume_it_on(devices: list[str],
                                                                        hosts: LibvirtHosts) -> None:
    start_writer(hosts, *devices)
    start_vmbalanced(hosts)
    drain = hosts.exec("n1", ["mosctl", "expel"], check=False, timeout=PATIENCE)
    assert drain.returncode == 1 and f"its disk {DISK} is not known to be shared" in drain.stderr
    assert hosts.vms() == [["vm1"], []] and vm_moves(hosts) == []
    await_writes(devices[0])

    hosts.virsh("n1", "migrate", "--live", "--p2p", "--tunnelled", "vm1", "qemu+tcp://n2/system")
    assert hosts.vms("--state-running") == [[], ["vm1"]]
