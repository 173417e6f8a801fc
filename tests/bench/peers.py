"""A Python pool under mosrun, beside the same work in Dask and Ray, and on one large node."""

import os
import subprocess
import sys
from pathlib import Path

from gains import Runs, agreeing, in_turns
from office import FAST, NODE_CPUS, NODES, PATH, USER, Figures, Office

# All ways run this environment's Python. A lab's nodes see nothing below /home, /root, /var and /tmp.
ENVIRONMENT = Path(os.environ.get("DROVER_PEERS", "/opt/drover-peers"))
PEERS_PATH = f"{ENVIRONMENT}/bin:{PATH}"
POOLS = {"fine": ["SIZE=3600", "STEPS=90000"], "coarse": ["SIZE=250", "STEPS=1300000"]}
AWAIT_DASK = f"from distributed import Client; Client('n1:8786', timeout=60).wait_for_workers({NODES})"


def check_environment(driver: str) -> None:
    """Ends the program with one line if the peers cannot run."""
    if not all((ENVIRONMENT / "bin" / name).exists() for name in ("python3", "dask", "ray")):
        sys.exit(f"{driver}: {ENVIRONMENT}: no Python environment with Dask's distributed and Ray")


def pool_beside_peers(name: str, sources: Path, number: int) -> Figures:
    """Each system's cluster is up before its run, which is the first in that cluster."""
    runs: Runs = {}
    for way in in_turns(["cold", "large", "dask", "ray"], number):
        nodes, cpus = (1, NODES * NODE_CPUS) if way == "large" else (NODES, NODE_CPUS)
        with Office(sources, FAST, nodes, cpus, daemons=way == "cold") as lab:
            case = "futures"
            if way in ("dask", "ray"):
                (start_dask if way == "dask" else start_ray)(lab)
                case += f"-{way}"
            runs[way] = lab.run(case, *POOLS[name], *(["mosrun"] if way == "cold" else []), path=PEERS_PATH)
    return agreeing(runs)


def start_dask(lab: Office) -> None:
    run_on(lab, "n1", "setsid -f dask scheduler --host 10.77.0.1 --no-dashboard")
    for number, node in enumerate(lab.nodes, 1):
        run_on(lab, node, f"setsid -f dask worker n1:8786 --host 10.77.0.{number} --nworkers 1 --nthreads 1 "
                          "--no-nanny --no-dashboard")
    run_on(lab, "n1", f'python3 -c "{AWAIT_DASK}"')


def start_ray(lab: Office) -> None:
    for number, node in enumerate(lab.nodes, 1):
        role = "--head --include-dashboard false" if number == 1 else "--address 10.77.0.1:6379"
        run_on(lab, node, f"ray start {role} --node-ip-address 10.77.0.{number} --num-cpus 1 --num-gpus 0 "
                          "--object-store-memory 200000000 --disable-usage-stats")


def run_on(lab: Office, node: str, script: str) -> None:
    """What it leaves running ends with the lab."""
    lab.exec(node, ["env", "-i", "-C", "/tmp", "HOME=/tmp", f"PATH={PEERS_PATH}", "sh", "-c", script], user=USER,
             stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=120)
