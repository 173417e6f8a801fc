"""A lab in which the scripts in cases/ run, and what they need."""

import collections
import contextlib
import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from benchlib import ROOT, Lab, wait_for_idle
from personal_lab import ONLY_SSH

Figures = dict[str, Any]

NODES = 4
NODE_CPUS = 0.4
LONGEST_RUN_SECONDS = 1800
CASES = Path(__file__).resolve().parent / "cases"
USER = 1000
PATH = "/usr/lib/drover:/usr/bin:/bin"
# Debian's source of GNU awk, which is under the GPL.
GAWK = "pool/main/g/gawk/gawk_5.2.1.orig.tar.xz"
GAWK_SHA256 = "2337a0283b180ec1b9c727973a34781c6478b3ae9bcbdcca0a4dc49861d75a65"
# And of RE2, under the BSD license.
RE2 = "pool/main/r/re2/re2_20220601+dfsg.orig.tar.xz"
RE2_SHA256 = "3bc61251da3b0b97be40a8a127818c517c62516e4eda11fc901d29496663df54"

# On nodes of a lab. The first prints a key, which the second reads.
SSH_CLIENT = f"""[ -e /run/key ] || ssh-keygen -q -t ed25519 -N '' -f /run/key
chown {USER} /run/key
printf '%s\\n' 'User peer' 'IdentityFile /run/key' 'StrictHostKeyChecking no' 'UserKnownHostsFile /dev/null' \\
    'LogLevel error' >/etc/ssh/ssh_config
cat /run/key.pub"""
SSH_SERVER = """cat >/run/key.pub
[ ! -e /run/sshd ] || exit 0
mkdir /run/sshd; useradd -m -p '*' peer; ssh-keygen -q -t ed25519 -N '' -f /run/host-key
/usr/sbin/sshd -f /dev/null -h /run/host-key -o AuthorizedKeysFile=/run/key.pub"""


@dataclass(frozen=True)
class Network:
    rtt: float  # milliseconds
    rate: float  # megabits a second
    reported_cpus: int | None = None


FAST = Network(0.3, 1000)
# Four desktops of eight cores on a gigabit switch, twenty times slower.
OFFICE = Network(0.3, 50, 2)
FAR = Network(20, 10, 2)


def check_packages(driver, cases):
    """Ends the program with one line if the cases cannot run."""
    needed = {package for name in cases
              for package in re.search(r"^# Needs: (.*)", (CASES / name).read_text(), re.M).group(1).split()}
    needed |= {"distcc", "distcc-pump"} if {"gawk", "re2"} & set(cases) else set()
    listed = subprocess.run(["dpkg-query", "-W", "-f", "${db:Status-Abbrev}${Package}\n"],
                            capture_output=True, text=True, check=True).stdout
    if missing := sorted(needed - set(re.findall(r"^.i (.*)", listed, re.M))):
        sys.exit(f"{driver}: packages are missing: apt-get install {' '.join(missing)}")


def cpu_seconds(lab, node):
    """Of all that runs on a node, from its cgroup of version 1 or 2. Read from outside, which costs it nothing."""
    if not hasattr(lab, "inits"):
        lab.inits = {name: status["init"] for name, status in lab.status().items()}
    groups = Path(f"/proc/{lab.inits[node]}/root/sys/fs/cgroup")
    with contextlib.suppress(FileNotFoundError):
        return int((groups / "cpuacct" / "cpuacct.usage").read_text()) / 1e9
    return int(re.search(r"usage_usec (\d+)", (groups / "cpu.stat").read_text())[1]) / 1e6


def link_bytes(lab: Lab) -> tuple[int, int]:
    """What n1 has sent and received, with all headers."""
    lines = Path(f"/proc/{lab.status()['n1']['init']}/net/dev").read_text().splitlines()[2:]
    counts = [rest.split() for name, rest in (line.split(":") for line in lines) if name.strip() != "lo"]
    return sum(int(one[8]) for one in counts), sum(int(one[0]) for one in counts)


@contextlib.contextmanager
def sources_of_cases(cases: Collection[str]) -> Iterator[Path]:
    """A directory for Office."""
    with tempfile.TemporaryDirectory(prefix="drover-workloads-", dir="/var/tmp") as directory:
        sources = Path(directory)
        sources.chmod(0o755)
        shutil.copytree(CASES, sources / "cases")
        if "gawk" in cases:
            unpack_source(GAWK, GAWK_SHA256, sources / "configured")
            subprocess.run(["./configure"], cwd=sources / "configured", env={"PATH": PATH}, check=True,
                           capture_output=True)
        if "re2" in cases:
            unpack_source(RE2, RE2_SHA256, sources / "re2")
        yield sources


def unpack_source(name: str, sha256: str, tree: Path) -> None:
    """From the repository that this machine's packages come from."""
    archive = ROOT / "build" / "bench" / Path(name).name
    if not archive.exists():
        archive.parent.mkdir(parents=True, exist_ok=True)
        repository = subprocess.check_output(
            ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Created-By: Packages", "Label: Debian"],
            text=True).split()[0]
        subprocess.run(["/usr/lib/apt/apt-helper", "download-file", repository + name, archive,
                        f"SHA256:{sha256}"], check=True, capture_output=True)
    tree.mkdir()
    subprocess.run(["tar", "-xf", archive, "-C", tree, "--strip-components=1", "--no-same-owner"], check=True)


