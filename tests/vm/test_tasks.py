"""Tasks between machines with Linux 6.1, whose FUSE has no passthrough."""

import json

import pytest

from machines import Network
from nodes import found_cluster, wait_for

pytestmark = pytest.mark.slow

# Often enough for a program to be passed through, where the kernel can.
BATCH = "xargs -P2 -n1 /bin/sh -c 'mkdir $0; sort -r ../input | gzip > $0/f; ln -s f $0/l; echo $0 >> log; hostname'"
RESULT = "sort log; for f in */l; do zcat $f | md5sum; done"


def test_tasks_commit_without_passthrough(network: Network) -> None:
    home, node = (network.machine(name, kernel="6.1") for name in ("pc", "rack"))
    network.up(home, node)
    found_cluster([home, node])
    home.run("same_clock </dev/null >/dev/null 2>&1 &")
    node.run(f"same_clock {home.address}")
    home.run("seq 20000 > /tmp/input")

    def run(launcher: str) -> str:
        return home.out(f"cd $(mktemp -d); : > log; seq 6 | {launcher} {BATCH}; {RESULT}", user="anna")

    def last_tasks() -> dict[str, int]:
        return json.loads(home.out("mosstat --last --json", user="anna"))["tasks"]

    def is_taskd_up() -> bool:
        home.run("mosrun --tasks=all -r rack xargs /bin/true < /dev/null", user="anna")
        return last_tasks()["committed"] == 1

    # The first job starts taskd, and waits for it for a second only. An emulated CPU can take longer.
    wait_for(is_taskd_up, "taskd catches commands")
    assert run("mosrun --tasks=all -r rack") == run("")
    counts = last_tasks()
    assert (counts["committed"], counts["discarded"]) == (6, 0), home.out("cat /var/log/drover/migrated.log")
