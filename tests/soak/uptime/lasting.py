"""The jobs that last for the whole run. Every line that they print is checked as it comes."""

import itertools
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path

import file_worker
from cluster import Cluster
from workload import RESIDUE, STEADY_NODE, USERS, residue, word

# A job that prints nothing for so long hangs. A recovery may have to wait for a lease of 60 s.
SILENCE_LIMIT_S = 180
COMMANDS_TO_FILL = 500

# Each command writes files with paths of 3,000 bytes. So about 400 commands fill the history of their task-agent,
# and the second half of a run shows whether its limit holds.
BATCH = f"""
cat > step <<'END'
#!/usr/bin/perl -l
$name = pop; {RESIDUE}
for $file (map "$name.$_", 1 .. 6) {{ open F, ">$file"; print F $x; open F, $file; chomp($x = <F>); unlink $file }}
print $x
END
chmod +x step; PATH=$PWD:$PATH
deep=$(printf '%0250d/' $(seq 12)); mkdir -p $deep; cd $deep
exec mosrun --tasks=auto -r {STEADY_NODE} xargs -L 1 step"""


class LastingJob:
    """A script that ends with `exec mosrun`, and whose line N has to be `expected(N)`."""

    def __init__(self, cluster: Cluster, name: str, script: str, expected: Callable[[int], str],
                 user: int = USERS[0]) -> None:
        self.name = name
        self.lines = 0
        self._cluster = cluster
        self._heard = time.monotonic()
        self._wrong = ""
        self._errors: list[str] = []
        self.process = cluster.lab.popen("n1", cluster.in_new_directory(name, f"echo $$\n{script}"),
                                         user=user, stdin=subprocess.PIPE)
        self.pid = int(self.process.stdout.readline())
        threading.Thread(target=self._check_output, args=[expected], daemon=True).start()
        threading.Thread(target=self._errors.extend, args=[self.process.stderr], daemon=True).start()

    def problem(self) -> str:
        """What is wrong with the job, or nothing."""
        if self.process.poll() is not None:
            return f"{self.name} has ended with status {self.process.returncode}: {''.join(self._errors[-5:])}"
        if time.monotonic() - self._heard > SILENCE_LIMIT_S:
            return f"{self.name} has printed nothing after line {self.lines}"
        return self._wrong

    def _check_output(self, expected: Callable[[int], str]) -> None:
        for line in self.process.stdout:
            if line != expected(self.lines) and not self._wrong:
                self._wrong = f"{self.name}: line {self.lines} is {line!r}, not {expected(self.lines)!r}"
            self.lines += 1
            self._heard = time.monotonic()


def start_guest(cluster: Cluster, name: str, node: str) -> LastingJob:
    """A process that stays on `node`, and makes calls on ever new files."""
    source = Path(file_worker.__file__).read_text()
    script = f"cat > worker.py <<'END'\n{source}END\nexec mosrun -l -r {node} /usr/bin/python3 worker.py"
    return LastingJob(cluster, name, script, lambda number: file_worker.line(number, file_worker.content(number)))


def start_batch(cluster: Cluster, pause_s: float) -> LastingJob:
    """An xargs that runs one new command after another, which keeps one task-agent and one task-host alive."""
    job = LastingJob(cluster, "batch", BATCH, lambda number: f"{residue(number)}\n")

    def feed() -> None:
        for number in itertools.count():
            try:
                print(number, word(number), file=job.process.stdin, flush=True)
            except (OSError, ValueError):
                return  # The lab has been taken down.
            time.sleep(pause_s)
    threading.Thread(target=feed, daemon=True).start()
    return job


def fill_history(cluster: Cluster, user: int) -> None:
    """For a user without a lasting batch, whose builds would take hours to fill the history of their task-agent."""
    job = LastingJob(cluster, f"history{user}", BATCH, lambda number: f"{residue(number)}\n", user)
    print(*(f"{number} {word(number)}" for number in range(COMMANDS_TO_FILL)), sep="\n", file=job.process.stdin,
          flush=True)
    while job.lines < COMMANDS_TO_FILL and not job.problem():
        time.sleep(1)
    assert not job.problem(), job.problem()
    job.process.stdin.close()
