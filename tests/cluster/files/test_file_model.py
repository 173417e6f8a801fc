"""Two processes that take turns at files see the same whether or not one of them is away
(programs/file_turns.c).

DROVER_FILE_SEEDS=FIRST-LAST runs other seeds. DROVER_FILE_AGE=61 waits until the files are old enough for their
digests to be remembered, so that contents come from the node's cache.
"""

import json
import os
import random
import re
import select
import subprocess
import tempfile
import time
from collections import Counter

import pytest

from lab import BIN, PATIENCE, Lab, wait_until
from numbered_job import ASK_AGAIN

FIRST, LAST = map(int, os.environ.get("DROVER_FILE_SEEDS", "1-2").split("-"))
# A lookup that meets a younger file ends all answers that the node keeps.
AGE_SECONDS = float(os.environ.get("DROVER_FILE_AGE", "2.1"))
PROGRAM = BIN.parent / "cluster" / "file_turns"
USER = 1000
SHORTCUTS = {"lookups": ["stat", "newfstatat", "statx", "access", "readlinkat"], "opens": ["openat"],
             "reads": ["read", "pread64"], "writes": ["write", "pwrite64"]}


def is_ext4(directory):
    return subprocess.check_output(["findmnt", "-no", "FSTYPE", "-T", directory], text=True).split()[-1] == "ext4"


def trees_of(test):
    """For the run that is moved, and for the one that is not."""
    given = test.callspec.params
    return [f"/tmp/{given['file_system']}/{test.originalname}-{given['seed']}-{run}" for run in (1, 2)]


@pytest.fixture(scope="module")
def three(request):
    """A lab with the trees of all tests that are going to run, so that they age together."""
    tests = [test for test in request.session.items if test.path == request.path]
    with tempfile.TemporaryDirectory(prefix="drover-files-", dir="/var/tmp") as disk, Lab(3) as lab:
        lab.exec("n1", ["mkdir", "/tmp/ext4", "/tmp/tmpfs", "/tmp/overlay"])
        lab.exec("n1", ["mount", "-t", "tmpfs", "tmpfs", "/tmp/tmpfs"])
        if is_ext4(disk):
            # Digests of files on a loop device are never remembered.
            lab.attach("n1", disk, "/tmp/ext4")
        lab.exec("n1", ["sh", "-ec", "cd /tmp/ext4; mkdir lower upper work; chmod 1777 . lower upper;"
                                     "mount --bind lower /tmp/overlay"])
        for test in tests:
            for tree in trees_of(test):
                lab.exec("n1", [PROGRAM, "make", test.callspec.params["seed"], tree], user=USER)
        # Without "volatile", its end would wait until all of the machine's disk is written.
        lab.exec("n1", ["sh", "-ec", "cd /tmp/ext4; umount /tmp/overlay; mount -t overlay overlay /tmp/overlay "
                                     "-o lowerdir=lower,upperdir=upper,workdir=work,redirect_dir=on,volatile"])
        time.sleep(AGE_SECONDS)
        yield lab


class Run:
    """The two processes, from start to end. `places` says each time where the first is moved."""

    def __init__(self, lab, seed, tree, launcher=(), places=None):
        self.lab = lab
        self.pid = None
        self.moves = Counter()
        job = lab.popen("n1", [PROGRAM, "mounter", USER, *launcher, PROGRAM, "run", seed, tree], stdin=subprocess.PIPE)
        try:
            while (line := self.next_line(job)).startswith("move "):
                self.pid = int(line.split()[1])
                for place in next(places) if places else []:
                    self.move_to(place)
                print(file=job.stdin, flush=True)
            notes = (line + job.stdout.read()).splitlines()
        except BaseException:
            if self.pid:
                lab.exec("n1", ["kill", "-KILL", self.pid], check=False)
            raise
        assert (job.communicate(timeout=15 * PATIENCE)[1], job.returncode) == ("", 0)
        self.notes = sorted(notes, key=lambda note: int(note.split()[0]))

    @staticmethod
    def next_line(job):
        assert select.select([job.stdout], [], [], 60 * PATIENCE)[0], "a turn does not come"
        return job.stdout.readline()

    def move_to(self, place):
        def moved():
            done = self.lab.exec("n1", ["mosmigrate", "-v", self.pid, place], check=False, timeout=15)
            assert done.returncode == 0 or ASK_AGAIN.search(done.stderr) or \
                re.search("came home in the meantime|may be open for writing", done.stderr), done.stderr
            return done.returncode == 0 and done.stdout
        if found := re.search(r"from (\S+) to (\w+)", wait_until(moved, what="the move")):
            self.moves["out" if found[1] == "n1" else "home" if found[2] == "n1" else "hop"] += 1

    def counts(self, counter):
        """Of each kind of call that has a shortcut."""
        def ended():
            return [job for job in json.loads(self.lab.out("n1", ["mosps", "--json", "--ended"]))
                    if job["pid"] == self.pid]
        calls = wait_until(ended, what="the job is listed as ended")[-1]["calls"]
        return {kind: sum(calls[name][counter] for name in names if name in calls)
                for kind, names in SHORTCUTS.items()}


def places(seed):
    """It leaves home again at once: there it would take all its turns until the next move in no time."""
    dice = random.Random(seed)
    while True:
        one, other = dice.sample(["n2", "n3"], 2)
        for route in [one], [other], [one], ["home", other]:
            time.sleep(dice.uniform(0, 0.03))
            yield route


def compare(lab, test, seed, *options):
    """Returns the run that was moved."""
    one, other = trees_of(test)
    test.labs = [lab]
    unmoved = Run(lab, seed, other)
    moved = Run(lab, seed, one, ["mosrun", *options], places(seed))
    for step, (seen, expected) in enumerate(zip(moved.notes, unmoved.notes)):
        if seen != expected:
            pytest.fail("\n".join([f"seed {seed}, step {step}; the process that is moved has the even turns:",
                                   *moved.notes[max(step - 60, 0):step], f"moved:   {seen}", f"unmoved: {expected}"]),
                        pytrace=False)
    assert len(moved.notes) == len(unmoved.notes) > 0
    assert all(moved.moves[kind] for kind in ("out", "hop", "home")), moved.moves
    return moved


@pytest.mark.parametrize("file_system, seed", [
    pytest.param(file_system, seed, marks=[
        *[pytest.mark.gate] * ((file_system, seed) == ("ext4", FIRST)),
        pytest.mark.skipif(file_system == "ext4" and not is_ext4("/var/tmp"), reason="/var/tmp is not on ext4")])
    for seed in range(FIRST, LAST + 1) for file_system in ("ext4", "tmpfs", "overlay")])
def test_files_are_seen_as_at_home(three, request, file_system, seed):
    answered = compare(three, request.node, seed).counts("answered_away")
    uses_locks = seed % 2 == 0
    assert (answered.pop("writes") == 0) == uses_locks
    assert all(answered.values()), answered


@pytest.mark.parametrize("file_system, seed", [("tmpfs", FIRST)])
def test_with_sync_every_call_goes_home(three, request, file_system, seed):
    moved = compare(three, request.node, seed, "--sync")
    assert all(moved.counts("served").values())
    assert not any(moved.counts("answered_away").values())
