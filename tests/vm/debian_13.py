"""Disks with Debian 13 as people have it: with Drover's packages as tools/package builds them there, or with
the archive of this machine."""

import shutil
import subprocess
from pathlib import Path

from machines import ROOT, VM, Machine

PLACE = VM / "debian-13"
DISK, KERNEL, INITRD = PLACE / "disk", PLACE / "vmlinuz", PLACE / "initrd.img"
ARCHIVE_DISK, SELINUX_DISK = PLACE / "archive-disk", PLACE / "selinux-disk"
SYSTEM = ["systemd-sysv", "udev", "dbus", "apparmor", "dkms", "linux-image-cloud-amd64",
          "linux-headers-cloud-amd64", "iproute2", "procps", "busybox-static"]
# Debian 13's GCC and CMake are too old for the tree. Without its dependencies, conda-forge's GCC uses Debian's libc.
COMPILER = ["gcc_impl_linux-64=16", "gxx_impl_linux-64=16", "libgcc-devel_linux-64=16", "libstdcxx-devel_linux-64=16",
            "binutils_impl_linux-64", "ld_impl_linux-64", "libgcc", "libstdcxx"]
WITH_TOOLS = """for name in cc gcc c++ g++; do
  printf '#!/bin/sh\\nexec /opt/gcc/bin/x86_64-conda-linux-gnu-%s --sysroot=/ "$@"\\n' $name >/usr/local/bin/$name
  chmod +x /usr/local/bin/$name
done
ln -sf /opt/cmake/bin/cmake /usr/local/bin; echo /opt/gcc/lib >/etc/ld.so.conf.d/gcc.conf; ldconfig
PATH=/usr/local/bin:$PATH"""
# What guest/init does for other machines. The kernel's command line gives systemd the address.
UNIT = """[Service]
ExecStartPre=sh -c 'ip link set eth0 up && ip address replace $ADDRESS/24 dev eth0'
ExecStart=busybox nc -ll -p 7 -e /serve
Restart=always
RestartSec=3
"""
WITH_ARCHIVE = """apt-get -qy install --no-install-recommends libpam-systemd openssh-server chrony
systemctl disable chrony
printf '%s\\n' 'server 10.78.0.1 iburst' 'makestep 1 3' 'local stratum 5' allow >/etc/chrony/chrony.conf
cd /root; tar -xf *.tar.gz; mkdir -p .ssh; cd .ssh
ssh-keygen -t ed25519 -N '' -f id_ed25519; cp id_ed25519.pub authorized_keys
echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >known_hosts"""
# The test's commands come through ssh, which gives them the context of a login.
WITH_SELINUX = """apt-get -qy install --no-install-recommends selinux-policy-default
sed -i s/^SELINUX=.*/SELINUX=enforcing/ /etc/selinux/config
sed -i 's/^ExecStart=/&ssh localhost /' /etc/systemd/system/serve.service"""
LABEL = "setfiles -F -e /dev -e /proc /etc/selinux/default/contexts/files/file_contexts /"


def deploy(one: Machine, two: Machine) -> None:
    """Makes a cluster of two machines that have the archive."""
    one.run("/root/same_clock </dev/null >/dev/null 2>&1 &")
    two.run(f"/root/same_clock {one.address}")
    one.run(f"/root/drover-*/install --init && mosctl deploy {two.address}", timeout=600)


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
    for prefix, packages in (("opt/gcc", ["--no-deps", *COMPILER]), ("opt/cmake", ["cmake"])):
        if not (builder / prefix / "bin").exists():
            _run("micromamba", "create", "-qy", "-p", builder / prefix, "-c", "conda-forge", *packages)
    _inside(builder, "mkdir -p /drover; find /drover -mindepth 1 -maxdepth 1 ! -name build -exec rm -r {} +")
    _run("sh", "-c", 'git ls-files -z | xargs -0 cp -p --parents -t "$0"', builder / "drover")
    _inside(builder, f"{WITH_TOOLS}; /drover/tools/package deb")
    return sorted((builder / "drover/build/packages").glob("*.deb"))


def build(repository: str) -> None:
    _build_disk(DISK, repository, _packages(repository), "apt-get -qy install libpam-systemd /root/*.deb")


def build_with_archive(repository: str) -> None:
    """It is unpacked in /root. Root can log in from one machine to another. NTP is off; its server would be the
    first machine."""
    _run("tools/package", "archive")
    files = [*ROOT.glob("build/packages/*.tar.gz"), ROOT / "build/vm-programs/same_clock"]
    _build_disk(ARCHIVE_DISK, repository, files, WITH_ARCHIVE)
    _build_disk(SELINUX_DISK, repository, files, f"{WITH_ARCHIVE}\n{WITH_SELINUX}", last=LABEL)


def _build_disk(disk: Path, repository: str, files: list[Path], script: str, last: str = "") -> None:
    node = PLACE / "node"
    shutil.rmtree(node, ignore_errors=True)
    _run("cp", "-a", _system("bare", repository, SYSTEM), node)
    # Emulated, each boot would spend 40 s on the profiles of programs that are not installed.
    _run("find", node / "etc/apparmor.d", "-maxdepth", 1, "-type", "f", "-delete")
    _run("cp", *files, node / "root")
    _run("cp", ROOT / "build/cluster/numbers", node / "usr/local/bin")
    # By Debian's shell: busybox's would take its own programs for the system's.
    (node / "serve").write_text("#!/bin/sh\n" + (ROOT / "tests/vm/guest/serve").read_text())
    (node / "etc/systemd/system/serve.service").write_text(UNIT)
    _inside(node, f"""apt-get -q update; {script}
                     useradd -m anna; rm /etc/hostname; chmod +x /serve
                     systemctl add-wants multi-user.target serve
                     {last}""")
    for file in (KERNEL, INITRD):
        shutil.copy(node / file.name, file)
    disk.unlink(missing_ok=True)
    _run("mke2fs", "-q", "-t", "ext4", "-d", node, disk, "3G")
    shutil.rmtree(node)
