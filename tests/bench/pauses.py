"""How long resident_bench stands still when it is moved, by Drover and by CRIU."""

import contextlib
import re
import time
from pathlib import Path

from benchlib import wait_until
from office import FAST, Figures, Office

# Megabytes, and how many of them it changes in a second.
MEMORIES = {"small": (8, 20), "large": (1024, 20), "restless": (256, 1000)}
WORK = "/var/tmp/bench"
GAPS = f"{WORK}/gaps"
IMAGES = ["-D", f"{WORK}/images"]
SETTLE_SECONDS = 0.5  # until the program has noted its pause
PORT = 7600
RECEIVER = f"""import os, socket
server = socket.create_server(("", {PORT}))
print(flush=True)
connection = server.accept()[0]
os.dup2(connection.fileno(), 0)
os.execvp("tar", ["tar", "x", "-C", "{WORK}"])"""


def start(lab: Office, memory: tuple[int, int], *launcher: str) -> int:
    """Returns its pid."""
    lab.exec("n1", ["sh", "-c", f"rm -rf {WORK}; mkdir -p {WORK}/images; touch {GAPS}"])
    lab.popen("n1", ["setsid", "-w", "sh", "-c", f'echo $$ >{WORK}/pid; exec "$@" </dev/null >{GAPS} 2>&1', "sh",
                     *launcher, "/usr/lib/drover/resident_bench", *memory])
    wait_until(lambda: "ready" in lab.read("n1", GAPS).split("\n"), 300, "the program is ready", 0.1)
    time.sleep(SETTLE_SECONDS)
    return int(lab.read("n1", f"{WORK}/pid"))


def longest_gap_ms(lab: Office, node: str, since: float) -> float:
    time.sleep(SETTLE_SECONDS)
    gaps = []
    for line in lab.read(node, GAPS).split("\n"):
        with contextlib.suppress(ValueError):
            ended, gap = map(float, line.split())
            gaps += [gap] if ended > since else []
    if not gaps:
        raise RuntimeError("the program has noted no pause")
    return max(gaps)


def with_drover(lab: Office, memory: tuple[int, int]) -> Figures:
    pid, since = start(lab, memory, "mosrun", "-l"), time.time()
    said = lab.out("n1", ["mosmigrate", "-v", pid, "n2"], timeout=300)
    if not (took := re.search(r"took ([\d.]+) ms", said)):
        raise RuntimeError(f"mosmigrate said {said!r}")
    figures = {"pause_ms": longest_gap_ms(lab, "n1", since), "move_ms": float(took[1])}
    lab.exec("n1", ["kill", "-KILL", pid])
    return figures


def with_criu(lab: Office, memory: tuple[int, int]) -> float:
    """Dump, copy over plain TCP and restore, each as soon as the one before has finished."""
    lab.exec("n2", ["mkdir", "-p", WORK])
    receiver = lab.popen("n2", ["python3", "-c", RECEIVER])
    receiver.stdout.readline()
    pid, since = start(lab, memory), time.time()
    lab.exec("n1", ["criu", "dump", "-t", pid, *IMAGES], timeout=300)
    lab.exec("n1", ["bash", "-c", f"tar c -C {WORK} . >/dev/tcp/n2/{PORT}"], timeout=300)
    if receiver.wait(timeout=60) != 0:
        raise RuntimeError("the copy of CRIU's images has failed")
    lab.exec("n2", ["criu", "restore", "-d", *IMAGES], timeout=300)
    return longest_gap_ms(lab, "n2", since)


def pause_of_move(name: str, sources: Path, _number: int) -> Figures:
    """Each tool has a new lab."""
    with Office(sources, FAST, 2, None) as lab:
        figures = with_drover(lab, MEMORIES[name])
    with Office(sources, FAST, 2, None) as lab:
        # CRIU needs the process's pid to be free on n2.
        lab.exec("n1", ["sh", "-c", "echo 20000 >/proc/sys/kernel/ns_last_pid"])
        return {**figures, "criu_ms": with_criu(lab, MEMORIES[name])}
