"""What the benchmarks share: their surroundings, and the report."""

import json
import os
import platform
import re
import shlex
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests" / "cluster"))
from lab import BIN, Lab, wait_until  # noqa: E402, F401


def idle_nodes(lab):
    """How many nodes n1 hears of that have started and do nothing more."""
    known = lab.exec("n1", ["mosmon", "--json"], check=False)
    nodes = json.loads(known.stdout)["nodes"] if known.returncode == 0 else []
    return sum(node["state"] == "alive" and node["load"] < 0.1 for node in nodes)


def wait_for_idle(lab):
    wait_until(lambda: idle_nodes(lab) == len(lab.nodes), timeout=60, what="all nodes are known and idle",
               every=1)


def bar(what, value, limit, at_least=False):
    """One line of a table of bars; `value` is None when it was not measured."""
    met = None if value is None else (value >= limit if at_least else value <= limit)
    return {"what": what, "bar": f"{'>=' if at_least else '<='} {limit}",
            "value": None if value is None else round(value, 3), "met": met}


def cpu_model() -> str:
    cpu = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return cpu[1] if cpu else platform.machine()


def surroundings():
    commit = subprocess.run(["git", "-C", ROOT, "describe", "--always", "--dirty"],
                            capture_output=True, text=True, check=False).stdout.strip()
    return {"date": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()),
            "command": shlex.join([f"tests/bench/{Path(sys.argv[0]).name}", *sys.argv[1:]]),
            "kernel": platform.release(), "cpu": cpu_model(),
            "cpus": os.cpu_count(), "commit": commit or None,
            "load_before": [round(load, 2) for load in os.getloadavg()]}


def report(name, result):
    """Prints the result and writes it to build/bench/NAME.json."""
    result["surroundings"]["load_after"] = [round(load, 2) for load in os.getloadavg()]
    text = json.dumps(result, indent=2)
    path = ROOT / "build" / "bench" / f"{name}.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text + "\n")
    print(text)


def say(text):
    print(f"{time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)


def check_ready(name, *programs):
    """Ends the program with one line when it cannot work."""
    if os.geteuid() != 0:
        sys.exit(f"{name}: it brings a lab up: run it as root")
    for program in ("moslab", "migrated", *programs):
        if not (BIN / program).exists():
            sys.exit(f"{name}: {BIN / program}: not built")
