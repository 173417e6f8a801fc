"""A node of a lab on which systemd is up, as on a real machine: for what it starts and stops."""

import subprocess

from lab import wait_until

# What would change the machine that the lab is on: its devices, its modules, /proc/sys.
NOT_HERE = ("systemd-sysctl", "systemd-binfmt", "systemd-modules-load", "systemd-udevd",
            "systemd-udev-trigger")
# /proc/sys is read-only until systemd is up, which would make the whole machine's limits wider. After that
# guests have to see all of /proc.
BOOT = """
mount --make-rprivate / && mount -t proc proc /proc &&
mount --bind /proc/sys /proc/sys && mount -o remount,bind,ro /proc/sys || exit 1
# systemd has the control groups of version 2 only, which are the lab's own. How much CPU time the node has
# may be said in version 1.
groups=/sys/fs/cgroup
if [ -d $groups/unified ]; then
  mkdir -p /run/cpu /run/unified && mount --move $groups/cpu /run/cpu &&
  mount --move $groups/unified /run/unified && umount --recursive $groups &&
  mount --move /run/unified $groups || exit 1
fi
# systemd looks there to see whether groups can be frozen, although its own are further down.
mkdir -p $groups/init.scope
for unit in "$@"; do ln -sf /dev/null /etc/systemd/system/$unit.service; done
rm -f /etc/systemd/system/*.wants/*
exec env -i container=moslab PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --unit=basic.target
"""
# Makes the tree at /mnt the root, with the node's name and devices. Its changes are kept in memory.
CHANGE_ROOT = """
mount --make-rprivate / && mkdir /tmp/upper /tmp/work /tmp/root &&
mount -t overlay -o lowerdir=/mnt,upperdir=/tmp/upper,workdir=/tmp/work system /tmp/root && cd /tmp/root &&
cp /etc/hosts /etc/hostname etc && : >etc/resolv.conf && mount -t tmpfs -o mode=755 run run &&
mount --rbind /dev dev && mount --rbind /sys sys && mount -t proc proc proc &&
pivot_root . mnt && hash -r && umount --lazy /mnt || exit 1
"""


class SystemdNode:
    """Commands run as on a machine of its own, `lab.exec` beside it does not see its processes."""

    def __init__(self, lab, name, tree=None):
        """It boots this machine's files, or the root `tree`."""
        self.lab, self.name = lab, name
        if tree:
            lab.attach(name, str(tree), "/mnt")
        lab.popen(name, ["unshare", "--pid", "--mount", "--fork", "--kill-child",
                         "sh", "-c", CHANGE_ROOT + BOOT if tree else BOOT, "sh", *NOT_HERE],
                  stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.init = wait_until(
            lambda: lab.exec(name, ["pgrep", "-o", "-x", "systemd"], check=False).stdout.strip(),
            what="systemd has started")
        wait_until(lambda: self.run("systemctl", "is-active", "basic.target", check=False).returncode == 0,
                   timeout=60, every=0.2, what=f"{name} has booted")
        self.run("umount", "--lazy", "/proc/sys")

    def command(self, *argv, user=None):
        rights = ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"] if user else []
        return ["nsenter", "-t", self.init, "-p", "-m", *rights, *argv]

    def run(self, *argv, user=None, **kw):
        return self.lab.exec(self.name, self.command(*argv, user=user), **kw)

    def out(self, *argv, **kw):
        return self.run(*argv, **kw).stdout.strip()

    def popen(self, *argv, user=None, **kw):
        return self.lab.popen(self.name, self.command(*argv, user=user), **kw)

    def is_active(self, unit):
        return self.run("systemctl", "is-active", unit, check=False).stdout.strip() == "active"
