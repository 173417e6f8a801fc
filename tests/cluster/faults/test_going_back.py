"""mosrun -l -r n2 means n2: what is forced home goes back, or says why not."""

import json
import subprocess

import pytest

from lab import TERMINAL, wait_until

OWNER = 1000
# perf_event_open(2) is made at home. A line with a number: again and again, while it computes.
PROGRAM = r"""
$| = 1;
print "$$\n";
while (<STDIN>) {
    do { syscall(298, 0, 0, 0, 0, 0); for (1 .. 100000) {} } while $_ > 0;
    print "done\n";
}
"""


@pytest.fixture(scope="module")
def lab(module_lab):
    return module_lab(3, trees=False)


class Job:
    def __init__(self, lab, *options):
        self.lab = lab
        self.process = lab.popen("n1", ["mosrun", *options, "-r", "n2", "perl", "-e", PROGRAM], user=OWNER,
                                 stdin=subprocess.PIPE, stderr=TERMINAL)
        self.pid = int(self.process.stdout.readline())
        self.wait_for("n2", moves=1)

    def why(self):
        return json.loads(self.lab.out("n1", ["mosps", "--json", "--why", self.pid]))

    def wait_for(self, where, moves):
        wanted = (where, moves, "home" if where == "n1" else "away")
        wait_until(lambda: tuple(map(self.why().get, ("where", "moves", "state"))) == wanted, what=str(wanted))

    def tell(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()

    def force_home(self):
        self.tell("")
        assert self.process.stdout.readline() == "done\n"

    def stays_at_home(self, moves):
        self.wait_for("n1", moves)
        return self.why()["going_back"] == ""

    def end(self):
        """What else it has said on its stderr."""
        self.lab.exec("n1", ["kill", self.pid])
        return self.process.communicate(timeout=20)[1]


@pytest.mark.gate
def test_it_goes_back_after_each_forced_homecoming(lab):
    job = Job(lab, "-l")
    for moves in (3, 5):
        job.force_home()
        job.wait_for("n2", moves)
    assert job.end() == ""


def test_without_l_it_is_left_to_the_balancer(lab):
    job = Job(lab)
    job.force_home()
    assert job.stays_at_home(moves=2)
    job.end()


def test_its_users_orders_are_not_undone(lab):
    job = Job(lab, "-l")
    lab.exec("n1", ["mosmigrate", job.pid, "home"], user=OWNER)
    assert job.stays_at_home(moves=2)
    lab.exec("n1", ["mosmigrate", job.pid, "n3"], user=OWNER)
    job.force_home()
    assert job.stays_at_home(moves=4)
    assert job.end() == ""


@pytest.mark.parametrize("node, order, undo, said", [
    ("n1", "bring", "nostay", ""),
    ("n2", "expel", "noblock", "mosrun: {}: cannot stay on n2: n2 is sending its guests away; running at home\n")])
def test_the_administrators_orders_are_not_undone(lab, node, order, undo, said):
    job = Job(lab, "-l")
    lab.exec(node, ["mosctl", order])
    lab.exec(node, ["mosctl", undo])
    assert job.stays_at_home(moves=2)
    assert job.end() == said.format(job.pid)


def test_it_says_why_it_cannot_go_back_and_goes_when_it_can_even_after_a_restart(lab):
    job = Job(lab, "-l")
    lab.exec("n2", ["mosctl", "block"])
    try:
        job.force_home()
        assert job.process.stderr.readline().startswith(f"mosrun: {job.pid}: cannot return to n2: ")
        wait_until(lambda: "returns to n2 in" in lab.out("n1", ["mosps", "--why", job.pid]))
        assert lab.exec("n1", ["mosmigrate", job.pid, "mistyped"], check=False).returncode != 0
        lab.stop_daemon("n1")
    finally:
        lab.exec("n2", ["mosctl", "noblock"])
    lab.start_daemon("n1")
    job.wait_for("n2", moves=3)
    job.end()


def test_it_says_so_if_the_nodes_jobs_are_to_stay(lab):
    job = Job(lab, "-l")
    lab.exec("n1", ["mosctl", "stay"])
    try:
        job.force_home()
        assert "cannot return to n2: must stay at home" in job.process.stderr.readline()
    finally:
        lab.exec("n1", ["mosctl", "nostay"])
    assert job.stays_at_home(moves=2)
    job.end()


def test_what_is_always_forced_home_does_not_shuttle_and_an_order_ends_its_tries(lab):
    job = Job(lab, "-l")
    job.tell("1")
    assert "cannot stay on n2: it was forced home by perf_event_open" in job.process.stderr.readline()
    why = job.why()
    assert why["moves"] == 14 and why["going_back"].endswith("forced home by perf_event_open")
    lab.exec("n1", ["mosmigrate", job.pid, "home"], user=OWNER)
    assert job.stays_at_home(moves=14)
    assert job.end() == ""
