"""A job whose exact replay fails. A flag that only the lost body finds set stands for a race."""

import os
from pathlib import Path

from fault_cases import FaultLab
from fed_job import FedJob, python

NO_SNAPSHOTS = {"n2": "guest.snapshot.begun:fail"}
DIVERGED = "it cannot be recovered: it did not repeat what it had done"
FILE = "/tmp/output"
# It evaluates each line. The first is to tell where its flag is.
RACER = """
import ctypes, select, signal, socket, threading
lost = ctypes.c_bool()
threading.Thread(target=threading.Event().wait, daemon=True).start()
def in_thread(work):
    thread = threading.Thread(target=work)
    thread.start()
    thread.join()
{before}
for line in sys.stdin:
    print(eval(line))
"""
RACE = "in_thread(int) if lost else None"
LOGS = f"log, said = os.open('{FILE}', os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_APPEND, 0o666), []"


def racer(faults: FaultLab, before: str = "") -> FedJob:
    others = set(faults.processes("n2", ["python3"]))
    job = FedJob(faults.lab, python(RACER.format(before=before)))
    [(body, _)] = set(faults.processes("n2", ["python3"])) - others
    with open(f"/proc/{body}/mem", "r+b") as memory:
        os.pwrite(memory.fileno(), bytes([True]), int(job.ask("ctypes.addressof(lost)")))
    return job


def check_recovered(faults: FaultLab, job: FedJob, question: str = "bool(lost)", answer: str = "False") -> str:
    faults.kill("n2", "guest")
    status, output, error = job.finish(question + "\n")
    assert (status, output) == (0, answer + "\n"), error
    assert "a rerun has caught up" in faults.log("n1").read_text()
    return error


def check_lost(faults: FaultLab, job: FedJob) -> None:
    faults.kill("n2", "guest")
    status, output, error = job.finish()
    assert status != 0 and output == "" and DIVERGED in error, error


def on_home(faults: FaultLab, path: str) -> Path:
    return faults.root("n1") / path.lstrip("/")


def check_right_or_lost(job: FedJob, question: str, answer: str) -> None:
    status, output, error = job.finish(question + "\n")
    assert (status, output) == (0, answer + "\n") or (status != 0 and output == "" and DIVERGED in error), error
