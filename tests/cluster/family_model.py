"""Random steps of forked workers, held against the model of memory_model.py.

The parent fills its memory, stays at home, and writes between its forks. Each child leaves at once, and so
arrives with a base.
"""

import json
from collections import Counter
from mmap import MAP_ANONYMOUS, MAP_POPULATE, MAP_PRIVATE

from lab import PATIENCE, Lab
from memory_model import MAP_FIXED, MMAP, READ_WRITE, SLOTS, Process, Slot, Walk, expect

SLOT_SIZE = 1 << 20
MOST_CHILDREN = 3
NODES = ["n2", "n3"]


def bodies_with_base(lab: Lab, node: str) -> int:
    return len(lab.exec(node, ["sh", "-c", "grep -ls memfd:drover-base /proc/[0-9]*/maps"], check=False).stdout.split())


class FamilyWalk(Walk):
    def __init__(self, lab: Lab, seed: int, *, with_losses: bool) -> None:
        super().__init__(lab, seed, places=["home", *NODES], kinds=["anonymous"], slot_size=SLOT_SIZE)
        self.with_losses = with_losses
        self.parent = self.processes[0]
        self.seen: Counter[str] = Counter()

    def run(self, count: int) -> None:
        # A process is not recovered once another has touched its memory.
        weights = {self.fork_and_leave: 6, self.write_in_parent: 4, self.read: 6, self.read_all: 2, self.write: 12,
                   self.advise: 5, self.protect: 2, self.remap: 2, self.unmap: 1, self.map: 1, self.move: 6,
                   self.lose_bodies if self.with_losses else self.touch_from_home: 2}
        with self.walking():
            self.fill_parent()
            self.fork_and_leave(self.parent)
            for step in self.dice.choices(list(weights), list(weights.values()), k=count):
                step(self.dice.choice(self.processes[1:]))
            while self.processes:
                self.end_youngest()
        printed, errors = self.job.communicate(timeout=15 * PATIENCE)
        assert (self.job.returncode, printed) == (0, "")
        assert all("was recovered" in line for line in errors.splitlines()), errors

    def fill_parent(self) -> None:
        self.call(self.parent, "mmap all slots", self.address(0), MMAP, *self.span(range(SLOTS)), READ_WRITE,
                  MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE | MAP_FIXED, -1, 0)
        mapping = next(self._mappings)
        for number in range(SLOTS):
            self.parent.slots[number] = Slot("anonymous", READ_WRITE, mapping, known_at_home=True)
            self.parent.slots[number].content.value = 5000 + number
            expect(self.parent.ask("write", self.address(number), 5000 + number), 0)

    def write_in_parent(self, _child: Process) -> None:
        self.write(self.parent)

    def fork_and_leave(self, _child: Process) -> None:
        if len(self.processes) > MOST_CHILDREN:
            self.processes.append(self.processes.pop(1))
            self.end_youngest()
        while True:
            self.taken.append(f"{self.parent.pid}: fork")
            expect(self.parent.ask("fork"), 0)
            inherited = {number: slot.in_child() for number, slot in self.parent.slots.items()}
            self.processes.append(Process(self.listener, inherited))
            if len(self.processes) > 2:
                break
        child, node = self.processes[-1], self.dice.choice(NODES)
        if self.dice.random() < 0.5:
            self.write(child)
        self.move_to(child, node)
        self.seen["mapped"] += bodies_with_base(self.lab, node) > 0

    def end_youngest(self) -> None:
        self.read_all(self.processes[-1])
        self.taken.append(f"{self.processes[-1].pid}: exit")
        self.processes.pop().connection.close()

    def lose_bodies(self, _child: Process) -> None:
        node = self.dice.choice(NODES)
        if not self.lab.processes(node, ["guest"]):
            self.move_to(self.processes[-1], node)
        self.taken.append(f"the supervisors on {node} are killed")
        self.lab.exec(node, ["pkill", "-KILL", "-x", "guest"], check=False)
        for child in self.processes[1:]:
            self.read_all(child)
        jobs = json.loads(self.lab.out("n1", ["mosps", "--json"]))
        self.seen["recovered"] += sum(job["recoveries"] for job in jobs)
