"""A disk with Debian 13 as people have it, and Drover's packages as tools/package builds them there."""

import shutil
import subprocess
from pathlib import Path

from machines import ROOT, VM

PLACE = VM / "debian-13"
DISK, KERNEL, INITRD = PLACE / "disk", PLACE / "vmlinuz", PLACE / "initrd.img"
SYSTEM = ["systemd-sysv", "udev", "dbus", "apparmor", "dkms", "linux-image-cloud-amd64",
          "linux-headers-cloud-amd64", "iproute2", "procps", "busybox-static"]
# What guest/init does for other machines. The kernel's command line gives systemd the address.
UNIT = """[Service]
ExecStartPre=sh -c 'ip link set eth0 up && ip address replace $ADDRESS/24 dev eth0'
ExecStart=busybox nc -ll -p 7 -e /serve
Restart=always
RestartSec=3
"""


def _run(*command: object) -> str:
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, cwd=ROOT)
    if done.returncode != 0:
        raise SystemExit(f"images: {command[0]}: {(done.stdout + done.stderr)[-2000:]}")
    return done.stdout


def _inside(tree: Path, script: str) -> None:
    enter = 'mount --rbind /dev "$0/dev" && mount -t proc proc "$0/proc" && exec chroot "$0" sh -ec "$1"'
    _run("env", "-i", "PATH=/usr/sbin:/usr/bin", "DEBIAN_FRONTEND=noninteractive",
         "unshare", "-m", "sh", "-c", enter, tree, script)


def _system(name: str, repository: str, packages: list[str]) -> Path:
    """A tree with these packages, made once. Its apt finds the repository as this machine's does."""
    tree, partial = PLACE / name, PLACE / f"partial-{name}"
    if not tree.exists():
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir(parents=True)
        _run("mmdebstrap", "--variant=minbase", f"--include={','.join(packages)}", "--format=directory",
             '--aptopt=APT::Sandbox::User "root"', "trixie", partial, repository)
        shutil.copy("/etc/hosts", partial / "etc")
        (partial / "etc/apt/apt.conf.d/host").write_text(_run(
            "apt-config", "dump", "Acquire::http", "Acquire::Check-Valid-Until", "Acquire::Check-Date"))
        partial.rename(tree)
    return tree


def _packages(repository: str) -> list[Path]:
    """Of the tree as it is now. Only what has changed is compiled again."""
    builder = _system("builder", repository, ["passwd"])
    _inside(builder, "mkdir -p /drover; find /drover -mindepth 1 -maxdepth 1 ! -name build -exec rm -r {} +")
    _run("sh", "-c", 'git ls-files -z | xargs -0 cp -p --parents -t "$0"', builder / "drover")
    _inside(builder, "/drover/tools/package deb")
    return sorted((builder / "drover/build/packages").glob("*.deb"))


def build(repository: str) -> None:
    node = PLACE / "node"
    shutil.rmtree(node, ignore_errors=True)
    _run("cp", "-a", _system("bare", repository, SYSTEM), node)
    # Emulated, each boot would spend 40 s on the profiles of programs that are not installed.
    _run("find", node / "etc/apparmor.d", "-maxdepth", 1, "-type", "f", "-delete")
    _run("cp", *_packages(repository), node / "root")
    _run("cp", ROOT / "build/cluster/numbers", node / "usr/local/bin")
    # By Debian's shell: busybox's would take its own programs for the system's.
    (node / "serve").write_text("#!/bin/sh\n" + (ROOT / "tests/vm/guest/serve").read_text())
    (node / "etc/systemd/system/serve.service").write_text(UNIT)
    _inside(node, """apt-get -q update; apt-get -qy install libpam-systemd /root/*.deb
                     useradd -m anna; rm /etc/hostname; chmod +x /serve
                     systemctl add-wants multi-user.target serve""")
    for file in (KERNEL, INITRD):
        shutil.copy(node / file.name, file)
    DISK.unlink(missing_ok=True)
    _run("mke2fs", "-q", "-t", "ext4", "-d", node, DISK, "3G")
    shutil.rmtree(node)
