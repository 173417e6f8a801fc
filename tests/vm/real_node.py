"""A node among the virtual machines that has this machine's own CPU and programs: one of a lab."""

import subprocess

from lab import Lab
from machines import PATIENCE, Machine
from nodes import CONF, set_clock, wait_for

NUMBER = 253
USER = 1000
START = "mkdir -p /var/log/drover; for d in migrated loadd; do $d </dev/null >/var/log/drover/$d.log 2>&1 & done"


class RealNode:
    """n1 of `lab`, which founds a cluster with machines that run."""

    def __init__(self, machines: list[Machine]):
        self.lab = Lab(1, daemons=False)
        self._connect()
        self._found(machines)

    def _connect(self) -> None:
        init = str(self.lab.status()["n1"]["init"])
        for command in (f"link add real type veth peer name machines netns {init}", "link set real master machines up"):
            subprocess.run(["ip", *command.split()], check=True)
        for command in (f"address add 10.78.0.{NUMBER}/24 dev machines", "link set machines up"):
            subprocess.run(["nsenter", "-n", "-t", init, "ip", *command.split()], check=True)

    def _found(self, machines: list[Machine]) -> None:
        self.lab.write("n1", CONF, "node-name = n1\n")
        self.lab.exec("n1", ["mosctl", "--address", f"10.78.0.{NUMBER}", "init"])
        for machine in machines:
            set_clock(machine)
            machine.write(CONF, f"node-name = {machine.name}\n")
            self.lab.exec("n1", ["mosctl", "add", machine.out(f"mosctl --address {machine.address} key")])
        for machine in machines:
            for file in ("/etc/drover/members", "/etc/drover/admin.pub"):
                machine.write(file, self.lab.read("n1", file))
            machine.run(START)
        self.lab.exec("n1", ["sh", "-c", START])
        wait_for(lambda: self.lab.exec("n1", ["cat", "/var/lib/drover/cpus"], check=False).stdout.count("\n")
                 == len(machines), "it knows their CPUs")

    def out(self, *argv: object, **kw) -> str:
        """Of a command of an ordinary user."""
        return self.lab.out("n1", argv, user=USER, timeout=PATIENCE, **kw)

    def __enter__(self):
        return self

    def __exit__(self, *_) -> None:
        self.lab.down()
