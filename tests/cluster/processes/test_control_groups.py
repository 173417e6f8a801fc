"""What is done to a job's whole control group, a signal or a freeze, does to it away what it does at home."""

import json
import os
import re
import signal
import time
from pathlib import Path

import pytest

from fault_cases import FaultLab
from lab import BIN, wait_until
from numbered_job import NumberedJob
from systemd_node import SystemdNode
from memory.test_guest_memory import MB, memory_group

LONGER_THAN_LEASE = 11  # seconds
SAVES = 'trap "echo saved; exit 7" {}; echo $$; while :; do :; done'
BETWEEN_MOVES = 4  # times the usual CPU weight
HARMLESS = sorted(signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP})


class Group:
    """A control group of its own for a process of n1, in version 2 or in the freezer of version 1."""

    def __init__(self, lab, name, version=2):
        (pid, _), = lab.processes("n1", (name,))
        mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
        top = next((mount[1] for mount in mounts
                    if (mount[2] == "cgroup2" if version == 2 else "freezer" in mount[3].split(","))), None)
        if top is None:
            pytest.skip(f"no freezer of version {version} here")
        line = r"^0::(.*)" if version == 2 else r":freezer:(.*)"
        own = re.search(line, Path(f"/proc/{pid}/cgroup").read_text(), re.M)[1]
        self.version = version
        self.path = Path(top + own) / f"job-{pid}"
        self.inner = self.path / "inner"
        self.inner.mkdir(parents=True)
        (self.inner / "cgroup.procs").write_text(str(pid))

    def freeze(self, frozen=True):
        if self.version == 2:
            (self.path / "cgroup.freeze").write_text("1" if frozen else "0")
        else:
            (self.path / "freezer.state").write_text("FROZEN" if frozen else "THAWED")

    def thaw(self):
        self.freeze(False)

    def signal(self, number):
        for pid in (self.inner / "cgroup.procs").read_text().split():
            os.kill(int(pid), number)


def spinner(lab, number="TERM"):
    job = lab.popen("n1", ["mosrun", "dash", "-c", SAVES.format(number)])
    return job, int(job.stdout.readline())


def has_saved(job):
    return (*job.communicate(timeout=20), job.returncode) == ("saved\n", "", 7)


def body_ticks(lab, name="dash"):
    (body, _), = lab.processes("n2", (name,))
    return sum(map(int, Path(f"/proc/{body}/stat").read_text().rsplit(")", 1)[1].split()[11:13]))


def wait_until_still(lab):
    def is_still():
        before = body_ticks(lab)
        time.sleep(0.5)
        return body_ticks(lab) == before and FaultLab.state(lab.processes("n2", ("dash",))[0][0])[0] == "t"
    wait_until(is_still, what="it does not compute")
    return body_ticks(lab)


def signal_deputy(lab):
    (deputy, _), = lab.processes("n1", ("deputy",))
    for number in HARMLESS:
        os.kill(deputy, number)


def await_step(fault_lab, step):
    wait_until(lambda: f"fault point {step}: " in fault_lab.log("n1").read_text(), what=step)


@pytest.mark.gate
def test_signals_to_a_job_and_its_deputy_are_the_jobs_alone(lab):
    made = lab(2)
    job, pid = spinner(made)
    made.exec("n1", ["mosmigrate", pid, "n2"])
    signal_deputy(made)
    made.exec("n1", ["kill", "-TERM", pid])
    assert has_saved(job)
    wait_until(lambda: not made.processes("n1", ("deputy",)), what="the deputy has gone")


def test_a_deputy_without_a_job_or_migrated_does_not_delay_a_shutdown(lab):
    made = lab(2)
    job, pid = spinner(made)
    made.exec("n1", ["mosmigrate", pid, "n2"])
    made.stop_daemon("n1", "TERM")
    made.exec("n1", ["kill", "-TERM", pid])
    assert has_saved(job)
    (deputy, _), = made.processes("n1", ("deputy",))
    os.kill(deputy, signal.SIGTERM)
    wait_until(lambda: not made.processes("n1", ("deputy",)), timeout=5, what="the deputy has gone")


