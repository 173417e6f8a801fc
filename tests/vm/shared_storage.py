"""Cluster file systems for machines that have the kernel 6.1-shared and the archives ocfs2 and glusterfs."""

from pathlib import Path

from machines import PATIENCE, Machine

# What the init script of ocfs2-tools would do. No machine is fenced for being slow, or for a test's pause.
O2CB = """set -e
mount -t configfs configfs /sys/kernel/config
mkdir /dlm /ocfs2
ln -s /proc/mounts /etc/mtab
mount -t ocfs2_dlmfs dlmfs /dlm
ln -s /usr/local/bin/ocfs2_hb_ctl /sbin/
echo o2cb >/sys/fs/ocfs2/cluster_stack
o2cb register-cluster lab
echo 300000 >/sys/kernel/config/cluster/lab/idle_timeout_ms
echo 151 >/sys/kernel/config/cluster/lab/heartbeat/dead_threshold
"""
GLUSTER_CACHES = ["write-behind", "quick-read", "open-behind", "stat-prefetch"]
# With the page cache, programs lose the updates of a writer whose clock is behind, also without Drover.
GLUSTER_UNCACHED = "--attribute-timeout=0 --entry-timeout=0 --direct-io-mode=enable"


def shared_disk(file: Path) -> list[str]:
    """Makes an empty one, and gives QEMU's options for each machine that has it."""
    with open(file, "wb") as disk:
        disk.truncate(512 << 20)
    return ["-drive", f"file={file},format=raw,if=virtio,cache=unsafe,file.locking=off"]


def mount_ocfs2(machines: list[Machine]) -> None:
    """Their shared disk, at /ocfs2."""
    members = "".join(f"o2cb add-node --ip {machine.address} lab {machine.name}; " for machine in machines)
    for machine in machines:
        machine.run(f"set -e; mkdir /etc/ocfs2; o2cb add-cluster lab; {members}{O2CB}")
    machines[0].run(f"mkfs.ocfs2 -q -b 4K -N {len(machines)} -J size=16M /dev/vda")
    for machine in machines:
        machine.run("mount.ocfs2 /dev/vda /ocfs2 && chmod 777 /ocfs2")


def mount_glusterfs(server: Machine, clients: list[Machine]) -> None:
    """A volume with the default options at /gluster, and one without caches at /gluster-uncached."""
    for machine in {server, *clients}:
        machine.run("mkdir -p /var/log/glusterfs /var/lib/glusterd /var/tmp /run/gluster /gluster /gluster-uncached;"
                    f"printf '127.0.0.1 localhost\\n{machine.address} {machine.name}\\n' >/etc/hosts")
    # It needs extended attributes that tmpfs lacks.
    server.run("set -e; mkdir /bricks; truncate -s 256M /tmp/bricks; mke2fs -F /tmp/bricks;"
               "mount -t ext4 -o loop /tmp/bricks /bricks; glusterd")
    for volume, options in ("gluster", ""), ("gluster-uncached", GLUSTER_UNCACHED):
        server.run(f"gluster volume create {volume} {server.address}:/bricks/{volume} force")
        if options:
            server.run(f"gluster volume set {volume} " + " ".join(f"performance.{name} off" for name in GLUSTER_CACHES))
        server.run(f"gluster volume start {volume}", timeout=2 * PATIENCE)
        for client in clients:
            client.run(f"glusterfs -s {server.address} --volfile-id {volume} {options} /{volume} && "
                       f"chmod 777 /{volume}")
