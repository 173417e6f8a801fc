"""Xen: the jobs of a Dom0 use its DomUs' CPUs by themselves, and come home when one is shut down."""

import json

import pytest

from lab import wait_until
from machines import PATIENCE, ROOT
from nodes import found_cluster, known_nodes, wait_for

pytestmark = pytest.mark.slow

# Calls home for each 20,000 numbers only.
COUNTS = "while [ ! -e /tmp/enough ]; do n=0; while [ $n -lt 20000 ]; do n=$((n+1)); done; done; echo counted"
# What systemd does with drover-drain.service. The kernel starts it outside of init's root.
SHUT_DOWN = """#!/bin/busybox sh
/bin/busybox mkdir -p /kernels && /bin/busybox mount -t proc proc /kernels
exec /bin/busybox chroot /kernels/1/root /bin/sh -c \
  'export PATH=/usr/local/bin:/bin STATE_DIRECTORY=/tmp; drain-node; poweroff -f'
"""


def places(dom0):
    return sorted(job["where"] for job in json.loads(dom0.out("mosps --json")))


@pytest.mark.timeout(900)
def test_jobs_spread_and_come_home_from_a_domu_that_is_shut_down(network):
    dom0 = network.dom0("dom0", memory=2048, cpus=3)
    network.up(dom0)
    domus = [dom0.create(name, memory=384) for name in ("u1", "u2")]
    for domu in domus:
        network.join(domu)
        domu.wait_until_up()
        domu.write("/usr/local/bin/drain-node", (ROOT / "tools/install/drain-node").read_text())
        domu.write("/shut-down", SHUT_DOWN)
        domu.run("chmod +x /usr/local/bin/drain-node /shut-down; "
                 "echo /shut-down >/proc/sys/kernel/poweroff_cmd")
    found_cluster([dom0, *domus], ["physical-host = xen"])
    wait_for(lambda: len(known_nodes(dom0)) == 3, "the Dom0 knows all")
    # One for each CPU. An emulated deputy costs more than a part of a CPU saves, so loadd would recall its job.
    jobs = [dom0.start(f"exec mosrun sh -c '{COUNTS}'", user="anna") for _ in range(3)]
    # To ask takes the Dom0 seconds.
    wait_until(lambda: {"u1", "u2"} <= set(places(dom0)), timeout=2 * PATIENCE, every=5,
               what="both DomUs have their share")
    dom0.run("xl shutdown -w u1")
    after = places(dom0)
    assert len(after) == len(jobs) and "u1" not in after
    dom0.run("touch /tmp/enough")
    for job in jobs:
        done = job.wait(PATIENCE)
        assert (done.returncode, done.stdout) == (0, "counted\n"), done.stderr
