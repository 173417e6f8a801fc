"""Nodes on which only a task's tracer may force writes through its mem file (CONFIG_PROC_MEM_FORCE_PTRACE)."""

import pytest

from machines import Network
from nodes import found_cluster, wait_for
from numbered_job import PROGRAMS

pytestmark = pytest.mark.slow


def test_the_blocked_write_of_a_filtered_thread_is_completed(network: Network) -> None:
    home, other = (network.machine(name, kernel="6.1", options="proc_mem.force_override=ptrace")
                   for name in ("desk", "away"))
    network.up(home, other)
    found_cluster([home, other], with_loadd=False)
    home.run("cd /usr/local/bin; cat >filtered; chmod 755 filtered", data=(PROGRAMS / "filtered").read_bytes())
    job = home.start("cd; mkfifo go; echo thread | mosrun -l filtered 0 2>&1 >out | (cat go; wc -c)", user="anna")
    wait_for(lambda: home.out("grep -s '^1 0x2 ' /proc/$(pidof filtered)/task/*/syscall", check=False), "it writes")
    for target in "away", "home":
        home.run(f"mosmigrate $(pidof filtered) {target}")
    home.run(": >/home/anna/go")
    assert int(job.wait(60).stdout) == 1 << 20
