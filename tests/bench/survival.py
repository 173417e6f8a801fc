"""What becomes of a workload when nodes are switched off."""

import json
import random
import re
import time
from dataclasses import dataclass
from pathlib import Path

from office import FAST, LONGEST_RUN_SECONDS, USER, Figures, Office

WORKLOADS = ["ninja", "futures"]


@dataclass
class Run:
    seconds: float
    kills: int
    printed: str
    losses: list[str]  # what deputies have logged


def run(lab: Office, name: str, moments: list[float], dice: random.Random) -> Run:
    """At each moment, or as soon after it as there is one, a node that has a guest is switched off."""
    lab.make_work_directory()
    log = Path(f"/proc/{lab.status()['n1']['init']}/root/var/log/drover/migrated.log")
    logged = len(log.read_text())
    job = lab.popen("n1", lab.command_of(name, "mosrun"), user=USER)
    began = time.monotonic()
    killed: list[str] = []
    losses: list[str] = []
    while job.poll() is None and not losses:
        time.sleep(0.1)
        if len(killed) < len(moments) and time.monotonic() - began >= moments[len(killed)]:
            places = {one["where"] for one in json.loads(lab.out("n1", ["mosps", "--json"]))}
            if hosts := sorted(places - {"n1", *killed}):
                killed.append(dice.choice(hosts))
                lab.kill(killed[-1])
        losses = re.findall(r"the process was running on .*", log.read_text()[logged:])
        if time.monotonic() - began > LONGEST_RUN_SECONDS:
            losses.append(f"it hangs after the kills of {killed}")
    seconds = time.monotonic() - began
    if losses:  # a pool may wait for its worker for ever
        lab.exec("n1", ["pkill", "-KILL", "-u", USER], check=False)
    return Run(seconds, len(killed), job.communicate()[0], losses)


def survival(name: str, sources: Path, number: int) -> Figures:
    """If the run fails, all its kills count as failed."""
    dice = random.Random(f"{name} {number}")
    with Office(sources, FAST) as lab:
        unbroken = run(lab, name, [], dice)
        if "status 0" not in unbroken.printed:
            raise RuntimeError(f"the workload has failed: {unbroken.printed}")
        moments = [dice.uniform(0, unbroken.seconds) for _ in lab.nodes[1:]]
        done = run(lab, name, sorted(moments), dice)
    is_right = not done.losses and done.printed == unbroken.printed
    return {"kills": done.kills, "survived": done.kills * is_right, "wrong": int(not is_right and not done.losses),
            "losses": done.losses, "printed": done.printed}
