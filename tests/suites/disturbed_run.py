"""One run of a suite on n1, whose processes are moved about, cut off and robbed of their nodes."""

import contextlib
import json
import random
import subprocess
from collections import Counter
from pathlib import Path
from typing import Any

from foreign_suites import Suite
from lab import Lab, wait_until

USER = 1000
OTHER_NODES = ["n2", "n3"]
SECONDS_TO_RECOVER = 120

Process = dict[str, Any]  # as mosps has it


def start(lab: Lab, suite: Suite, seed: int, log: Path, *under: str) -> subprocess.Popen[str]:
    with log.open("a") as output:
        return lab.popen("n1", ["env", "--default-signal", f"SEED={seed}", "HOME=/tmp", *under, "bash", "-c",
                                f"cd $(mktemp -d) && {suite.command}"], user=USER, stdout=output, stderr=output)


class DisturbedRun:
    """`counts` gets what was done, and what became of the processes on killed nodes."""

    def __init__(self, lab: Lab, suite: Suite, dice: random.Random, log: Path, counts: Counter[str]) -> None:
        self.lab, self.dice, self.log, self.counts = lab, dice, log, counts
        self.process = start(lab, suite, dice.randrange(1 << 16), log, "mosrun", "-l")
        # If one of its processes is lost: what it had printed by then. The rest means nothing.
        self.output_before_loss: str | None = None

    def is_over(self) -> bool:
        return self.output_before_loss is not None or self.process.poll() is not None

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def disturb(self, may_kill: bool) -> None:
        """A move, and perhaps an accident a moment later. A move may be refused."""
        if processes := [one for one in self._listed() if one["command"] not in ("bash", "sed")]:
            order = ["mosmigrate", self.dice.choice(processes)["pid"], self.dice.choice([*OTHER_NODES * 3, "home"])]
            self.counts["moves"] += self.lab.exec("n1", order, check=False).returncode == 0
        self._let_run(self.dice.choice([0.05, 0.3, 1.5]) * self.dice.random())
        hosts = sorted({one["where"] for one in self._listed()} & set(OTHER_NODES))
        accident = self.dice.random()
        if hosts and may_kill and accident < 0.4:
            self._kill(self.dice.choice(hosts))
        elif hosts and accident > 0.9:
            self.lab.cut("n1", self.dice.choice(hosts))
            self._let_run(self.dice.choice([0.5, 5]))
            self.lab.heal()
            self.counts["cuts"] += 1

    def clear_away(self) -> None:
        def is_clear() -> bool:
            pids = [one["pid"] for one in self._listed()]
            self.lab.exec("n1", ["kill", "-KILL", *pids], check=False)
            return not pids
        wait_until(is_clear, timeout=60, what="its processes have ended")

    def _kill(self, node: str) -> None:
        """The node stays off until mosps has the last state of its processes."""
        self.lab.kill(node)
        output = self.output()
        reported = {one["job"]: one["away_s"] for one in self._listed()}
        self._let_run(1.5)
        victims = [one for one in self._listed() if one["where"] == node]
        for victim in victims:
            if victim["protected"] and victim["away_s"] == reported.get(victim["job"]):
                victim["protected"] = self._next_report(victim)["protected"]
        self.lab.start(node)
        self.counts["kills"] += bool(victims)
        for victim in victims:
            fate = wait_until(lambda: self._fate_of(victim), timeout=SECONDS_TO_RECOVER, every=0.2,
                              what=f"the recovery of {victim['pid']} has ended")
            self.counts[f"{'protected' if victim['protected'] else 'unprotected'} {fate}"] += 1
            assert fate != "lost" or not victim["protected"], f"{victim['pid']} was called protected, and is lost"
            if fate == "lost":
                self.output_before_loss = output

    def _next_report(self, process: Process) -> Process:
        """After its node's last heartbeat, a deputy may take over two seconds. The old one if it has ended."""
        def newer() -> Process | None:
            now = next((one for one in self._listed() if one["job"] == process["job"]), None)
            if now is None or now["where"] != process["where"]:
                return process
            return now if now["away_s"] != process["away_s"] else None
        return dict(wait_until(newer, what="its deputy reports"))

    def _fate_of(self, victim: Process) -> str | None:
        for options in ([], ["--ended"]):
            for one in self._listed(*options):
                if one["job"] == victim["job"]:
                    is_recovered = one["recoveries"] > victim["recoveries"]
                    return "lost" if one["lost"] else "recovered" if is_recovered else "ended" if options else None
        return "ended"

    def _listed(self, *options: str) -> list[Process]:
        listed = json.loads(self.lab.out("n1", ["mosps", "--json", *options], user=USER))
        return [one for one in listed if "protected" in one]

    def _let_run(self, seconds: float) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(seconds)