@pytest.mark.parametrize("step, places", [("deputy.outbound.frozen", ["n2"]),
                                          ("deputy.outbound.memory-dropped", ["n2"]),
                                          ("deputy.hop.ordered", ["n2", "n3"]),
                                          ("deputy.home.laid-out", ["n2", "home"])])
def test_so_they_are_in_the_middle_of_a_move(fault_lab, step, places):
    lab = fault_lab.lab
    fault_lab.prepare({"n1": f"{step}:delay=1500"})
    job, pid = spinner(lab)
    for place in places[:-1]:
        lab.exec("n1", ["mosmigrate", pid, place])
    lab.popen("n1", ["mosmigrate", pid, places[-1]])
    await_step(fault_lab, step)
    signal_deputy(lab)
    lab.exec("n1", ["kill", "-TERM", pid])
    assert has_saved(job)


def cpu_group_of(pid):
    """Its directory, and the file with its weight."""
    groups = Path(f"/proc/{pid}/cgroup").read_text()
    if old := re.search(r"^\d+:(cpu|cpu,cpuacct):(.*)", groups, re.M):
        return Path(f"/sys/fs/cgroup/{old[1]}{old[2]}"), "cpu.shares"
    return Path("/sys/fs/cgroup" + re.search(r"^0::(.*)", groups, re.M)[1]), "cpu.weight"


def favor_of_deputies(lab):
    """Their group's CPU weight, in parts of the usual one."""
    (deputy, _), = lab.processes("n1", ("deputy",))
    group, file = cpu_group_of(deputy)
    assert group.name == "drover-deputies"
    if not (group / file).exists():
        pytest.skip("the node's control group does not hand down the cpu controller")
    return int((group / file).read_text()) / (1024 if file == "cpu.shares" else 100)


@pytest.mark.gate
def test_deputies_come_first_only_during_a_move(fault_lab):
    lab = fault_lab.lab
    steps = {"n2": "deputy.outbound.frozen", "n3": "deputy.hop.ordered"}
    fault_lab.prepare({"n1": ",".join(f"{step}:delay=1500" for step in steps.values())})
    job, pid = spinner(lab)
    for place, step in steps.items():
        mover = lab.popen("n1", ["mosmigrate", pid, place])
        await_step(fault_lab, step)
        assert favor_of_deputies(lab) == 16
        assert mover.wait(timeout=30) == 0
        assert favor_of_deputies(lab) == BETWEEN_MOVES
    lab.exec("n1", ["kill", "-TERM", pid])
    assert has_saved(job)


def test_the_next_migrated_ends_the_favor_that_a_dead_one_has_left(fault_lab):
    lab = fault_lab.lab
    fault_lab.prepare({"n1": "deputy.outbound.memory-dropped:delay=1500"})
    _, pid = spinner(lab)
    lab.popen("n1", ["mosmigrate", pid, "n2"])
    await_step(fault_lab, "deputy.outbound.memory-dropped")
    lab.stop_daemon("n1", "KILL")
    assert favor_of_deputies(lab) == 16
    lab.start_daemon("n1")
    wait_until(lambda: favor_of_deputies(lab) == BETWEEN_MOVES, what="the lower weight")


def test_a_deputy_stays_under_its_jobs_cpu_quota_in_version_1(lab):
    made = lab(2)
    _, pid = spinner(made)
    (process, _), = made.processes("n1", ("dash",))
    group, file = cpu_group_of(process)
    if file != "cpu.shares":
        pytest.skip("no cpu controller of version 1 here")
    (group / "cpu.cfs_quota_us").write_text("50000")
    made.exec("n1", ["mosmigrate", pid, "n2"])
    (deputy, _), = made.processes("n1", ("deputy",))
    assert cpu_group_of(deputy)[0] == group


