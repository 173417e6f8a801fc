"""One run: starts the jobs at an even pace, switches a node off and on, and takes the samples."""

import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import lasting
import usage
from cluster import Cluster
from workload import FAILING_NODE, STEADY_NODE, USERS, job_of

JOBS_AT_ONCE = 24
JOB_LIMIT_S = 400  # A process on a lost node is held for up to 300 s.
SAMPLE_EVERY_S = 10
LEAST_BATCH_COMMANDS = 1800
NODE_ON_S, NODE_OFF_S = 270, 30


class Run:
    def __init__(self, cluster: Cluster, seconds: float, jobs: int) -> None:
        self._cluster = cluster
        self._seconds = seconds
        self._jobs = jobs
        self._began = time.monotonic()
        self._over = threading.Event()
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()
        self._problems: list[str] = []
        self._samples: list[dict[str, Any]] = []
        self._guests = {lasting.start_guest(cluster, f"guest{index}", node): node
                        for index, node in enumerate([STEADY_NODE, STEADY_NODE, FAILING_NODE])}
        self._lasting = [*self._guests, lasting.start_batch(cluster, min(1.0, seconds / LEAST_BATCH_COMMANDS))]

    def run(self) -> None:
        """Returns when all jobs have ended. A machine that cannot keep the pace takes longer."""
        threads = [threading.Thread(target=self._guarded, args=[work]) for work in (self._watch, self._switch_node)]
        for thread in threads:
            thread.start()
        pool = ThreadPoolExecutor(JOBS_AT_ONCE)
        try:
            pool.submit(self._guarded, lasting.fill_history, self._cluster, USERS[1])
            for number in range(self._jobs):
                time.sleep(max(0.0, self._seconds * number / self._jobs - self._elapsed()))
                pool.submit(self._guarded, self._run_job, number)
            pool.shutdown()
        finally:
            self._over.set()
            pool.shutdown(wait=False, cancel_futures=True)
            for thread in threads:
                thread.join()

    def record(self) -> dict[str, Any]:
        """What has happened so far, for the report."""
        tasks = {f"tasks {outcome}": count for outcome, count in self._cluster.task_outcomes().items()}
        lines = {f"lines of {job.name}": job.lines for job in self._lasting}
        with self._lock:
            return {"seconds": round(self._elapsed()), "counts": dict(self._counts) | tasks | lines,
                    "problems": list(self._problems), "samples": list(self._samples)}

    def _run_job(self, number: int) -> None:
        job = job_of(number)
        self._count("jobs")
        done: subprocess.CompletedProcess[str] = self._cluster.lab.exec(
            "n1", self._cluster.in_new_directory(job.name, job.script), user=job.user, check=False, timeout=JOB_LIMIT_S)
        if (done.returncode, done.stdout) == (0, job.output):
            self._count(f"correct {job.kind} jobs")
        else:
            self._problem(f"{job.kind} job {number} has ended with status {done.returncode} and printed "
                          f"{done.stdout!r} instead of {job.output!r}: {done.stderr.strip()}")

    def _watch(self) -> None:
        while not self._over.wait(SAMPLE_EVERY_S):
            sample = {"seconds": round(self._elapsed()), "jobs": self._counts["jobs"],
                      "usage": usage.measure(self._cluster)}
            with self._lock:
                self._samples.append(sample)
            for job in self._lasting:
                if problem := job.problem():
                    self._problem(problem)
            self._return_guests()

    def _return_guests(self) -> None:
        """A guest that was recovered elsewhere goes back, so that the next failure meets it again."""
        places = self._cluster.places()
        for guest, node in self._guests.items():
            if places.get(guest.pid, node) != node and node in self._cluster.roots():
                self._count(f"returns of {guest.name}")
                self._cluster.move(guest.pid, node)

    def _switch_node(self) -> None:
        while not self._over.wait(min(NODE_ON_S, self._seconds / 3)):
            self._cluster.lab.kill(FAILING_NODE)
            self._count("lost nodes")
            self._over.wait(NODE_OFF_S)
            self._cluster.lab.start(FAILING_NODE)

    def _guarded(self, work: Callable[..., None], *arguments: object) -> None:
        """An error in a thread fails the run."""
        try:
            work(*arguments)
        except Exception as error:
            self._problem(f"{work.__name__}{arguments}: {type(error).__name__}: {error}")

    def _count(self, what: str) -> None:
        with self._lock:
            self._counts[what] += 1

    def _problem(self, text: str) -> None:
        with self._lock:
            if text not in self._problems:
                self._problems.append(text)
                print(f"after {self._elapsed():.0f} s: {text}", flush=True)

    def _elapsed(self) -> float:
        return time.monotonic() - self._began
