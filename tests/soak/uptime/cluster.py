"""A lab of three nodes with the default settings. All jobs have their home on n1."""

import hashlib
import json
import re
import shutil
import struct
import subprocess
from collections import Counter
from pathlib import Path

from lab import MOSLAB, Lab, wait_until
from spreading import Cluster as Gossip
from workload import USERS

WORK = "/home/work"
TASK_OUTCOME = re.compile(r"task \d+ \(.*?\) on \S+: (committed|discarded|failed)")
MOST_RECORDS = 20_000


def fill_records_of_programs(lab: Lab) -> None:
    """Restarts home's loadd with all the records that it has room for, since an hour would fill only a third of them.
    The file has format 2 of loadd/program_store.cpp, which needs no protobuf."""
    names = [f"old-{number}".encode() for number in range(MOST_RECORDS)]
    stored = struct.pack("<I", 2) + b"".join(struct.pack(f"<II{len(name)}s120x", 1000, len(name), name)
                                             for name in names)
    lab.exec("n1", ["pkill", "-KILL", "-x", "loadd"])
    wait_until(lambda: not lab.processes("n1", ["loadd"]), what="loadd has exited")
    lab.exec("n1", ["sh", "-c", "cat >/var/lib/drover/programs"], input=hashlib.sha256(stored).digest() + stored,
             text=False)
    subprocess.run([MOSLAB, "exec", "--system", "--name", lab.name, "n1", "--", "sh", "-c",
                    "loadd </dev/null >>/var/log/drover/loadd.log 2>&1 &"], check=True, timeout=60)
    wait_until(lambda: lab.exec("n1", ["mosmon", "--once"], check=False).returncode == 0, what="loadd answers")
    assert "programs" not in lab.read("n1", "/var/log/drover/loadd.log"), "loadd has not loaded the records"


class Cluster:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        fill_records_of_programs(lab)
        Gossip(lab)
        lab.exec("n1", ["install", "-d", "-m", "1777", WORK])

    def in_new_directory(self, name: str, script: str) -> list[str]:
        """The command that runs a shell script in a new directory, and removes that unless the script fails."""
        return ["env", "--default-signal", "-C", WORK, "sh", "-ec",
                f"mkdir {name}; cd {name}\n{script}\ncd ..; rm -r {name}"]

    def roots(self) -> dict[str, Path]:
        """The root directories of the nodes that are on, as this machine sees them."""
        return {node: Path(f"/proc/{status['init']}/root") for node, status in self.lab.status().items()
                if status["daemon"]}

    def places(self) -> dict[int, str]:
        """The node of each process of a job."""
        return {job["pid"]: job["where"] for job in json.loads(self.lab.out("n1", ["mosps", "--json"]))}

    def move(self, pid: int, node: str) -> None:
        """Tries to move a process of the first user."""
        self.lab.exec("n1", ["mosmigrate", pid, node], user=USERS[0], check=False)

    def task_outcomes(self) -> Counter[str]:
        log = self.roots()["n1"] / "var/log/drover/migrated.log"
        return Counter(TASK_OUTCOME.findall(log.read_text(errors="replace")))

    def keep_logs(self, directory: Path) -> None:
        directory.mkdir(exist_ok=True)
        for node, root in self.roots().items():
            for log in (root / "var/log/drover").glob("*.log"):
                shutil.copyfile(log, directory / f"{node}-{log.name}")
