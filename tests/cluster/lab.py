"""A cluster on this machine, for tests: moslab as an object.

    with Lab(3, mask=["/srv/work"]) as lab:
        lab.exec("n1", ["mosrun", "sleep", "1"])
        lab.cut("n1", "n2")

Labs of one test run have names of their own, and those of each of its workers (pytest-xdist) too, so
that runs side by side do not meet.
"""

import contextlib
import ctypes
import itertools
import json
import os
import re
import subprocess
import threading
import time
import tty
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("DROVER_BIN", ROOT / "build" / "bin"))
MOSLAB = BIN / "moslab"
PREFIX = "-".join([os.environ.get("MOSLAB_TEST_PREFIX", f"test{os.getpid()}"),
                   *filter(None, [os.environ.get("PYTEST_XDIST_WORKER")])])

# How many times slower than usual this machine is: an emulated one.
PATIENCE = float(os.environ.get("DROVER_TEST_PATIENCE", "1"))

# What MoveTrace::transition (migrate/move_trace.h) logs about a change that its state machine forbids.
ILLEGAL_CHANGE = "unexpected change of"
# After a race the program goes on, and the death of a supervisor is made up for, so only the log may show these.
SANITIZER_REPORT = re.compile(
    r"^(?:WARNING: ThreadSanitizer|==\d+==ERROR: AddressSanitizer):.*?^SUMMARY: .*?$|^\S+: runtime error: .*?$",
    re.M | re.S)

# For `conf`: the loss of a node loses its guests, and the spool, which in a lab is in memory, takes none.
UNPROTECTED = "spool-size-mb = 0"

# For `stderr` of Lab.popen: read like subprocess.PIPE, but a terminal for the command.
TERMINAL = "terminal"

# In these a node sees nothing of this machine's.
NODES_OWN = ["/home", "/root", "/var", "/run", "/tmp"]
# Of this machine's other directories, a node's system consists of these.
SYSTEM = ["/bin", "/dev", "/etc", "/lib", "/lib64", "/proc", "/sbin", "/sys", "/usr"]

_numbers = itertools.count(1)


def terminal_pipe() -> tuple[int, int]:
    """Like os.pipe, but the end for writing is a terminal: only that is told what a job survives."""
    master, terminal = os.openpty()
    tty.setraw(terminal)
    os.fchmod(terminal, 0o622)  # as a user's own: a personal migrated opens it again
    reader, writer = os.pipe()

    def copy() -> None:
        with contextlib.suppress(OSError):  # a terminal ends with EIO
            while data := os.read(master, 4096):
                os.write(writer, data)
        os.close(master)
        os.close(writer)
    threading.Thread(target=copy, daemon=True).start()
    return reader, terminal


def wait_until(condition, timeout=10.0, what="the condition", every=0.02):
    """Waits until condition() is true and returns what it returned."""
    deadline = time.monotonic() + timeout * PATIENCE
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}: not so within {timeout} s")
        time.sleep(every)


def new_name():
    """A lab name that nobody else uses."""
    return f"{PREFIX}-{next(_numbers)}"


def run_moslab(*args, **kw):
    """Runs moslab; returns the CompletedProcess, whatever the exit status."""
    kw.setdefault("timeout", 120 * PATIENCE)
    kw.setdefault("stdin", subprocess.DEVNULL)
    return subprocess.run([MOSLAB, *map(str, args)], capture_output=True, text=True, **kw)


def _own_trees():
    """The source tree and where it was built, none of them inside another."""
    build = Path(os.environ.get("DROVER_BUILD_DIR", BIN.parent)).resolve()
    return [ROOT] if build.is_relative_to(ROOT) else [ROOT, build]


