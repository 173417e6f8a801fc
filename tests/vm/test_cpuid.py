"""CPUID on a node that can trap it. QEMU cannot, but Xen does it for its guests on any CPU."""

import subprocess

import pytest

from machines import VM, XEN_PVH_CPU
from real_node import Evaluating, RealNode

pytestmark = pytest.mark.slow

# Linux looks for the feature only on Intel's CPUs, and QEMU runs Xen's guests only on AMD's.
ANNOUNCES = """#include <linux/module.h>
static int __init announce(void) { set_cpu_cap(&boot_cpu_data, X86_FEATURE_CPUID_FAULT); return 0; }
module_init(announce);
MODULE_LICENSE("GPL");
"""
# EBX of leaves 0 and 7: the vendor, and features.
QUESTIONS = ["run('53 31c0 0fa2 89d8 5b c3')", "run('53 b807000000 31c9 0fa2 89d8 5b c3')"]


@pytest.fixture
def module(tmp_path):
    release = (VM / "kernels/6.1/release").read_text()
    (tmp_path / "announces.c").write_text(ANNOUNCES)
    (tmp_path / "Kbuild").write_text("obj-m := announces.o\n")
    subprocess.run(["make", "-C", VM / f"headers/{release}/usr/src/linux-headers-{release}", f"M={tmp_path}",
                    "modules", "CONFIG_DEBUG_INFO_BTF_MODULES="], check=True, capture_output=True)
    return (tmp_path / "announces.ko").read_bytes()


def test_it_answers_as_at_home_in_every_thread_and_the_program_sees_no_signal(network, module):
    dom0 = network.dom0("dom0", cpu=XEN_PVH_CPU)
    network.up(dom0)
    domu = dom0.create("u1", kind="pvh")
    network.join(domu)
    domu.wait_until_up()
    domu.run("cat >/announces.ko && insmod /announces.ko", data=module)
    with RealNode([domu]) as home:
        domu.run("killall loadd")
        job = Evaluating(home, "-l", "--cpu", "x86-64")
        at_home = [job(question) for question in QUESTIONS]
        job("guard(signal.SIGSEGV)")
        home.move(job.pid, "u1")
        assert [job(question) for question in QUESTIONS] == at_home
        assert job(f"in_thread(lambda: {QUESTIONS[1]})") == at_home[1]
        assert job("try_guard(signal.SIGSEGV)") == "blocked handled None"
        assert home.homecomings(job.pid) == []
