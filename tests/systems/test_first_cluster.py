"""From a built clone to a job on three machines, in three commands. It prints how long each takes."""

import json
import time
from collections.abc import Callable
from pathlib import Path

from systems import System


def test_three_commands_spread_a_job_over_two_releases_of_debian(boot: Callable[..., list[System]],
                                                                 tree: Path) -> None:
    home, *_ = boot("oldest", "newest", "oldest")
    for command in (f"sudo {home.receive(tree, '/home/anna')}/install --init",
                    "mosctl deploy n2 n3",
                    "seq 6 | mosrun xargs -P6 -n1 perl -e '$sum += $_ for 1 .. 100_000_000; print qq($sum\\n)'"):
        began = time.monotonic()
        printed = home.anna(command).stdout
        print(f"{time.monotonic() - began:.0f} s: {command}")
    assert printed == "5000000050000000\n" * 6
    report = json.loads(home.anna("mosstat --last --json").stdout)
    assert {node for used in (report["cpu_s"], report["tasks"]["cpu_s"]) for node in used if used[node] > 0} == \
        {"n1", "n2", "n3"}