class Lab:
    """A lab of `nodes` nodes, n1 to nN. Up when constructed, gone after down().

    With `trees`, the source tree and the build are on n1 wherever they are, be it in somebody's
    home directory, and on no other node: what runs there has nothing but what n1 gives it.
    Without, and without `mask`, they are on all nodes.
    """

    # Of jobs for which a test names none; None is root.
    job_user: int | None = None

    def __init__(self, nodes, *, mask=(), cpus=None, rate=None, rtt=None, conf=(), daemons=True,
                 bin=None, bin_of=None, name=None, trees=True, loadd=False, report_cpus=None, memory=None, pin=False,
                 usr=None):
        self.name = name or new_name()
        self.nodes = [f"n{i}" for i in range(1, nodes + 1)]
        self._popens = []
        self._illegal_changes = []
        self._sealed: set[str] = set()
        args = ["up", nodes, "--bin", bin or BIN, *(["--pin"] if pin else [])]
        for option, value in (("--cpus", cpus), ("--rate", rate), ("--rtt", rtt), ("--report-cpus", report_cpus),
                              ("--memory", memory), ("--usr", usr)):
            if value is not None:
                args += [option, value]
        for directory in [*mask, *(_own_trees() if trees else [])]:
            args += ["--mask", directory]
        for node, directory in (bin_of or {}).items():
            args += ["--bin-of", f"{node}={directory}"]
        for line in conf:
            args += ["--conf", line]
        if not daemons:
            args.append("--no-daemons")
        elif not loadd:
            args.append("--no-loadd")  # nothing moves but by the test's order
        self.moslab(*args)
        self._unmasked = [] if trees or mask else _own_trees()
        for node in self.nodes:
            self._show_trees(node)

    def _show_trees(self, node: str) -> None:
        for tree in self._unmasked:
            if any(map(tree.is_relative_to, NODES_OWN)):
                self.exec(node, ["mkdir", "-p", tree])
                self.attach(node, str(tree), str(tree))
                self.exec(node, ["mount", "-o", "remount,bind,ro", tree])

    def seal(self, node: str) -> None:
        """Makes this machine's data read-only on a node, also after a start. A restart from a checkpoint
        searches all writable overlays: its time and result would depend on what else the machine holds and does."""
        if node in self._sealed:
            return
        self._sealed.add(node)
        data = [path for path in Path("/").iterdir()
                if path.is_dir() and not path.is_symlink() and str(path) not in SYSTEM + NODES_OWN]
        self.exec(node, ["sh", "-ec", """
            findmnt -ln -S moslab -o TARGET | grep -vx / | xargs -rd '\\n' -n 1 mount -o remount,bind,ro
            for path; do mount -o rbind,ro "$path" "$path"; done""", "sh", *data])

    def moslab(self, verb, *args):
        """Runs a moslab command on this lab and returns its output; raises when it fails."""
        done = run_moslab(verb, *args, "--name", self.name)
        if done.returncode != 0:
            raise RuntimeError(f"moslab {verb}: {done.stderr.strip()}")
        return done.stdout

    def command(self, node, argv, user=None):
        """The command line that runs argv on a node."""
        options = ["--name", self.name] + (["--user", str(user)] if user is not None else [])
        return [str(MOSLAB), "exec", *options, node, "--", *map(str, argv)]

    def exec(self, node, argv, *, user=None, check=True, timeout=60, text=True, **kw):
        """Runs argv on a node to its end, with stdout and stderr captured."""
        if "input" not in kw:
            kw.setdefault("stdin", subprocess.DEVNULL)
        kw.setdefault("stdout", subprocess.PIPE)
        kw.setdefault("stderr", subprocess.PIPE)
        done = subprocess.run(self.command(node, argv, user), timeout=timeout * PATIENCE, text=text, **kw)
        if check and done.returncode != 0:
            raise RuntimeError(f"{node}: {argv}: exit status {done.returncode}: {done.stderr}")
        return done

    def out(self, node, argv, **kw):
        """The output of argv on a node, without the blanks around it."""
        return self.exec(node, argv, **kw).stdout.strip()

    def popen(self, node, argv, *, user=None, **kw):
        """Starts argv on a node; ended with the lab at the latest."""
        if kw.get("stderr") == TERMINAL:
            reader, kw["stderr"] = terminal_pipe()
            process = self.popen(node, argv, user=user, **kw)
            os.close(kw["stderr"])
            process.stderr = os.fdopen(reader)
            return process
        kw.setdefault("stdin", subprocess.DEVNULL)
        kw.setdefault("stdout", subprocess.PIPE)
        kw.setdefault("stderr", subprocess.PIPE)
        kw.setdefault("text", True)
        process = subprocess.Popen(self.command(node, argv, user), **kw)
        self._popens.append(process)
        return process

    def processes(self, node, names):
        """Host pids and names of what runs in a node's pid namespace, nested ones included."""
        found = []
        mark = f"moslab-{self.name}/{node}/"
        # On a busy machine, a thread of Python takes seconds for so many reads: each waits for the interpreter's lock.
        named = subprocess.run(["sh", "-c", 'exec grep -saxF -e "$0" /proc/[0-9]*/comm', "\n".join(names)],
                               stdout=subprocess.PIPE, errors="replace", check=False).stdout
        for path, name in (line.split(":", 1) for line in named.splitlines()):
            directory = Path(path).parent
            try:
                if mark not in (directory / "cgroup").read_text():
                    continue
                if (directory / "stat").read_text().rsplit(")", 1)[1].split()[0] != "Z":
                    found.append((int(directory.name), name))
            except OSError:
                pass  # it ended while we looked
        return found

    def write(self, node, path, text, mode="644"):
        """Makes a file on a node."""
        self.exec(node, ["sh", "-c", 'cat > "$0" && chmod "$1" "$0"', path, mode], input=text)

    def read(self, node, path):
        return self.exec(node, ["cat", path]).stdout

    def attach(self, node: str, directory: str, path: str) -> None:
        """Shows a directory of this machine at a path of a node, by open_tree(2) and move_mount(2)."""
        open_tree, move_mount, at_cwd, clone, empty_path = 428, 429, -100, 1, 4
        mount = ctypes.CDLL(None, use_errno=True).syscall(open_tree, at_cwd, directory.encode(), clone)
        assert mount >= 0, os.strerror(ctypes.get_errno())
        call = (move_mount, 3, b"", at_cwd, path.encode(), empty_path)
        code = f"import ctypes; exit(ctypes.CDLL(None).syscall{call})"
        try:
            self.exec(node, ["sh", "-c", 'exec /usr/bin/python3 -c "$0" 3<&0 </dev/null', code], stdin=mount)
        finally:
            os.close(mount)
        self.exec(node, ["mount", "--make-private", path])

    def cut(self, one, other):
        self.moslab("cut", one, other)

    def heal(self, *pair):
        self.moslab("heal", *pair)

    def kill(self, node):
        self.moslab("kill", node)

    def start(self, node):
        self.moslab("start", node)
        self._show_trees(node)
        if node in self._sealed:
            self._sealed.remove(node)
            self.seal(node)

    def daemon(self, node):
        """The pid of a node's migrated. What it starts has its name, too, at first."""
        return self.out(node, ["pgrep", "-o", "-x", "migrated"])

    def stop_daemon(self, node, signal="KILL"):
        """Ends a node's migrated, and waits until it is gone."""
        pid = self.daemon(node)
        self.exec(node, ["kill", f"-{signal}", pid])
        wait_until(lambda: self.exec(node, ["kill", "-0", pid], check=False).returncode != 0,
                   what=f"migrated of {node} has ended")

    def start_daemon(self, node):
        """Starts a node's migrated as moslab up does, and waits until it takes commands."""
        # The users' group has too small a real-time budget for taskd beside other labs.
        subprocess.run([MOSLAB, "exec", "--system", "--name", self.name, node, "--", "sh", "-c",
                        "migrated </dev/null >>/var/log/drover/migrated.log 2>&1 &"], check=True, timeout=60)
        wait_until(lambda: self.status()[node]["daemon"], what=f"migrated of {node} answers")

    def configure(self, node: str, text: str) -> None:
        """Gives the node these settings, for its next migrated."""
        self.write(node, "/etc/drover/drover.conf", text)

    def status(self):
        """{node: what moslab status --json says about it}"""
        return {n["name"]: n for n in json.loads(self.moslab("status", "--json"))["nodes"]}

    def daemon_logs(self):
        """The daemons' logs of every node that has some, as text."""
        text = ""
        for node in self.nodes:
            for daemon in ("migrated", "loadd"):
                done = self.exec(node, ["cat", f"/var/log/drover/{daemon}.log"], check=False)
                if done.returncode == 0:
                    text += f"--- {self.name} {node} {daemon}.log\n{done.stdout}"
        return text

    def note_illegal_changes(self):
        """For down(); to be called before a log is emptied. It reads the nodes' disks, so that it
        sees the logs of killed nodes too."""
        directory = f"/run/moslab/{self.name}"
        try:
            switch = json.loads(Path(directory, "lab.json").read_text())["switch"]["pid"]
        except json.JSONDecodeError:
            return  # a test of moslab has damaged it
        for node in self.nodes:
            log = Path(f"/proc/{switch}/root{directory}/disk/{node}/upper/var/log/drover/migrated.log")
            with contextlib.suppress(FileNotFoundError):  # no daemon has run there
                text = log.read_text(errors="replace")
                self._illegal_changes += [f"{node}: {line}" for line in text.splitlines() if ILLEGAL_CHANGE in line]
                self._illegal_changes += [f"{node}: {report}" for report in SANITIZER_REPORT.findall(text)]

    def down(self):
        """Takes the lab down, once. Fails if one of its nodes has logged an illegal change of state, or a defect."""
        if self.name not in lab_names():
            return
        try:
            self.note_illegal_changes()
        finally:
            self.moslab("down")
        for process in self._popens:
            try:
                process.communicate(timeout=10)
            except ValueError:
                process.wait(timeout=10)  # its pipes were closed by the test already
        assert not self._illegal_changes, "\n".join(self._illegal_changes)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.down()


def lab_names():
    """The labs that are up on this machine, of whomever."""
    try:
        return sorted(os.listdir("/run/moslab"))
    except FileNotFoundError:
        return []


def traces(name):
    """What there is of a lab on this machine: directories, groups, processes, mounts."""
    found = [str(path) for path in Path("/run/moslab").glob(f"{name}*")]
    for mount in Path("/proc/mounts").read_text().splitlines():
        fields = mount.split()
        if fields[2] in ("cgroup", "cgroup2"):
            # Not by a glob: groups of other labs may come and go meanwhile.
            found += [top for top, _, _ in os.walk(fields[1]) if top.endswith(f"/moslab-{name}")]
        if f"/run/moslab/{name}/" in mount:
            found.append(mount)
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if f"moslab-{name}" in (process / "cgroup").read_text():
                found.append((process / "stat").read_text())
        except OSError:
            pass  # it ended while we looked
    return found
