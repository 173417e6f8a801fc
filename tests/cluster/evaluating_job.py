"""A job of n1 that prints its pid, and then evaluates lines of Python."""

import subprocess

from lab import Lab


class EvaluatingJob:
    def __init__(self, lab: Lab, program: str, argument: str) -> None:
        self.lab = lab
        self.process = lab.popen("n1", ["mosrun", "/usr/bin/python3", "-S", "-c", program, argument],
                                 stdin=subprocess.PIPE, stderr=None, bufsize=1)
        self.pid = self.process.stdout.readline().strip()

    def __call__(self, line: str) -> str:
        self.process.stdin.write(line + "\n")
        return self.process.stdout.readline().strip()

    def migrate(self, node: str) -> None:
        self.lab.exec("n1", ["mosmigrate", self.pid, node], timeout=300)

    def __enter__(self):
        return self

    def __exit__(self, *_) -> None:
        self.lab.exec("n1", ["kill", "-9", self.pid], check=False)
        self.process.wait()
