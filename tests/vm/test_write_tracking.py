"""Pre-copy by soft-dirty bits, as on Debian 12's kernel, and on one whose mremap keeps the marks of pages."""

import json

import pytest

from machines import PATIENCE, ROOT
from nodes import found_cluster, wait_for
from numbered_job import ASK_AGAIN

OLD, NEW = "linux-6-1", "linux-6-12"
ROUND_TRIPS = 8


@pytest.fixture(scope="module")
def nodes(network):
    """By name."""
    machines = [network.machine(OLD, kernel="6.1"), network.machine(NEW, kernel="6.12")]
    network.up(*machines)
    found_cluster(machines, conf=["pre-copy-from-kb = 1"], with_loadd=False)
    for machine in machines:
        machine.run("cat >/bin/self_check; chmod +x /bin/self_check",
                    data=(ROOT / "build" / "cluster" / "self_check").read_bytes())
    return {machine.name: machine for machine in machines}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("name, other", [(OLD, NEW), (NEW, OLD)])
def test_no_page_is_stale(nodes, name, other):
    home = nodes[name]
    running = home.start("cd; until [ -e enough ]; do sleep 1; done | mosrun self_check 1 other >out 2>&1",
                         user="anna")
    pid = wait_for(lambda: home.out("head -n 1 /home/anna/out", check=False), "its pid")
    for target in [other, "home"] * ROUND_TRIPS:
        done = home.run(f"mosmigrate {pid} {target}", user="anna", check=False)
        if "another process is writing" in done.stderr:
            # It leaves while the writer rests, so that homecomings meet that, too.
            done = home.run(f"writer=$(cat /proc/{pid}/task/{pid}/children); trap 'kill -CONT $writer' EXIT; "
                            f"kill -STOP $writer; mosmigrate {pid} {target}", user="anna", check=False)
        assert done.returncode == 0 or ASK_AGAIN.search(done.stderr), done.stderr
    home.run("touch /home/anna/enough")
    running.wait(PATIENCE)
    assert home.out("cat /home/anna/out") == f"{pid}\n0 wrong"
    pre_copied = {move["from"] for move in json.loads(home.out("mosstat --json --moves")) if move["rounds"] > 0}
    assert OLD in pre_copied