def test_taskd_stays_in_the_group_of_version_1_that_allows_its_real_time_thread(lab):
    made = lab(2, loadd=True, report_cpus=2, conf=["tasks = all"])
    spinner(made)
    (taskd, _), = wait_until(lambda: made.processes("n1", ("taskd",)), what="taskd runs")
    group, file = cpu_group_of(taskd)
    if file != "cpu.shares":
        pytest.skip("no cpu controller of version 1 here")
    assert group.name == "system"


def test_a_job_outlives_a_long_stop_of_all_processes_of_its_group(fault_lab):
    lab = fault_lab.lab
    job, pid = spinner(lab)
    group = Group(lab, "dash")
    lab.exec("n1", ["mosmigrate", pid, "n2"])
    group.signal(signal.SIGSTOP)
    wait_until_still(lab)
    time.sleep(LONGER_THAN_LEASE)
    group.signal(signal.SIGTERM)
    group.signal(signal.SIGCONT)
    assert has_saved(job)


@pytest.mark.parametrize("version", [2, 1])
def test_a_frozen_job_stands_still_for_longer_than_its_lease_and_goes_on(fault_lab, version):
    lab = fault_lab.lab
    job, pid = spinner(lab)
    group = Group(lab, "dash", version)
    lab.exec("n1", ["mosmigrate", pid, "n2"])
    group.freeze()
    ticks = wait_until_still(lab)
    for place in ("home", "n3"):
        assert "its control group is frozen" in lab.exec("n1", ["mosmigrate", pid, place], check=False).stderr
    assert [one["state"] for one in json.loads(lab.out("n1", ["mosps", "--json"]))] == ["stopped"]
    assert "trap" in lab.read("n1", f"/proc/{pid}/cmdline")
    time.sleep(LONGER_THAN_LEASE)
    assert body_ticks(lab) == ticks
    group.thaw()
    wait_until(lambda: body_ticks(lab) > ticks, what="it computes again")
    lab.exec("n1", ["mosmigrate", pid, "home"])
    group.signal(signal.SIGTERM)
    assert has_saved(job)
    assert "respond" not in lab.daemon_logs()


def test_a_frozen_job_does_not_leave_and_can_be_killed_away(lab):
    made = lab(2)
    job, pid = spinner(made)
    group = Group(made, "dash")
    group.freeze()
    assert "its control group is frozen" in made.exec("n1", ["mosmigrate", pid, "n2"], check=False, timeout=20).stderr
    group.thaw()
    made.exec("n1", ["mosmigrate", pid, "n2"])
    group.freeze()
    wait_until_still(made)
    group.signal(signal.SIGKILL)
    assert job.wait(timeout=20) == 128 + signal.SIGKILL
    wait_until(lambda: not made.processes("n2", ("dash", "guest")), what="nothing is left")


def test_a_frozen_job_ends_when_its_node_is_lost(fault_lab):
    lab = fault_lab.lab
    job, pid = spinner(lab)
    group = Group(lab, "dash")
    lab.exec("n1", ["mosmigrate", pid, "n2"])
    group.freeze()
    wait_until_still(lab)
    lab.cut("n1", "n2")
    assert "the process was running on n2, which is lost" in job.communicate(timeout=30)[1]


@pytest.mark.parametrize("step, places", [("deputy.outbound.running", ["n2"]),
                                          ("deputy.outbound.frozen", ["n2"]),
                                          ("deputy.hop.running", ["n2", "n3"]),
                                          ("deputy.home.recalled", ["n2", "home"]),
                                          ("deputy.home.pages-taken", ["n2", "home"])])
def test_a_long_freeze_in_the_middle_of_a_move_costs_nothing(fault_lab, step, places):
    """The move may fail."""
    lab = fault_lab.lab
    fault_lab.prepare({"n1": f"{step}:delay=1000"})
    job = NumberedJob(lab, ballast_mb=32, every_ms=20)
    job.progress(2)
    group = Group(lab, "numbers")
    for place in places[:-1]:
        job.migrate(place)
    mover = lab.popen("n1", ["mosmigrate", job.pid, places[-1]])
    await_step(fault_lab, step)
    group.freeze()
    time.sleep(LONGER_THAN_LEASE + 1)
    group.thaw()
    mover.wait(timeout=30)
    job.progress(10, timeout=20)
    job.finish()
    assert job.error == ""