class Office(Lab):
    """A lab on whose n1 the workloads run."""

    def __init__(self, sources: Path, network: Network, nodes: int = NODES, cpus: float | None = NODE_CPUS,
                 daemons: bool = True) -> None:
        super().__init__(nodes, cpus=cpus, rtt=network.rtt, rate=network.rate, loadd=True, mask=[sources],
                         trees=False, pin=cpus is not None and cpus < 1, report_cpus=network.reported_cpus,
                         daemons=daemons)
        self.sources, self.has_daemons = sources, daemons
        self.exec("n1", ["sh", "-c", f"getent passwd {USER} || useradd -u {USER} anna"])

    def make_work_directory(self) -> None:
        self.exec("n1", ["sh", "-c", f"rm -rf /var/tmp/work && install -d -o {USER} /var/tmp/work"])
        if self.has_daemons:
            wait_for_idle(self)

    def command_of(self, name: str, *launcher: str, path: str = PATH) -> list[str]:
        return ["env", "-i", "-C", "/var/tmp/work", f"PATH={path}", f"SOURCES={self.sources}", *launcher,
                str(self.sources / "cases" / name)]

    def run(self, name, *launcher, path=PATH):
        """Runs a workload in an empty directory. Returns its figures, and what it printed."""
        self.make_work_directory()
        return self.run_here(name, *launcher, path=path)

    def run_here(self, name: str, *launcher: str, path: str = PATH) -> tuple[Figures, str]:
        known = {move["id"] for move in self.moves()} if self.has_daemons else set()
        crossed, used, began = link_bytes(self), cpu_seconds(self, "n1"), time.monotonic()
        printed = self.out("n1", self.command_of(name, *launcher, path=path), user=USER, timeout=LONGEST_RUN_SECONDS)
        figures = {"case": name, "seconds": time.monotonic() - began, "home_cpu_s": cpu_seconds(self, "n1") - used}
        figures["mb_out"], figures["mb_in"] = ((now - old) / 1e6 for now, old in zip(link_bytes(self), crossed))
        if "mosrun" in launcher:
            figures.update(sum_up([move for move in self.moves() if move["id"] not in known]))
        return figures, printed

    def run_with_distcc(self, name, mode):
        others = self.nodes[1:]
        for node in others:
            if not self.processes(node, ["distccd"]):
                self.exec(node, ["distccd", "--daemon", "--user", "nobody", "--allow", "10.77.0.1", "--jobs", 2])
        flags = {"plain": "", "lzo": ",lzo", "pump": ",cpp,lzo"}[mode]
        hosts = " ".join([*(f"{node}/2{flags}" for node in others), "localhost/2"])
        path = f"/usr/lib/distcc:{PATH}"
        # distcc-pump puts /usr/bin in front.
        pump = ["distcc-pump", "env", f"PATH={path}"] if mode == "pump" else []
        figures, printed = self.run(name, f"DISTCC_HOSTS={hosts}", "DISTCC_DIR=/var/tmp/work", *pump, path=path)
        return figures, re.sub(r"^_{10}.*distcc.*\n?", "", printed, flags=re.M).strip()

    def run_with_gnu_parallel(self, name: str) -> tuple[dict[str, float], str]:
        key = self.out("n1", ["sh", "-ec", SSH_CLIENT])
        for node in self.nodes[1:]:
            self.exec(node, ["sh", "-ec", SSH_SERVER], input=key)
        return self.run(f"{name}-gnu-parallel", "HOSTS=" + ",".join([":", *self.nodes[1:]]))

    def moves(self):
        return json.loads(self.out("n1", ["mosstat", "--json", "--moves", 100000]))


class BorrowedOffice(Office):
    """Its user has borrowed the other nodes. With `only_ssh`, no other port of theirs is open."""

    def __init__(self, sources: Path, network: Network, only_ssh: bool, cpus: float | None = NODE_CPUS) -> None:
        super().__init__(sources, network, cpus=cpus, daemons=False)
        key = self.out("n1", ["sh", "-ec", SSH_CLIENT])
        for node in self.nodes:
            self.exec(node, ["sh", "-ec", f"chmod 666 /dev/fuse; install -d -m 1777 /var/tmp\n{SSH_SERVER}"], input=key)
            if only_ssh:
                self.exec(node, ["sh", "-ec", ONLY_SSH])
        self.as_user("mosctl", "borrow", *self.nodes[1:])
        self.exec("n1", ["install", "-m", "644", f"/var/tmp/drover-{USER}/0/run/drover.conf", "/etc/drover"])
        self.has_daemons = True

    def as_user(self, *command: str) -> float:
        """Returns its seconds."""
        began = time.monotonic()
        self.exec("n1", ["env", "-i", f"PATH={PATH}", *command], user=USER, timeout=300)
        return time.monotonic() - began


def sum_up(moves):
    made = [move for move in moves if not move["error"]]
    homeward = [move["reason"] for move in made if move["to"] in ("home", "n1")]
    return {"moves": len(made), "failed_moves": len(moves) - len(made),
            "failures": dict(collections.Counter(move["error"] for move in moves if move["error"])),
            "megabytes": sum(move["bytes"] for move in made) / 1e6,
            # Without the figures that the balancer's reasons end with.
            "homecomings": dict(collections.Counter(re.sub(r": \d.*", "", reason) for reason in homeward))}
