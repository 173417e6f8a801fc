"""The cluster tests themselves, in a virtual machine that has this one's files: with Debian's kernel,
Yama, AppArmor, and CPUs of which two are a core."""

import os
import re

import pytest

from machines import CPU, ROOT

pytestmark = pytest.mark.slow

# Others by DROVER_SUITE="test_a.py test_b.py", or all that there are: DROVER_SUITE=test_*.py
FILES = os.environ.get("DROVER_SUITE",
                       "test_first_steps.py test_confinement.py test_stops.py test_memory_model.py")
# An emulated CPU is so many times slower than the tests expect.
PATIENCE = 8
MOUNT = """set -e
echo 1 >/proc/sys/kernel/yama/ptrace_scope
mkdir /host /written /all
mount -t 9p -o trans=virtio,version=9p2000.L,ro,cache=loose,msize=512000 host /host
mount -t tmpfs -o size=60% tmpfs /written
mkdir /written/files /written/work
mount -t overlay -o lowerdir=/host,upperdir=/written/files,workdir=/written/work overlay /all
[ -e /dev/fd ] || ln -s /proc/self/fd /dev/fd
for tree in proc sys dev; do mount --rbind /$tree /all/$tree; done
for tree in tmp run var/tmp; do mount -t tmpfs -o mode=1777 tmpfs /all/$tree; done
"""


@pytest.fixture(scope="module")
def machine(network):
    """What run_inside needs."""
    one = network.machine("suite", kernel="6.1-suite", memory=3000, cpus="8,cores=4,threads=2",
                          cpu=f"{CPU},vendor=GenuineIntel", devices=[
                              "-virtfs", "local,path=/,mount_tag=host,security_model=none,"
                                         "readonly=on,multidevs=remap"])
    network.up(one)
    one.run(MOUNT)
    return one


def run_inside(machine, script, timeout):
    """Runs a script with the files of this machine for its root."""
    machine.write("/all/tmp/script", script)
    return machine.run("exec unshare -m sh -c 'cd /all; pivot_root . mnt; umount -l /mnt; "
                       "exec chroot . /bin/bash /tmp/script' 2>&1", check=False, timeout=timeout).stdout


@pytest.mark.timeout(7200)
@pytest.mark.parametrize("files", [FILES, "test_personal_tasks.py test_other_kernels.py"],
                         ids=["installed", "personal"])
def test_the_cluster_tests_pass(machine, files):
    told = run_inside(machine, f"""
export PATH={ROOT}/build/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
export PYTHONPATH=tests/cluster PYTHONDONTWRITEBYTECODE=1 DROVER_TEST_PATIENCE={PATIENCE}
cd {ROOT} && for name in {files}; do ls tests/cluster/*/$name; done >/tmp/files &&
/usr/bin/python3 -m pytest -p no:cacheprovider --timeout {300 * PATIENCE} --tb=short -v \
  --first-parameters -m "not slow and not matrix and not alone" \
  $(cat /tmp/files) | tee /dev/console
""", timeout=7200)
    print(told)
    assert re.search(r"^=+ \d+ passed(, \d+ (skipped|deselected))* in .*=$", told, re.M), told[-3000:]