@pytest.mark.unsanitized
def test_a_long_freeze_costs_nothing_if_there_is_no_room_for_the_image_that_comes_home(fault_lab):
    lab = fault_lab.lab
    fault_lab.switch_off_pre_copy()
    fault_lab.prepare({"n1": "deputy.home.recalled:delay=1000"})
    job = NumberedJob(lab, ballast_mb=250, every_ms=20)
    job.progress(2)
    group = Group(lab, "numbers")
    job.migrate("n2")
    node, limit, _ = memory_group(lab, "n1")
    (node / limit).write_text(str(350 * MB))
    mover = lab.popen("n1", ["mosmigrate", job.pid, "home"])
    await_step(fault_lab, "deputy.home.recalled")
    group.freeze()
    time.sleep(LONGER_THAN_LEASE + 1)
    (node / limit).write_text(str(1024 * MB))
    group.thaw()
    assert "frozen during the move" in mover.communicate(timeout=30)[1]
    job.progress(10, timeout=20)
    job.migrate("home")
    job.progress(10, timeout=20)
    job.finish()
    assert job.error == ""


def test_no_call_is_lost_or_made_twice_in_many_freezes(lab):
    made = lab(3)
    job = NumberedJob(made, every_ms=0)
    job.progress()
    group = Group(made, "numbers")
    for turn, place in enumerate(["n2", "n3", "home"] * 4):
        mover = made.popen("n1", ["mosmigrate", job.pid, place])
        for pause in (0.01 * turn, 0.6):
            time.sleep(pause)
            group.freeze()
            time.sleep(pause)
            group.thaw()
        mover.wait(timeout=30)
        job.progress()
    job.finish()
    assert job.error == ""


@pytest.fixture(scope="module")
def systemd(module_lab):
    """n1, whose migrated is a service."""
    made = module_lab(2, conf=["lease-seconds = 8"])
    made.stop_daemon("n1")
    node = SystemdNode(made, "n1")
    node.run("systemd-run", "--unit=migrated", "-p", "KillMode=process", BIN / "migrated")
    wait_until(lambda: node.run(BIN / "mosps", check=False).returncode == 0, what="migrated answers")
    return node


def start_away(node, unit, number, *properties):
    node.run("systemd-run", f"--unit={unit}", f"--property=StandardOutput=file:/run/{unit}.out", "--uid=1000",
             *(f"--property={one}" for one in properties),
             BIN / "mosrun", "dash", "-c", SAVES.format(number).replace("$", "$$"))
    pid = wait_until(lambda: node.out("cat", f"/run/{unit}.out", check=False), what="it runs")
    node.run(BIN / "mosmigrate", pid, "n2")


def assert_stops_by_its_handler(node, unit):
    node.run("systemctl", "stop", unit, timeout=20)
    assert node.out("cat", f"/run/{unit}.out").endswith("\nsaved")
    shown = node.out("systemctl", "show", "-p", "Result", "-p", "ExecMainStatus", unit)
    assert sorted(shown.split()) == ["ExecMainStatus=7", "Result=exit-code"]


@pytest.mark.unsanitized
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGRTMIN + 3])
def test_systemctl_stop_runs_the_handler(systemd, number):
    unit = f"job{int(number)}"
    start_away(systemd, unit, int(number), f"KillSignal={int(number)}")
    assert_stops_by_its_handler(systemd, unit)


@pytest.mark.unsanitized
def test_systemctl_freeze_holds_a_job_until_thaw(systemd):
    start_away(systemd, "frozen", "TERM")
    systemd.run("systemctl", "freeze", "frozen")
    ticks = wait_until_still(systemd.lab)
    time.sleep(LONGER_THAN_LEASE)
    assert body_ticks(systemd.lab) == ticks
    systemd.run("systemctl", "thaw", "frozen")
    wait_until(lambda: body_ticks(systemd.lab) > ticks, what="it computes again")
    assert_stops_by_its_handler(systemd, "frozen")
