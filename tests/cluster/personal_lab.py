"""A lab without Drover's daemons, in which a user has accounts and ssh, or Slurm, and no root."""

import json
import os
import subprocess
from typing import Any

from lab import Lab, wait_until

# Then the labs of tests that do not name a kind are personal clusters.
IS_PERSONAL_RUN = os.environ.get("DROVER_TEST_PERSONAL") == "1"
USER = 1000
# On the other nodes, the user's uid is this plus the node's number.
OTHER_UIDS = 2000
PROGRAMS = "/usr/lib/drover"
DAEMONS = ["borrowd", "migrated", "loadd", "contentd", "deputy", "guest", "taskd", "task-agent", "task-host",
           "process-holder", "group-witness", "mosrun", "ssh", "srun"]
CACHES = ["state/programs", "state/speed", "state/task-uses", "state/lookups", "cache/all-users"]

# A distribution's udev rules open /dev/fuse to all users.
ACCOUNT = """
sed -i "/^[^:]*:[^:]*:$1:/d" /etc/passwd /etc/group
echo "ann:*:$1:$1::/home/ann:/bin/sh" >>/etc/passwd; echo "ann:x:$1:" >>/etc/group
install -d -m 700 -o $1 -g $1 /home/ann /home/ann/.ssh; install -d -m 1777 /var/tmp
chmod 666 /dev/fuse
"""
NO_DROVER = f"""
rm -f /etc/drover/drover.conf
[ $1 = n1 ] || mount -t tmpfs none {PROGRAMS}
"""
SSH_CLIENT = """
ssh-keygen -q -t ed25519 -N '' -f /home/ann/.ssh/id_ed25519
printf '%s\\n' 'StrictHostKeyChecking no' 'LogLevel error' >/home/ann/.ssh/config
cat /home/ann/.ssh/id_ed25519.pub
"""
SSH_SERVER = """
cat >/run/key.pub; mkdir -p /run/sshd; [ -e /var/host-key ] || ssh-keygen -q -t ed25519 -N '' -f /var/host-key
"$@" /usr/sbin/sshd -f /dev/null -h /var/host-key -o AuthorizedKeysFile=/run/key.pub -o StrictModes=no
"""
SLURM = """
mkdir -p /run/munge /var/lib/munge /var/log/munge /var/spool/slurmctld /var/spool/slurmd
head -c 64 /dev/zero >/run/munge.key; chmod 600 /run/munge.key; munged --force --key-file /run/munge.key
printf '%s\\n' CgroupPlugin=cgroup/v1 ConstrainRAMSpace=yes >/etc/slurm/cgroup.conf
cat >/etc/slurm/slurm.conf <<END
ClusterName=lab
SlurmctldHost=n1
SlurmUser=root
StateSaveLocation=/var/spool/slurmctld
SlurmdSpoolDir=/var/spool/slurmd
SlurmdLogFile=/var/log/slurmd.log
ProctrackType=proctrack/cgroup
TaskPlugin=task/affinity,task/cgroup
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SchedulerParameters=batch_sched_delay=0
SlurmdParameters=config_overrides
DefMemPerCPU=500
KillWait=3
MpiDefault=none
NodeName=n[1-$2] CPUs=2 RealMemory=2000
PartitionName=all Nodes=ALL Default=YES State=UP
END
[ $1 != n1 ] || slurmctld
slurmd
"""
ONLY_SSH = """nft -f - <<END
table inet wall {
  chain input {
    type filter hook input priority 0; policy drop
    iif lo accept
    ct state established,related accept
    tcp dport 22 accept
  }
}
END"""


