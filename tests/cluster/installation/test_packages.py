"""The Debian packages, as one command builds them, on three machines with systemd that have nothing else of
Drover: from nothing to a cluster, an upgrade, a machine that is taken out."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from lab import ROOT, wait_until
from systemd_node import SystemdNode

# tools/package has a build of its own.
pytestmark = [pytest.mark.unsanitized, pytest.mark.alone, pytest.mark.timeout(1800)]

UNITS = ("migrated", "loadd", "drover-drain")
USER = 1000
SPIN = ["sh", "-c", "while :; do :; done"]
PROGRAMS = "/usr/libexec/drover/"
# All that the node's dpkg has to know of the machine is what is installed. In a container's image
# policy-rc.d may forbid to start services.
DPKG = """rm -f /usr/sbin/policy-rc.d
mkdir -p /var/lib/dpkg/info /var/lib/dpkg/updates /var/lib/dpkg/triggers /var/lib/dpkg/alternatives
cat >/var/lib/dpkg/status
userdel drover; userdel drover-loadd; exit 0"""


@pytest.fixture(scope="module")
def package():
    done = subprocess.run([ROOT / "tools/package", "deb"], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    built = [Path(line) for line in done.stdout.splitlines() if line.endswith(".deb")]
    assert {path.name.split("_")[0] for path in built} == {"drover", "drover-dkms"}
    return next(path for path in built if path.name.startswith("drover_")).read_bytes()


@pytest.fixture(scope="module")
def machines(module_lab, tmp_path_factory, package):
    """n2 to n4. On n1 is the source tree; it is left alone."""
    nothing = tmp_path_factory.mktemp("nothing")
    lab = module_lab(4, daemons=False, bin=nothing, cpus=0.45)
    made = [SystemdNode(lab, name) for name in ("n2", "n3", "n4")]
    status = Path("/var/lib/dpkg/status").read_text()
    for one in made:
        one.run("sh", "-c", DPKG, input=status)
        one.run("sh", "-c", "cat >/root/drover.deb", input=package, text=False)
        assert one.run("ls", ROOT).stdout == "", "the tree is not to be seen"
    return made


def install(machine):
    return machine.run("dpkg", "-i", "/root/drover.deb", timeout=120)


def join(inviter, machine):
    invitation = inviter.popen("mosctl", "invite")
    lines = [invitation.stdout.readline() for _ in range(4)]
    machine.run(*re.fullmatch(r" +(mosctl) (join) (\S+) (\S+)\n", lines[1]).groups())
    assert invitation.wait(timeout=20) == 0


def jobs(home):
    """{pid: node} of the jobs of this machine."""
    return {job["pid"]: job["where"] for job in json.loads(home.out("mosps", "--json"))}


def spread(home):
    places = list(jobs(home).values())
    return sorted(places.count(place) for place in set(places))


def left_running(machine):
    """What runs there of the package's programs."""
    return machine.out("sh", "-c", "ls -l /proc/[0-9]*/exe 2>/dev/null | grep -F ' " + PROGRAMS + "' || true")


def test_installing_makes_users_and_starts_nothing(machines):
    for machine in machines:
        install(machine)
        machine.run("id", "drover-loadd")
        assert not any(machine.is_active(unit) for unit in UNITS)
        assert machine.run("systemctl", "is-enabled", "migrated", check=False).stdout == "disabled\n"
        assert "mosctl" in machine.out("mosctl", "--version")
        packaged = machine.out("dpkg-query", "--show", "drover").split()[-1]
        assert packaged.split("-")[0] == machine.out("mosctl", "--version").split()[-1]


def test_three_machines_join_and_eight_jobs_spread(machines):
    first, *others = machines
    first.run("mosctl", "init", "--start")
    assert first.out("mosctl", "check").startswith("no problems found")
    for other in others:
        join(first, other)
        other.run("systemctl", "enable", "--now", *UNITS)
    for _ in range(8):
        first.popen("mosrun", "--protect=off", *SPIN, user=USER)  # the last test loses some
    wait_until(lambda: spread(first) == [2, 3, 3], timeout=60, every=0.5, what="eight jobs on three machines")


