"""A node among the virtual machines that has this machine's own CPU and programs: one of a lab."""

import json
import subprocess

from lab import Lab
from machines import PATIENCE, Machine
from nodes import CONF, set_clock, wait_for

NUMBER = 253
USER = 1000
START = "mkdir -p /var/log/drover; for d in migrated loadd; do $d </dev/null >/var/log/drover/$d.log 2>&1 & done"
# Evaluates lines. run() executes machine code that returns a number.
EVALUATES = """
import ctypes, mmap, os, signal, sys, threading
code = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE, 7)
function = ctypes.CFUNCTYPE(ctypes.c_uint64)(ctypes.addressof(ctypes.c_char.from_buffer(code)))
def run(text):
    code[:64] = bytes.fromhex(text).ljust(64)
    return function()
def in_thread(function):
    results = []
    thread = threading.Thread(target=lambda: results.append(function()))
    thread.start()
    thread.join()
    return results[0]
def guard(number):
    signal.signal(number, lambda *_: print("handled", end=" "))
    signal.pthread_sigmask(signal.SIG_BLOCK, [number])
def try_guard(number):
    signal.raise_signal(number)
    print("blocked", end=" ")
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [number])
print(os.getpid(), flush=True)
for line in sys.stdin:
    print(eval(line), flush=True)
"""


class RealNode:
    """n1 of `lab`, which founds a cluster with machines that run."""

    def __init__(self, machines: list[Machine]):
        self.lab = Lab(1, daemons=False)
        try:
            self._connect()
            self._found(machines)
        except BaseException:
            self.__exit__()
            raise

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

    def move(self, pid: int, node: str) -> None:
        """Home may lose patience while the emulated CPU checks a large file; then the node has it."""
        wait_for(lambda: self.lab.exec("n1", ["mosmigrate", pid, node], check=False, timeout=PATIENCE).returncode == 0,
                 "it has moved")

    def shown(self, pid: int) -> dict:
        return next(job for job in json.loads(self.out("mosps", "--json")) if job["pid"] == pid)

    def homecomings(self, pid: int) -> list[str]:
        """Their reasons."""
        return [move["reason"] for move in json.loads(self.out("mosstat", "--json", "--moves", 1000))
                if move["pid"] == pid and move["to"] in ("n1", "home")]

    def __enter__(self):
        return self

    def __exit__(self, *_) -> None:
        print(self.lab.daemon_logs())
        subprocess.run(["ip", "link", "delete", "real"], check=False)  # it would outlast its namespace for a while
        self.lab.down()


class Evaluating:
    """EVALUATES as a job."""

    def __init__(self, home, *options):
        self.process = home.lab.popen("n1", ["mosrun", *options, "/usr/bin/python3", "-S", "-c", EVALUATES], user=USER,
                                      stdin=subprocess.PIPE, stderr=None, bufsize=1)
        self.pid = int(self.process.stdout.readline())

    def __call__(self, line):
        self.process.stdin.write(line + "\n")
        return self.process.stdout.readline().strip()