class AccountsLab(Lab):
    """The user is called ann on all nodes. `conf` is the user's drover.conf on n1."""

    job_user = USER

    def __init__(self, nodes: int, *, conf: Any = (), same_uid: bool = False, report_cpus: Any = None,
                 daemons: bool = False, sshd_under: Any = (), **options: Any) -> None:
        super().__init__(nodes, daemons=daemons, **options)
        self._is_installed, self._sshd_under = daemons, sshd_under
        self.uids = {node: USER if same_uid or node == "n1" else OTHER_UIDS + int(node[1:]) for node in self.nodes}
        self._key = ""
        counts = str(report_cpus).split(",") if report_cpus else []
        self._conf = {node: [f"cpus = {counts[min(index, len(counts) - 1)]}"] if counts else []
                      for index, node in enumerate(self.nodes)}
        self._conf["n1"] += conf
        for node in self.nodes:
            self._prepare(node)

    def _prepare(self, node: str) -> None:
        self.exec(node, ["sh", "-ec", ACCOUNT, "sh", self.uids[node]])
        if not self._is_installed:
            self.exec(node, ["sh", "-ec", NO_DROVER, "sh", node])
        self._key = self._key or self.sh(SSH_CLIENT).stdout
        under = ["/run/under", *self._sshd_under[1:]] if self._sshd_under else []
        if self._sshd_under:
            self.exec(node, ["install", "/dev/stdin", under[0]], input=self._sshd_under[0].read_bytes(), text=False)
        self.exec(node, ["sh", "-ec", SSH_SERVER, "sh", *under], input=self._key)
        self.sh("mkdir -p .config/drover; cat >.config/drover/drover.conf", node, input="\n".join(self._conf[node]))

    @staticmethod
    def as_typed(script: str) -> list[str]:
        return ["env", "-i", "--default-signal", "-C", "/home/ann", "HOME=/home/ann", f"PATH={PROGRAMS}:/usr/bin:/bin",
                "sh", "-c", script]

    def sh(self, script: str, node: str = "n1", **options: Any) -> subprocess.CompletedProcess[str]:
        return self.exec(node, self.as_typed(script), user=self.uids[node], **options)

    def start_sh(self, script: str, **options: Any) -> subprocess.Popen[str]:
        return self.popen("n1", self.as_typed(script), user=USER, **options)

    def shown(self, command: str) -> Any:
        return json.loads(self.sh(f"{command} --json").stdout)

    def await_away(self, count: int = 1, timeout: float = 30) -> list[dict[str, Any]]:
        """Those processes of the user's that are on other nodes, once there are so many."""
        def away() -> list[dict[str, Any]]:
            listed = json.loads(self.sh("mosps --json", check=False).stdout or "[]")
            found = [process for process in listed if process["state"] == "away"]
            return found if len(found) >= count else []
        return list(wait_until(away, timeout, f"{count} processes are away", 0.1))

    def allow_only_ssh(self, *nodes: str) -> None:
        for node in nodes or self.nodes:
            self.exec(node, ["sh", "-ec", ONLY_SSH])

    def slot(self, node: str) -> str:
        return f"/var/tmp/drover-{self.uids[node]}/0"

    def leftovers(self, node: str) -> list[str]:
        """Processes, mounts, and files other than caches."""
        top = f"/var/tmp/drover-{self.uids[node]}"
        files = self.out(node, ["find", top, "!", "-type", "d", "-printf", "%P\n"], check=False).split()
        return [*(name for _, name in self.processes(node, DAEMONS)),
                *(name for name in files if not name.partition("/")[2].startswith(tuple(CACHES))),
                *(line for line in self.read(node, "/proc/mounts").splitlines() if "drover-" in line)]

    def await_nothing_left(self, *nodes: str, timeout: float = 20) -> None:
        try:
            wait_until(lambda: not any(map(self.leftovers, nodes or self.nodes)), timeout, every=0.2)
        except TimeoutError as late:
            raise AssertionError({node: self.leftovers(node) for node in nodes or self.nodes}) from late

    def daemon_logs(self) -> str:
        return "".join(f"--- {node}\n" + self.out(node, ["sh", "-c", "cat /var/tmp/drover-*/*/run/log"], check=False)
                       + "\n" for node in self.nodes)


class SlurmLab(AccountsLab):
    """n1 is also the controller. Each node offers 2 CPUs and 2000 MB, which control groups enforce."""

    def __init__(self, nodes: int, **options: Any) -> None:
        super().__init__(nodes, same_uid=True, **options)
        for node in self.nodes:
            if node != "n1":  # any node may be a job's home
                self.exec(node, ["umount", PROGRAMS])
            self.exec(node, ["sh", "-ec", SLURM, "sh", node, nodes])
        wait_until(lambda: self.sh("sinfo -h -t idle -o %D", check=False).stdout == f"{nodes}\n", 30, every=0.2)


class PersonalLab(AccountsLab):
    """All nodes are borrowed, and their files have the names that tests of an installed cluster look for."""

    def __init__(self, nodes: int, *, loadd: bool = False, **options: Any) -> None:
        super().__init__(nodes, **options)
        self._settings: dict[str, str] = {}
        self._borrow(*self.nodes[1:])
        self._link("n1")
        if not loadd:
            self.exec("n1", ["sh", "-ec", f"mount --bind /bin/true {PROGRAMS}/loadd; pkill -x loadd"])

    def _borrow(self, *nodes: str) -> None:
        self.sh(f"mosctl borrow {' '.join(nodes)}")
        for node in nodes:
            self.exec(node, ["umount", PROGRAMS])
            self._link(node)

    def _link(self, node: str) -> None:
        self.exec(node, ["sh", "-ec", f"""
            cd {self.slot(node)}/run; mkdir -p /var/log/drover /run/drover; mount --bind . /run/drover
            mkdir -p /var/lib/drover; mount --bind ../state /var/lib/drover
            touch /var/log/drover/migrated.log /etc/drover/drover.conf
            mount --bind log /var/log/drover/migrated.log; mount --bind drover.conf /etc/drover/drover.conf"""])
        self._settings[node] = self.read(node, "/etc/drover/drover.conf")

    def configure(self, node: str, text: str) -> None:
        lines = {line.split()[0]: line for line in (self._settings[node] + text).splitlines() if line}
        super().configure(node, "".join(f"{line}\n" for line in lines.values()))

    def start(self, node: str) -> None:
        """Its name is free again once home has noticed that it has gone."""
        super().start(node)
        self._prepare(node)
        wait_until(lambda: self.sh(f"mosctl nodes | grep -q '^{node} .* revoked '", check=False).returncode == 0,
                   90, f"{node} has left the cluster", 0.2)
        self._borrow(node)

    def stop_daemon(self, node: str, signal: str = "KILL") -> None:
        """SIGTERM would give the node back."""
        super().stop_daemon(node, "KILL")

    def start_daemon(self, node: str) -> None:
        """borrowd does that."""
        wait_until(lambda: self.exec(node, ["mosps"], check=False).returncode == 0, what=f"migrated of {node} answers")


def lab_of_this_run(nodes: int, **options: Any) -> Lab:
    return (PersonalLab if IS_PERSONAL_RUN and "daemons" not in options else Lab)(nodes, **options)
