"""One thing goes wrong at one step of one move: what becomes of the process?"""

import contextlib
import fcntl
import json
import os
import queue
import re
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from lab import BIN, Lab, ROOT, UNPROTECTED, wait_until
from numbered_job import NumberedJob
from personal_lab import IS_PERSONAL_RUN, lab_of_this_run

MATRIX = ROOT / "docs" / "internals" / "fault-matrix.md"

PATIENCE = 25  # seconds after which a process that neither runs nor has ended counts as hung
DEFAULT_LEASE = 60
# The shortest lease: who is lost is lost soon.
BASE = "node-name = {}\nallow-root-jobs = yes\nlease-seconds = 8\npre-copy-from-kb = 1\n"


def fault_points():
    """Those of moves. faults/test_recovery.py and tasks/ have the others."""
    listed = subprocess.check_output([BIN / "deputy", "--list-fault-points"], text=True).split()
    others = ("journal", "snapshot", "replay", "recovery", "commit")
    return [point for point in listed if point.split(".")[1] not in others]


@dataclass(frozen=True)
class Case:
    """A move (out: n1 to n2; home: n2 to n1; hop: n2 to n3), a step of it, and what is done.

    A cut-off is a hop, too: what is cut is home from the node that the process leaves.
    What is done is that the step fails, that its program is killed (kill), that the link is cut,
    or one of OTHER_ACTIONS.
    """

    move: str
    point: str
    action: str

    def __str__(self):
        return f"{self.move}-{self.point}-{self.action}"

    @property
    def node(self):
        """The node at which this step is taken."""
        if self.point.startswith(("deputy.", "migrated.home.")):
            return "n1"
        return "n3" if self.target == "n3" and "leave" not in self.point else "n2"

    @property
    def links(self):
        """The link that is cut."""
        if self.move != "hop":
            return ("n1", "n2")
        return ("n2", "n3") if "leave" in self.point else ("n1", "n3")

    @property
    def before(self):
        return [] if self.move == "out" else ["n2"]

    @property
    def target(self):
        return {"out": "n2", "home": "home", "hop": "n3", "cut-off": "n3"}[self.move]

    @property
    def source(self):
        return "home" if self.move == "out" else "n2"

    @property
    def costs_the_deputy(self) -> bool:
        """Protection is the deputy's work, and P dies with that."""
        return (self.action == "deputy killed" or (self.action == "kill" and self.point.startswith("deputy."))
                or (self.point, self.action) == ("deputy.outbound.memory-dropped", "fail"))

    @property
    def fault(self):
        return f"{self.point}:{self.action if self.action in ('fail', 'kill') else 'delay=1200'}"


MOVES = {
    "out": ("deputy.outbound.", "guest.image.", "migrated."),
    "home": ("deputy.home.", "guest.leave."),
    "hop": ("deputy.hop.", "guest.leave.", "guest.image.", "migrated.target."),
    "cut-off": ("deputy.hop.", "guest.leave."),
}


def all_cases():
    return [Case(move, point, action)
            for move, prefixes in MOVES.items()
            for point in fault_points() if point.startswith(prefixes)
            # Only between two remote nodes does a guest dial, only homeward is it discarded first.
            if not (move == "home" and point == "guest.leave.connected")
            for action in (("cut",) if move == "cut-off" else ("fail", "kill", "cut"))]


HEALS_EARLY = 2  # seconds
HEALS_LATE = 12  # longer than any step of a move waits


def deafen(lab, one, other):
    """Nothing that `other` sends arrives at `one`; answers to what is sent there are lost, too."""
    shown = lab.exec(one, ["ip", "-4", "-brief", "addr", "show", "scope", "global"]).stdout.split()
    lab.exec(other, ["ip", "neigh", "replace", shown[2].split("/")[0], "lladdr",
                     "02:00:00:00:00:00", "nud", "permanent", "dev", shown[0].split("@")[0]])


def cut_for(seconds):
    def strike(fault_lab, case):
        fault_lab.lab.cut(*case.links)
        time.sleep(seconds)
        fault_lab.lab.heal()
    return strike


def kill_all(node_of, name):
    def strike(fault_lab, case):
        fault_lab.kill(node_of(case), name)
    return strike


def remote(case):
    """The node that the process goes to or, if that is home, the one that it leaves."""
    return case.source if case.target == "home" else case.target


