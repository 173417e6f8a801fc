"""Drover in virtual machines: a cluster of them, and jobs in it whose output is checked."""

import json
import time

from lab import wait_until
from machines import PATIENCE
from numbered_job import ASK_AGAIN, Sequence

CONF = "/etc/drover/drover.conf"


def wait_for(condition, what):
    """Waits until condition() is true. Not to look too often leaves the machines their time."""
    return wait_until(condition, timeout=PATIENCE, what=what, every=0.3)


def set_clock(machine):
    """Gives a machine the time of this one. Its own clock chip tells whole seconds only.

    The clock is late by up to the time that the command takes: seconds, just after a boot. A machine that stays
    slow keeps the last setting."""
    for _ in range(5):
        time.sleep(1 - time.time() % 1)  # the command sets whole seconds
        now = round(time.time())
        machine.run(f"date -s @{now}")
        if time.time() - now < 0.5:  # kMostClockSkew of migrate/migrated/guests/admission.h
            return


def found_cluster(machines, conf=(), with_loadd=True):
    """Makes nodes of one cluster out of running machines, and starts their daemons."""
    first = machines[0]
    for machine in machines:
        set_clock(machine)
        machine.write(CONF, "".join(f"{line}\n" for line in (f"node-name = {machine.name}", *conf)))
    first.run(f"mosctl --address {first.address} init")
    for machine in machines[1:]:
        key = machine.out(f"mosctl --address {machine.address} key")
        first.run(f"mosctl add '{key}'")
    for machine in machines[1:]:
        for file in ("/etc/drover/members", "/etc/drover/admin.pub"):
            machine.write(file, first.run(f"cat {file}").stdout)
    questions = {"migrated": "mosps"} | ({"loadd": "mosctl status"} if with_loadd else {})
    for machine in machines:
        for daemon in questions:
            machine.run(f"{daemon} </dev/null >/var/log/drover/{daemon}.log 2>&1 &")
    for machine in machines:
        for question in questions.values():
            wait_for(lambda: machine.run(question, check=False).returncode == 0,
                     f"{question} on {machine.name}")


def known_nodes(machine):
    """What a node knows of all, by name."""
    return {node["node"]: node for node in json.loads(machine.out("mosmon --json"))["nodes"]}


class Job:
    """programs/numbers as a job of an ordinary user, which only the test moves."""

    _number = 0

    def __init__(self, machine, options="", every_ms=20, program="numbers"):
        Job._number += 1
        self.machine = machine
        self.file = f"/home/anna/job{Job._number}"
        self._running = machine.start(
            f"echo $$ >{self.file}.pid; EVERY_MS={every_ms} exec mosrun -l {options} {program} "
            f">{self.file} 2>{self.file}.error", user="anna")
        self.progress()
        self.pid = int(machine.out(f"cat {self.file}.pid"))

    def lines(self):
        return int(self.machine.out(f"cat {self.file} 2>/dev/null | wc -l"))

    def progress(self, lines=5):
        """Waits until it has printed so many lines more."""
        goal = self.lines() + lines
        try:
            wait_for(lambda: self.lines() >= goal, f"{lines} more lines")
        except TimeoutError as problem:
            error = self.machine.run(f"cat {self.file}.error", check=False).stdout
            raise TimeoutError(f"{problem}; {error}") from None

    def migrate(self, target):
        """Moves it, asking again while only the moment is bad; returns what the last try gave."""
        deadline = time.monotonic() + PATIENCE
        while True:
            done = self.machine.run(f"mosmigrate {self.pid} {target}", user="anna", check=False)
            bad_moment = ASK_AGAIN.search(done.stderr)
            if done.returncode != 1 or not bad_moment or time.monotonic() > deadline:
                return done

    def move(self, target):
        """Moves it, or fails the test. An emulated machine may have so much to do with itself that it
        sends its guests home: then it is asked again."""
        where = "home" if target == "home" else "away"
        deadline = time.monotonic() + PATIENCE
        while True:
            done = self.migrate(target)
            assert done.returncode == 0, done.stderr
            shown = self.shown()
            if shown["state"] == where:
                break
            assert time.monotonic() < deadline, shown
        self.progress()

    def shown(self):
        """What mosps says of it."""
        jobs = json.loads(self.machine.out("mosps --json"))
        mine = [job for job in jobs if job["pid"] == self.pid]
        assert mine, f"it has ended: {self.machine.out(f'tail -n 3 {self.file} {self.file}.error')}"
        return mine[0]

    def finish(self):
        """Lets it end, and checks that its output is that of a program that never moved."""
        self.machine.run(f"kill -USR1 {self.pid}")
        done = self._running.wait(PATIENCE)
        error = self.machine.run(f"cat {self.file}.error").stdout
        assert done.returncode == 0, f"exit status {done.returncode}: {error}"
        *lines, last = self.machine.run(f"cat {self.file}").stdout.splitlines(keepends=True)
        sequence = Sequence()
        for line in lines:
            sequence.take(line)
        assert last == f"end {sequence.count}\n"
        assert error == ""


def go_there_and_back(home, other):
    """A job of a machine's goes to another node and home, twice."""
    job = Job(home)
    for target in (other, "home", other, "home"):
        job.move(target)
    job.finish()
