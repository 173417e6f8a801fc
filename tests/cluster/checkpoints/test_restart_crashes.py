"""Crashes at random moments: each restart gives what an unbroken run gives, or is refused; nine in ten give it.

One job of each kind runs at a time. They are killed one by one, or together with their home.
Environment: DROVER_CRASHES (how many jobs), DROVER_CRASHES_SEED.
"""

import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from kept_commands import Desk

CRASHES = int(os.environ.get("DROVER_CRASHES", "20"))
SEED = int(os.environ.get("DROVER_CRASHES_SEED", "1"))

# Until its crash a job dawdles, also in the middle of its steps. Afterwards the file "hurry" is there.
DAWDLE = """
import os, random, shutil, sqlite3, time
def dawdle():
    if not os.path.exists("hurry"):
        time.sleep(0.005)
"""
SQLITE = DAWDLE + """
def connect():
    db = sqlite3.connect("db")
    db.executescript("pragma journal_mode = JOURNAL; pragma cache_size = 2; pragma mmap_size = 1000000")
    return db
db = connect()
db.execute("create table t(n, pad)")
for step in range(400):
    db.execute("insert into t values(?, zeroblob(200))", (step,))
    db.execute("update t set n = n + 1")
    dawdle()
    db.commit()
    if step % 3 == 0:
        db.close()
    dawdle()
    if step % 3 == 0:
        db = connect()
print(*db.execute("select n from t"), *db.execute("pragma integrity_check"))
"""
APPEND = DAWDLE + """
for step in range(800):
    for name in ("rows", f"part{step // 10}"):
        with open(name, "a") as file:
            print(step, file=file)
    print(step, flush=True)
    dawdle()
"""
# Whether a call fails is part of the result.
SHUFFLE = DAWDLE + """
dice = random.Random(1)
os.mkdir("tree")
def name():
    return os.path.join("tree", *dice.choices("abcd", k=dice.randint(1, 3)))
def write(path, mode):
    with open(path, mode) as file:
        print(dice.random(), file=file)
calls = [lambda: write(name(), "a"), lambda: write(name(), "r+"), lambda: os.makedirs(name()),
         lambda: os.rename(name(), name()), lambda: os.unlink(name()), lambda: shutil.rmtree(name()),
         lambda: os.symlink("nowhere/else", name()), lambda: open(name()).read(), lambda: sorted(os.listdir(name()))]
for step in range(800):
    for call in dice.choices(calls, k=3):
        try:
            print(call())
        except OSError as error:
            print(error.errno)
    dawdle()
"""
MAKEFILE = """
parts = $(addsuffix .part,$(shell seq 40))
result: $(parts)
\tcat $^ > $@.new; mv $@.new $@
%.source:
\techo $@ > $@
%.part: %.source
\tt=$$(mktemp); cat $< > $$t; echo begin >> $@; [ -e hurry ] || sleep 0.2; cat $$t >> $@; rm $$t
"""
PYTHON = "/usr/bin/python3 -S job"
JOBS = {"sqlite": (PYTHON, SQLITE.replace("JOURNAL", "delete")), "wal": (PYTHON, SQLITE.replace("JOURNAL", "wal")),
        "append": (PYTHON, APPEND), "shuffle": (PYTHON, SHUFFLE), "make": ("make -r -s -j2 -f job", MAKEFILE)}
RESULT = "find . -name ckpt -prune -o -name 'db*' -o -printf '%p %y\\n' -type f -exec cksum {} + | sort"


def unbroken(lab: Any, kind: str) -> str:
    desk = Desk(lab)
    desk.write("job", JOBS[kind][1])
    return desk.out(f"touch hurry; {JOBS[kind][0]} > out 2>&1 && touch done && {RESULT}")


class CrashingJob:
    def __init__(self, lab: Any, kind: str, dice: random.Random, on_tmpfs: bool) -> None:
        self.kind = kind
        self.interval_minutes = dice.uniform(0.005, 0.03)
        self.lives_on_s = dice.uniform(0, 0.6)
        self.desk = Desk(lab)
        if on_tmpfs:
            lab.exec("n1", ["sh", "-c", f"cd {self.desk.path}; mount -t tmpfs -o uid=1000,mode=755 desk $PWD; "
                            "cp -p count.py $PWD"])
        self.desk.write("job", JOBS[kind][1])

    def run_past_a_checkpoint(self, then_kill: bool) -> None:
        script = f"{JOBS[self.kind][0]} > out 2>&1 && touch done; until [ -e hurry ]; do sleep 0.1; done"
        self.desk.run(f"setsid mosrun -C ckpt -A {self.interval_minutes:.4f} sh -c '{script}' > /dev/null 2>&1 & "
                      "until set -- ckpt/checkpoint-*; [ -d $1 ]; do sleep 0.05; done; " +
                      (f"sleep {self.lives_on_s:.3f}; kill -KILL -$!" if then_kill else ""))

    def restart(self, expected: str) -> str:
        was_done = self.desk.out("touch hurry; find . -maxdepth 1 -name done") != ""
        before = self.desk.out(RESULT)
        done = self.desk.run("mosrun -A 0 -R ckpt", check=False)
        is_refused = done.returncode != 0 and "--force" in done.stderr
        assert is_refused or done.returncode == 0, f"seed {SEED}, {self.kind}: {done.stderr}"
        assert self.desk.out(f"{RESULT}; rm -r ckpt") == (before if is_refused else expected), \
            f"seed {SEED}, {self.kind}: {done.stderr}"
        return done.stderr if is_refused else "equal, crashed after its work" if was_done else "equal"


@pytest.mark.slow
@pytest.mark.timeout(120 + 10 * CRASHES)
def test_each_restart_is_right_or_refused(lab: Any) -> None:
    dice = random.Random(SEED)
    home = lab(1)
    expected = {kind: unbroken(home, kind) for kind in JOBS}
    outcomes: list[str] = []
    with ThreadPoolExecutor(len(JOBS)) as pool:
        while len(outcomes) < CRASHES:
            kills_home = len(outcomes) // len(JOBS) % 2 == 1
            jobs = [CrashingJob(home, kind, dice, on_tmpfs=not kills_home and dice.random() < 0.5) for kind in JOBS]
            list(pool.map(lambda job: job.run_past_a_checkpoint(then_kill=not kills_home), jobs))
            if kills_home:
                time.sleep(jobs[0].lives_on_s)
                jobs[0].desk.reboot()
            outcomes += pool.map(lambda job: job.restart(expected[job.kind]), jobs)
    tally = {outcome: outcomes.count(outcome) for outcome in outcomes}
    print(tally)
    assert sum(outcome.startswith("equal") for outcome in outcomes) >= 0.9 * len(outcomes), f"seed {SEED}: {tally}"