# What is done at a step, besides what the step's own program does.
OTHER_ACTIONS = {
    "cut up": lambda fault_lab, case: deafen(fault_lab.lab, *case.links),
    "cut down": lambda fault_lab, case: deafen(fault_lab.lab, *reversed(case.links)),
    "cut, heals early": cut_for(HEALS_EARLY),
    "cut, heals late": cut_for(HEALS_LATE),
    "home's migrated killed": kill_all(lambda case: "n1", "migrated"),
    "other migrated killed": kill_all(remote, "migrated"),
    "deputy killed": kill_all(lambda case: "n1", "deputy"),
    "guest killed": kill_all(remote, "guest"),
    "node killed": lambda fault_lab, case: fault_lab.lab.kill(remote(case)),
}
OTHER_STEPS = {
    "out": ("deputy.outbound.image-sent", "deputy.outbound.commit-sent", "guest.image.ready-sent"),
    "home": ("deputy.home.recalled", "guest.leave.frozen"),
    "hop": ("deputy.hop.ordered", "deputy.hop.commit-sent"),
}


def other_cases():
    return [Case(move, point, action) for move, points in OTHER_STEPS.items()
            for point in points for action in OTHER_ACTIONS]


@dataclass
class Observation:
    outcome: str = "unknown"  # stays, moved, recovered, lost, hangs
    hit: bool = False
    status: int = -1  # of mosmigrate
    words: str = ""  # of mosmigrate
    seconds: float = 0.0  # until the process ran again or had ended
    stderr: str = ""  # of the job
    left: str = ""  # what was still there afterwards
    problem: str = ""
    logs: str = ""


