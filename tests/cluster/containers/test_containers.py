"""Jobs in Podman and bubblewrap, and on a FUSE mount of a user namespace, as Apptainer's."""

import subprocess

import pytest

from fed_job import USER, FedJob
from lab import Lab, wait_until

pytestmark = pytest.mark.gate

PODMAN = ("podman --log-level error --storage-driver vfs --cgroup-manager cgroupfs --events-backend none "
          "--runtime crun run -i --rm --network none --cgroups disabled --log-driver none -v /usr:/usr:ro")
BWRAP = "bwrap --unshare-all --bind root / --ro-bind /usr /usr --proc /proc --dev /dev"
ON_FUSE = """mkdir lib image; cp -L /lib/x86_64-linux-gnu/libm.so.6 lib
exec unshare -cm --keep-caps sh -c 'bindfs -f --no-allow-other lib image & until [ -e image/libm.so.6 ]; do :; done
LD_LIBRARY_PATH=image "$@"; status=$?; kill $!; exit $status' sh"""
BOXES = {"podman": f"{PODMAN} --rootfs $PWD/root", "subordinate": f"{PODMAN} --user 7:7 --rootfs $PWD/root",
         "bubblewrap": BWRAP, "fuse": ON_FUSE}
EVALUATE = """
import ctypes, math, os, signal, subprocess, sys, threading
libc = ctypes.CDLL(None, use_errno=True)
def owner(path):
    with open(path) as file:
        return os.fstat(file.fileno())[4:6], os.stat(path)[4:6]
def in_thread():
    thread = threading.Thread(target=int)
    return thread.start(), thread.join()
libc.prctl(15, b"boxed")
print("ready")
for line in sys.stdin:
    print(eval(line))
"""
QUESTIONS = ["os.getpid(), os.getuid(), os.uname().nodename", "owner('/usr/include/stdio.h')", "in_thread()",
             "math.erf(0.3)", "subprocess.call(['true'])", "libc.prctl(21)"]


class BoxedJob(FedJob):
    """Python in a sandbox, in which it has another pid."""

    def __init__(self, lab: Lab, box: str) -> None:
        self.lab = lab
        script = f"""cd $(mktemp -d); chmod 755 .; export HOME=$PWD XDG_RUNTIME_DIR=$(mktemp -d); mkdir root
            ln -s usr/bin usr/lib usr/lib64 root; {BOXES[box]} /usr/bin/python3 -uc "$0" """
        self.process = lab.popen("n1", ["mosrun", "-l", "sh", "-c", script, EVALUATE], user=USER, stdin=subprocess.PIPE)
        assert self.line() == "ready", self.finish()
        self.pid = int(lab.out("n1", ["pgrep", "-nx", "boxed"]))


@pytest.fixture(scope="module", autouse=True)
def subordinate_ids(nodes: Lab) -> None:
    nodes.exec("n1", ["sh", "-c", f"""getent passwd {USER} || useradd -u {USER} anna; chmod 666 /dev/fuse
        echo $(id -nu {USER}):3000000:65536 | tee /etc/subuid /etc/subgid"""])


@pytest.mark.parametrize("box", BOXES)
def test_it_sees_the_same_away_as_at_home(nodes: Lab, box: str) -> None:
    job = BoxedJob(nodes, box)
    at_home = [job.ask(question) for question in QUESTIONS]
    for node in "n2", "n1":
        job.migrate(node)
        assert [job.ask(question) for question in QUESTIONS] == at_home
        assert job.listed()["where"] == node
    assert job.finish("os._exit(7)\n")[0] == 7


def test_pid_1_takes_only_signals_that_it_handles_but_dies_of_a_fault(nodes: Lab) -> None:
    job = BoxedJob(nodes, "podman")
    job.migrate("n2")
    nodes.exec("n1", ["kill", "-TERM", job.pid])
    assert job.ask("os.getpid(), os.kill(1, signal.SIGHUP), os.kill(1, signal.SIGTSTP)") == "(1, None, None)"
    assert job.ask("os.kill(1, signal.SIGSTOP), subprocess.call(['kill', '-STOP', '1'])") == "(None, 0)"
    nodes.exec("n1", ["kill", "-STOP", job.pid])
    wait_until(lambda: nodes.out("n2", ["ps", "-C", "boxed", "-o", "s="]) in ("t", "T"))
    nodes.exec("n1", ["kill", "-CONT", job.pid])
    job.ask("signal.signal(signal.SIGTERM, lambda *_: print('handled'))")
    assert job.ask("os.kill(1, signal.SIGTERM)") == "handled"
    assert job.listed()["where"] == "n2"
    assert job.finish("ctypes.string_at(0)\n")[0] == 139


def test_a_containers_root_that_protects_its_memory_stays(nodes: Lab) -> None:
    job = BoxedJob(nodes, "podman")
    job.ask("libc.prctl(4, 0)")
    assert "is not dumpable" in nodes.exec("n1", ["mosmigrate", job.pid, "n2"], check=False).stderr
    assert "can move" not in nodes.out("n1", ["mosps", "--why", job.pid])
    assert job.finish("libc.prctl(3)\n")[:2] == (0, "0\n")


@pytest.mark.parametrize("box", ["podman", "bubblewrap"])
def test_files_are_looked_up_and_mapped_on_the_node(nodes: Lab, box: str) -> None:
    job = BoxedJob(nodes, box)
    job.migrate("n2")
    assert job.finish("__import__('decimal').Decimal(1), __import__('argparse').OPTIONAL\n")[0] == 0
    ended = wait_until(lambda: job.listed("--ended"))
    assert ended["moves"] == 1
    assert ended["calls"]["read"]["answered_away"] > ended["calls"]["read"]["served"]