def test_the_package_brings_a_criu_for_checkpoints(machines):
    machine = machines[1]
    machine.run("sh", "-c", "rm -f /usr/local/sbin/criu; install -d -o 1000 /home/desk")
    assert machine.is_active("drover-checkpoint")
    script = "cd /home/desk; exec mosrun -C ckpt sh -c 'echo $$; until [ -e go ]; do sleep 0.1; done; echo end' >out"
    # In a session of the machine's own, as after a login: CRIU refuses one whose leader it cannot see.
    job = machine.popen("setsid", "--wait", "sh", "-c", script, user=USER)
    pid = wait_until(lambda: machine.out("cat", "/home/desk/out", check=False), what="it runs")
    machine.run("mosctl", "checkpoint", "--stop", pid, user=USER)
    job.wait(timeout=20)
    machine.run("sh", "-c", "cd /home/desk; touch go; mosrun -R ckpt", user=USER)
    assert machine.out("cat", "/home/desk/out").split() == [pid, "end"]


def test_an_upgrade_starts_the_daemons_anew_and_ends_no_job(machines):
    first = machines[0]
    before = jobs(first)
    for machine in machines:
        old = machine.out("systemctl", "show", "-P", "MainPID", *UNITS[:2]).split()
        install(machine)
        new = machine.out("systemctl", "show", "-P", "MainPID", *UNITS[:2]).split()
        assert "0" not in new and not set(old) & set(new)
    assert set(jobs(first)) == set(before)


def test_a_machine_that_is_taken_out_sends_its_guests_away(machines):
    first, gone = machines[0], machines[2]
    before = jobs(first)
    wait_until(lambda: gone.name in jobs(first).values(), timeout=60, every=0.5, what="it has guests")
    said = gone.run("dpkg", "-r", "drover", timeout=120).stdout
    assert "drover: no job is away, and no guest is here\n" in said
    assert left_running(gone) == ""
    assert not any(gone.is_active(unit) for unit in UNITS)
    after = jobs(first)
    assert set(after) == set(before) and gone.name not in after.values()

    install(gone)
    assert all(gone.is_active(unit) for unit in UNITS), "it is a member still, and comes back"
    wait_until(lambda: spread(first) == [2, 3, 3], timeout=60, every=0.5, what="it gets jobs again")

    gone.run("dpkg", "-P", "drover", timeout=120)
    for path in ("/var/lib/drover", "/var/cache/drover", "/etc/drover", PROGRAMS):
        assert gone.run("test", "-e", path, check=False).returncode == 1, path
    assert gone.run("id", "drover", check=False).returncode == 1
    assert set(jobs(first)) == set(before)


def test_a_lab_comes_up_where_only_the_package_is(machines):
    # Beside systemd, which is in the way of a lab's control groups here.
    lab, node = machines[1].lab, machines[1].name
    lab.exec(node, ["moslab", "up", "2", "--no-loadd"])
    job = lab.popen(node, ["moslab", "exec", "n1", "--user", USER, "--", "mosrun", "-r", "n2", "sleep", "3"])
    guests = ["moslab", "exec", "n2", "--", "mosps", "--guests", "--json"]
    wait_until(lambda: json.loads(lab.out(node, guests)), what="it is on n2")
    assert job.wait(timeout=20) == 0
    lab.exec(node, ["moslab", "down"])


def test_a_machine_that_is_cut_off_can_be_removed_from_all_the_same(machines):
    """Last: its jobs that are away end."""
    first, other = machines[:2]
    wait_until(lambda: other.name in jobs(first).values(), timeout=60, every=0.5, what="a job is away")
    first.run("mosctl", "stay")
    # A job that is leaving is still listed at home, and its move goes on.
    wait_until(lambda: {job["state"] for job in json.loads(first.out("mosps", "--json"))} == {"home", "away"},
               what="no job is moving")
    before = jobs(first)
    first.lab.cut(first.name, other.name)
    said = first.run("env", "DROVER_FORCE_REMOVE=1", "dpkg", "-r", "drover", timeout=150).stdout
    assert "drover: terminating the jobs that could not be moved\n" in said
    assert left_running(first) == ""
    running = {int(pid) for pid in first.out("pgrep", "-u", USER).split()}
    assert running < set(before)
    assert running >= {pid for pid, where in before.items() if where == first.name}, "those at home go on"