class FaultLab:
    """A lab whose daemons are given faults. Unless it is `protected`, no recovery hides what they do, and
    a silent node is given up at the end of the lease."""

    def __init__(self, nodes=3, lease=8, cpus=None, program="numbers", protected=False):
        self.lab = lab_of_this_run(nodes, cpus=cpus)
        self.program = program  # of the jobs
        self.conf = BASE.replace("= 8", f"= {lease}")
        if not protected:
            self.conf += f"{UNPROTECTED}\nhold-seconds = {lease}\n"
        self.faults = dict.fromkeys(self.lab.nodes)  # nothing is configured yet
        self.is_spent = False
        self.inits = {node: status["init"] for node, status in self.lab.status().items()}

    def switch_off_pre_copy(self):
        """For the daemons that are started from now on."""
        self.conf = self.conf.replace("pre-copy-from-kb = 1", "pre-copy-from-kb = 0")

    def root(self, node):
        return Path(f"/proc/{self.inits[node]}/root")

    def log(self, node):
        return self.root(node) / "var/log/drover/migrated.log"

    def processes(self, node, names):
        return self.lab.processes(node, names)

    def answers(self, node):
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as probe:
            try:
                probe.connect(str(self.root(node) / "run/drover/migrated.sock"))
                return True
            except OSError:
                return False

    def kill(self, node, name):
        """Ends all processes of that name on a node. By the node's own /proc: a search of the machine's can take
        longer than a step is delayed."""
        for directory in (self.root(node) / "proc").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it went with another of them
                if directory.name.isdigit() and (directory / "comm").read_text(errors="replace") == f"{name}\n":
                    process = os.open(directory, os.O_RDONLY)
                    try:
                        signal.pidfd_send_signal(process, signal.SIGKILL)
                    finally:
                        os.close(process)

    def stop_daemon(self, node):
        self.kill(node, "migrated")
        wait_until(lambda: not self.answers(node), what="migrated is gone")

    def prepare(self, faults):
        """Every node's daemon runs, with its fault or with none; logs are empty."""
        for node in self.lab.nodes:
            wanted = faults.get(node, "")
            if wanted != self.faults[node] or not self.answers(node):
                self.lab.configure(node, self.conf.format(node) + (f"fault = {wanted}\n" if wanted else ""))
                self.stop_daemon(node)
                if not IS_PERSONAL_RUN:  # else borrowd starts it
                    self.lab.exec(node, ["sh", "-c", "migrated </dev/null >>/var/log/drover/migrated.log 2>&1 &"],
                                  stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                try:
                    wait_until(lambda: self.answers(node), what=f"migrated on {node}")
                except TimeoutError as late:
                    raise AssertionError(f"{late}\n{self.lab.daemon_logs()}") from late
                self.faults[node] = wanted
        self.lab.note_illegal_changes()
        for node in self.lab.nodes:
            os.truncate(self.log(node), 0)

    def where_it_runs(self):
        """Home or the one node where the process can run; never is it two.

        At home it is when nobody traces it; a body that waits for its commit, or for its end, is
        stopped (t); one that is being killed is awake, but does not run any more."""
        def places():
            found = [node for node in self.lab.nodes[1:]
                     for pid, _ in self.processes(node, (self.program,))
                     if self.state(pid)[0] != "t" and not self.dying(pid)]
            return found + ["home" for pid, _ in self.processes("n1", (self.program,))
                            if self.state(pid)[1] == "0"]
        # In a call's stop it is nowhere for a moment; in two places it is never.
        wait_until(places, timeout=10, what="a place where it runs")
        seen = set()
        for _ in range(5):
            now = places()
            assert len(now) < 2, f"it runs in two places: {now}"
            seen.update(now)
        assert len(seen) == 1, f"it runs here and there: {seen}"
        return seen.pop()

    @staticmethod
    def state(pid):
        """The state letter of a process and its tracer, or ended."""
        try:
            text = Path(f"/proc/{pid}/status").read_text()
        except OSError:
            return "Z", "-"
        return (re.search(r"^State:\s+(\S)", text, re.M)[1],
                re.search(r"^TracerPid:\s+(\d+)", text, re.M)[1])

    @staticmethod
    def dying(pid):
        """Whether SIGKILL is pending or has been taken up (PF_EXITING, PF_SIGNALED)."""
        try:
            status = Path(f"/proc/{pid}/status").read_text()
            flags = int(Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[6])
        except OSError:
            return True
        pending = [int(mask, 16) for mask in re.findall(r"^S\w+Pnd:\s+(\w+)", status, re.M)]
        return bool(flags & 0x404) or any(mask & 1 << signal.SIGKILL - 1 for mask in pending)

    def leftovers(self):
        return [f"{node}: {name}" for node in self.lab.nodes
                for _, name in self.processes(node, ("deputy", "guest", self.program))]


def observe(fault_lab, case):
    """Runs a case; the process itself checks, line by line, that there is one of it."""
    seen = Observation()
    lab = fault_lab.lab
    fault_lab.prepare({case.node: case.fault})
    job = NumberedJob(lab, every_ms=5)
    log = fault_lab.log(case.node)
    hit = f"fault point {case.point}: "
    try:
        job.progress(5)
        for node in case.before:
            job.migrate(node)
            job.progress(5)
        began = time.monotonic()
        mover = lab.popen("n1", ["mosmigrate", job.pid, case.target])
        if case.action not in ("fail", "kill"):
            wait_until(lambda: hit in log.read_text(), what=hit, timeout=15)
            seen.hit = True
            if case.action == "cut":
                lab.cut(*case.links)
            else:
                OTHER_ACTIONS[case.action](fault_lab, case)
        seen.outcome = settle(job, mover, began)
        seen.seconds = time.monotonic() - began
        try:
            _, seen.words = mover.communicate(timeout=PATIENCE)
            seen.status = mover.returncode
        except subprocess.TimeoutExpired:
            seen.problem = "mosmigrate hangs"
        if seen.outcome == "runs":
            if was_recovered(lab, job.pid):
                seen.outcome = "recovered"  # its old body may run on, without effect
            else:
                where = fault_lab.where_it_runs()
                seen.outcome = {case.target: "moved", case.source: "stays"}.get(where, "on " + where)
            job.progress(5, timeout=PATIENCE)
            job.finish()
        if seen.outcome == "lost":
            wait_until(lambda: names_node(job.error, job.pid) or time.monotonic() > began + 12,
                       timeout=15, what="")
        job.join()
        if seen.outcome == "lost" and job.process.returncode != 128 + signal.SIGKILL:
            seen.problem = f"it ended with {job.process.returncode}"
    except (AssertionError, TimeoutError, RuntimeError, subprocess.TimeoutExpired) as problem:
        seen.problem = f"{type(problem).__name__}: {problem}"
    finally:
        seen.hit = seen.hit or hit in log.read_text()
        seen.stderr = job.error
        heal(fault_lab, case)
    return clean_up(fault_lab, seen, case.action == "node killed")


def was_recovered(lab: Lab, pid: int) -> bool:
    """Never without migrated."""
    listed = lab.out("n1", ["mosps", "--json"], check=False)
    return any(job["pid"] == pid and job["recoveries"] > 0 for job in json.loads(listed or "[]"))


def heal(fault_lab, case):
    # TCP's pauses grow from one cut to the next, until ssh is silent for a lease and the host ends.
    fault_lab.is_spent = IS_PERSONAL_RUN and case.action.startswith("cut")
    if case.action == "cut":
        fault_lab.lab.heal()
    elif case.action in ("cut up", "cut down"):
        for node in fault_lab.lab.nodes:
            fault_lab.lab.exec(node, ["ip", "neigh", "flush", "all", "nud", "permanent"])
    elif case.action == "node killed":
        fault_lab.lab.start(remote(case))


def settle(job, mover, began):
    """Waits until the move has ended and the process runs, or until it has ended."""
    while time.monotonic() < began + PATIENCE:
        if not job.alive():
            return "lost"
        if mover.poll() is not None:
            lines = job.lines.count
            while time.monotonic() < began + PATIENCE and job.alive():
                if job.lines.count >= lines + 10 or job.problem:
                    return "runs"
                time.sleep(0.02)
        time.sleep(0.02)
    return "hangs" if job.alive() else "lost"


def clean_up(fault_lab, seen, new_lab=False):
    try:
        wait_until(lambda: not fault_lab.leftovers(), timeout=35, what="nothing left")
    except TimeoutError:
        seen.left = ", ".join(fault_lab.leftovers())
    seen.logs = fault_lab.lab.daemon_logs()
    if new_lab or fault_lab.is_spent or seen.left or seen.problem or seen.outcome == "hangs":
        # What else is wrong with it is not to be the next case's.
        fault_lab.lab.down()
        fault_lab.lab = None
    return seen


def chosen_cases(request):
    """Those that this run has chosen of the file's."""
    return [item.callspec.params["case"] for item in request.session.items
            if item.module is request.module and hasattr(item, "callspec")]


def documented(actions):
    """The outcomes that the document names, by the step at the head of the row, and by action."""
    found = {}
    for line in MATRIX.read_text().splitlines():
        fields = [field.strip() for field in line.strip("|").split("|")]
        if line.startswith("| ") and len(fields) == len(actions) + 1 and "." in fields[0]:
            found[fields[0]] = dict(zip(actions, fields[1:]))
    return found


@contextlib.contextmanager
def machine_slot(number: int) -> Iterator[None]:
    """Benches that run at the same time share these: among more labs, a cut comes after its step's delay.
    The first lock makes them take turns."""
    with open(f"/run/drover-bench-{number}.turn", "w") as turn, open(f"/run/drover-bench-{number}.slot", "w") as slot:
        fcntl.flock(turn, fcntl.LOCK_EX)
        fcntl.flock(slot, fcntl.LOCK_EX)
        fcntl.flock(turn, fcntl.LOCK_UN)
        yield


class Bench:
    """Runs cases side by side, each in a lab that no other case is using."""

    def __init__(self, cases, width=8, observe=observe, program="numbers", lease=DEFAULT_LEASE):
        self._observe, self._program, self._lease = observe, program, lease
        self._labs = queue.SimpleQueue()
        for slot in range(width):
            self._labs.put((slot, None))
        self._pool = ThreadPoolExecutor(width)
        # In the order of their tests, so that none of those waits for all the others.
        self._runs = {case: self._pool.submit(self._run, case) for case in cases}

    def _run(self, case):
        slot, fault_lab = self._labs.get()
        try:
            with machine_slot(slot):
                fault_lab = fault_lab or FaultLab(program=self._program, lease=self._lease, protected=True)
                return self._observe(fault_lab, case)
        finally:
            self._labs.put((slot, fault_lab if fault_lab and fault_lab.lab else None))

    def result(self, case):
        return self._runs[case].result()

    def close(self):
        for run in self._runs.values():
            run.cancel()
        self._pool.shutdown()
        while not self._labs.empty():
            _, fault_lab = self._labs.get()
            if fault_lab:
                fault_lab.lab.down()


def names_node(text, pid):
    """Whether a line of the job's stderr says that it was lost, and of which node."""
    return re.search(rf"^drover: {pid}: (?!n. is not responding).*\bn[123]\b", text, re.M)


def without_silences(text: str) -> str:
    """A job's stderr, less the lines that say that its node is being waited for."""
    return re.sub(r"^drover: \d+: n. is not responding; (waiting for it for up to \d+ s|recovering the process)\n",
                  "", text, flags=re.M)
