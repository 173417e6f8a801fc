"""Throw-away systems: nodes of a lab that boot a root tree of their own (`prepare`), with sshd and sudo."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

from lab import ROOT, Lab, wait_until
from systemd_node import SystemdNode

TREES = ROOT / "build/systems"
UNITS = ("migrated", "loadd", "drover-drain")
ANNA = 1000
SET_UP = f"""set -e
useradd -m -u {ANNA} -s /bin/bash anna
echo 'anna ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/anna
install -d -o anna -m 700 /home/anna/.ssh
rm -f /run/nologin
systemctl start ssh"""
# All that an installation could leave behind.
INVENTORY = """find /etc /opt /usr/local /usr/bin /usr/libexec /var/lib/drover /var/cache/drover /run/drover \
  -xdev ! -name '*-' ! -name '*.wants' -printf '%p %l\\n' 2>/dev/null | sort
cat /etc/passwd /etc/group; pgrep -l 'migrated|loadd|taskd|contentd'; systemctl list-units --no-legend 'drover*'"""


class System(SystemdNode):
    def __init__(self, lab: Lab, name: str, tree: str) -> None:
        super().__init__(lab, name, TREES / tree)
        self.sh(SET_UP)

    def sh(self, script: str, **how: Any) -> str:
        return self.out("bash", "-c", script, timeout=200, **how)

    @staticmethod
    def login(line: str) -> list[str]:
        return ["setsid", "--wait", "env", "-i", "-C", "/home/anna", "HOME=/home/anna", "bash", "-lc", line]

    def anna(self, line: str, **how: Any) -> subprocess.CompletedProcess[str]:
        """Runs a line as she would, but without a terminal."""
        return self.run(*self.login(line), user=ANNA, timeout=280, **how)

    def may_log_in_to(self, other: "System") -> None:
        self.anna("[ -e .ssh/id_ed25519 ] || ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519")
        other.anna("cat >>.ssh/authorized_keys", input=self.anna("cat .ssh/id_ed25519.pub").stdout)
        host_key = other.sh("cat /etc/ssh/ssh_host_ed25519_key.pub")
        self.anna("cat >>.ssh/known_hosts", input=f"{other.name} {host_key}\n")

    def receive(self, path: Path, directory: str = "/root") -> str:
        """Copies a file or directory of this machine. Returns its path there."""
        packed = subprocess.check_output(["tar", "-c", "-C", path.parent, path.name])
        self.sh(f"mkdir -p {directory} && tar -x -C {directory}", input=packed, text=False)
        return f"{directory}/{path.name}"

    def inventory(self) -> list[str]:
        return self.sh(INVENTORY).splitlines()

    def daemon_versions(self) -> set[str]:
        """Where migrated and loadd run from: the name of a version's directory, or `usr`."""
        pids = self.sh("systemctl show --value -p MainPID migrated loadd").split()
        return {Path(self.out("readlink", f"/proc/{pid}/exe")).parents[2].name for pid in pids}

    def members(self) -> set[str]:
        rows = [line.split() for line in self.out("mosctl", "nodes").splitlines()[1:]]
        return {row[0] for row in rows if re.fullmatch(r"n\d", row[0]) and "revoked" not in row}


def advised(message: str, pattern: str) -> str:
    """The command in a message, to be run as it is printed."""
    found = re.search(pattern, message, re.M)
    assert found, message
    return found[0]


def version_of(tree: Path) -> str:
    return (tree / "VERSION").read_text().strip()


class Counter:
    """A job of anna's that numbers the lines it is given, so that a loss or a restart would show."""

    def __init__(self, home: System, node: str) -> None:
        self.home, self.lines = home, 0
        program = """perl -e '$| = 1; print "$$\\n"; print ++$n, "\\n" while <>'"""
        self.process = home.popen(*home.login(f"exec mosrun -l {program}"), user=ANNA, stdin=subprocess.PIPE)
        self.pid = int(self.process.stdout.readline())
        home.anna(f"mosmigrate {self.pid} {node}")
        self.answers_on(node)

    def answers_on(self, node: str) -> None:
        self.lines += 1
        print(file=self.process.stdin, flush=True)
        assert self.process.stdout.readline() == f"{self.lines}\n"
        wait_until(lambda: (self.pid, node) in [(job["pid"], job["where"])
                                                for job in json.loads(self.home.out("mosps", "--json"))],
                   what=f"the job is on {node}", every=0.2)

    def end(self) -> None:
        assert self.process.communicate(timeout=30) == ("", "") and self.process.returncode == 0
        assert "recover" not in self.home.sh("journalctl -t migrated"), "that would hide that it was killed"
