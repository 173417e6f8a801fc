"""Commands with checkpoints, as an ordinary user runs them on a lab's node."""

import itertools
import json
import re
import shlex

from lab import wait_until

USER = 1000
ASK_AGAIN = re.compile("try again|still arriving|already being moved|being checkpointed|is traced")
# What a job that counts prints, and the job: it waits for the file "go" before its last line.
COUNTED = "".join(f"{n}\n" for n in range(100)) + "end\n"
COUNTING = """
import os, sys, time
for n in range(100):
    print(n, flush=True)
    while n == 50 and not os.path.exists("more"):
        time.sleep(0.01)
while not os.path.exists("go"):
    time.sleep(0.01)
print("end")
sys.exit(int(open("go").read() or 0))
"""

_numbers = itertools.count(1)


class Desk:
    """A directory of the user's on a node's disk, in which shell commands run."""

    def __init__(self, lab, node="n1", user=USER):
        self.lab = lab
        self.node = node
        self.user = user
        self.path = f"/home/desk{next(_numbers)}"
        lab.seal(node)
        lab.exec(node, ["install", "-d", "-o", user, "-g", user, self.path])
        self.write("count.py", COUNTING)

    def _command(self, script):
        return ["sh", "-c", f"cd {self.path} || exit; {script}"]

    def run(self, script, **kw):
        return self.lab.exec(self.node, self._command(script), user=self.user, **kw)

    def out(self, script):
        return self.run(script).stdout.strip()

    def refused(self, script):
        """The one line with which it fails."""
        done = self.run(script, check=False)
        assert done.returncode != 0 and len(done.stderr.splitlines()) == 1, done
        return done.stderr.strip()

    def start(self, script, **kw):
        return self.lab.popen(self.node, self._command(script), user=self.user, **kw)

    def write(self, name, text):
        self.run(f"cat > {shlex.quote(name)}", input=text)

    def read(self, name):
        return self.run(f"cat {shlex.quote(name)}", check=False).stdout

    def await_text(self, name, text, timeout=20):
        wait_until(lambda: text in self.read(name), timeout=timeout, what=f"{name} has {text!r}")

    def checkpoints(self, directory="ckpt"):
        names = self.run(f"ls {directory}", check=False).stdout.split()
        return sorted(int(name.split("-")[1]) for name in names if name.startswith("checkpoint-"))

    def processes(self):
        """Those of the jobs that have their checkpoints here, as mosps shows them."""
        return [job for job in json.loads(self.out("mosps --json"))
                if job["checkpoint_dir"].startswith(self.path + "/")]

    def first(self, other_than=None):
        """The pid of the job's first process, once that has executed its program."""
        return wait_until(lambda: next((job["pid"] for job in self.processes() if job["pid"] == job["root_pid"]
                                        and job["pid"] != other_than and job["command"] != "mosrun"), None),
                          timeout=30, what="the job runs")

    def checkpoint(self, *options):
        return json.loads(self.out(f"mosctl checkpoint --json {self.first()} {' '.join(options)}"))

    def move(self, pid, node):
        """A process that has just been restored, or has just come home, is asked again."""
        def has_moved():
            done = self.run(f"mosmigrate {pid} {node}", check=False)
            assert done.returncode == 0 or ASK_AGAIN.search(done.stderr), done.stderr
            return done.returncode == 0
        wait_until(has_moved, what=f"{pid} moves to {node}")

    def start_counting(self, options="", redirections="> out", **kw):
        """The job that counts, when it has come to 50."""
        job = self.start(f"exec mosrun -C ckpt {options} python3 count.py {redirections}", **kw)
        if "out" in redirections:
            self.await_text("out", "50\n")
        return job

    def count_on(self):
        self.run("touch more")
        self.await_text("out", "99\n")

    def kill(self, job):
        """Kills all of the job, which `start` has given."""
        self.run(f"kill -KILL {' '.join(str(one['pid']) for one in self.processes())}", check=False)
        job.wait(timeout=20)

    def reboot(self) -> None:
        """A crash of the node."""
        self.lab.kill(self.node)
        self.lab.start(self.node)
        wait_until(lambda: self.lab.status()[self.node]["daemon"], what="migrated answers")

    def checkpointed_count(self):
        """A job that was checkpointed at 50, and killed at 99."""
        job = self.start_counting()
        self.checkpoint()
        self.count_on()
        self.kill(job)
