#!/usr/bin/python3
"""Runs a sweep of mixed lines on eight nodes, of which one is lost and one is paused on the way."""

import argparse
import json
import random
import subprocess
import sys
import time
from collections import Counter

from benchlib import BIN, Lab, check_ready, say, wait_for_idle
from office import USER, cpu_seconds

NODES, NODE_CPUS, NODE_MB, LINE_MB = 8, 0.2, 1000, 400
LOST, PAUSED = "n8", "n7"
WORK = "/var/tmp/sweep"
SAMPLE_SECONDS = 3


def mixed_lines(count: int, millions_per_second: float) -> list[str]:
    def burn(seconds: float, ballast_mb: int = 0) -> str:
        return f"./burn {round(seconds * millions_per_second)} ballast={ballast_mb} >> $PARALLEL_SEQ.out"
    chance = random.Random(1)
    kinds = {burn(0.5): 40, f"{burn(0.5)} && {burn(1)}": 30, burn(4, 10): 20, f"sleep 1; {burn(1)}": 7,
             f"{burn(0.2)}; exit 3": 3}
    return chance.choices(list(kinds), list(kinds.values()), k=count)


def logged_lines(lab: Lab) -> list[list[str]]:
    return [row.split("\t") for row in lab.exec("n1", ["cat", f"{WORK}/log"], check=False).stdout.splitlines()[1:]]


def most_lines_on_a_node(lab: Lab) -> int:
    """Of the nodes other than home, where every line starts."""
    jobs = json.loads(lab.out("n1", ["mosps", "--json"], user=USER))
    placed = {(job["where"], job["root_pid"]) for job in jobs if job["where"] != "n1"}
    return max(Counter(node for node, _ in placed).values(), default=0)


def watch(lab: Lab, sweep: subprocess.Popen[str], count: int) -> tuple[float, int]:
    """Gives the busy share of the CPUs that are open while lines wait, and the most lines on one node."""
    nodes, used, offered, most = list(lab.nodes), 0.0, 0.0, 0
    while sweep.poll() is None:
        began, before = time.monotonic(), sum(cpu_seconds(lab, node) for node in nodes)
        time.sleep(SAMPLE_SECONDS)
        most, done = max(most, most_lines_on_a_node(lab)), len(logged_lines(lab))
        if done < count - NODES * (NODE_MB // LINE_MB):
            used += sum(cpu_seconds(lab, node) for node in nodes) - before
            offered += len(nodes) * NODE_CPUS * (time.monotonic() - began)
        if done >= count / 3 and LOST in nodes:
            say(f"{LOST} is switched off")
            nodes.remove(LOST)
            lab.kill(LOST)
        if done >= count * 2 / 3 and PAUSED in nodes:
            say(f"{PAUSED} is paused")
            nodes.remove(PAUSED)
            lab.popen(PAUSED, ["mosctl", "pause", "1d"])
    return used / offered, most


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--lines", type=int, default=2000)
    count = parser.parse_args().lines
    check_ready("overnight.py", "loadd", "../cluster/burn")
    burn = BIN.parent / "cluster" / "burn"
    lines = mixed_lines(count, 500e3 / float(subprocess.check_output([burn, "500"]).split()[1]))
    with Lab(NODES, cpus=NODE_CPUS, report_cpus=4, memory=NODE_MB, loadd=True, pin=True) as lab:
        lab.exec("n1", ["sh", "-ec", f"install -d -o {USER} {WORK}; cp {burn} {WORK}"])
        lab.write("n1", f"{WORK}/lines", "\n".join(lines))
        wait_for_idle(lab)
        began = time.monotonic()
        sweep = lab.popen("n1", ["sh", "-c", f"cd {WORK}; mosrun -q -S 1000 -m {LINE_MB} --retries 1 --joblog log "
                                 "lines 2> errors"], user=USER)
        busy, most = watch(lab, sweep, count)
        rows = logged_lines(lab)
        say("\n" + lab.out("n1", ["mosstat", "--last"], user=USER))
    is_logged_once = sorted((int(row[0]), int(row[6])) for row in rows) == [
        (number, 3 if line.endswith("exit 3") else 0) for number, line in enumerate(lines, 1)]
    print(json.dumps({"seconds": round(time.monotonic() - began), "busy": round(busy, 3),
                      "most_reserved_mb": most * LINE_MB, "logged_once": is_logged_once,
                      "hosts": Counter(row[1] for row in rows)}))
    return 0 if is_logged_once and most * LINE_MB <= NODE_MB else 1


if __name__ == "__main__":
    sys.exit(main())
