"""Jobs and tasks whose files are on OCFS2 or GlusterFS, and are changed by another machine.

The node "other", on which they run, has neither file system; the writer is no node."""

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest

from machines import PATIENCE, Network, QemuMachine
from nodes import found_cluster, wait_for
from shared_storage import mount_glusterfs, mount_ocfs2, shared_disk

pytestmark = pytest.mark.slow

LEASE_S = 20
# The kernel and GlusterFS's client each keep attributes for a second.
GLUSTER_CACHES_S = 3
ROUNDS = 20  # of programs/file_user.c
GATE = "/proc/sys/kernel/domainname"  # home's; no fact is kept of it


def on(*mounts: str) -> Any:
    return pytest.mark.parametrize("work", mounts, indirect=True)


class Work:
    """A new directory that home and the writer share."""

    def __init__(self, machines: list[QemuMachine], mount: str):
        self.home, self.other, self.writer = machines
        self.mount = mount
        self.path = self.home.out(f"mktemp -d -p /{mount}", user="anna")

    def at_home(self, command: str) -> str:
        return self.home.out(f"set -e; cd {self.path}; {command}", user="anna")

    def by_writer(self, command: str) -> str:
        """Returns once the file system promises that home sees the changes."""
        said = self.writer.out(f"set -e; cd {self.path}; {command}", user="anna")
        time.sleep(GLUSTER_CACHES_S if self.mount == "gluster" else 0)
        return said

    def start_tasks(self, count: int, script: str) -> Any:
        """Each has its number in $0."""
        return self.home.start(f"cd {self.path}; seq {count} | mosrun --tasks=all -r other "
                               f"xargs -P2 -n1 /bin/sh -c '{script}' | cat", user="anna")

    def close_gate(self) -> str:
        """Gives a command for tasks that waits until the gate is opened."""
        self.home.write(GATE, "wait")
        self.by_writer(f"""echo 'BEGIN {{ while ($0 != "go") {{
            for (n = 0; n < 1000; n++); getline <"{GATE}"; close("{GATE}") }} }}' >wait.awk""")
        return "/bin/awk -f wait.awk"

    def open_gate_after(self, change: str, waits_on: QemuMachine) -> None:
        waits_on.run("until pidof awk; do sleep 5; done")  # seldom: guests get only the CPU time that is left
        self.by_writer(change)
        self.home.write(GATE, "go")

    def task_counts(self) -> dict:
        return json.loads(self.at_home("mosstat --last --json"))["tasks"]


class FileUser:
    """programs/file_user as a job."""

    def __init__(self, work: Work):
        self.work = work
        self.fifos = work.at_home("cd $(mktemp -d); mkfifo in out; pwd")
        self.running = work.home.start(
            f"cd {work.path}; exec mosrun -l file_user 0<>{self.fifos}/in 1<>{self.fifos}/out", user="anna")
        self.pid = int(wait_for(lambda: work.home.out("pidof file_user", check=False), "it runs"))

    def leave(self) -> str:
        """Gives the refusal, if any."""
        return self.work.home.run(f"mosmigrate {self.pid} other", user="anna", check=False).stderr

    def tell(self, line: str) -> None:
        self.work.home.run(f"echo {line} >{self.fifos}/in")

    def answer(self) -> int:
        return int(self.work.home.out(f"head -n 1 {self.fifos}/out"))

    def ask(self, line: str) -> int:
        self.tell(line)
        return self.answer()

    def listed(self, options: str = "") -> list[dict]:
        return [job for job in json.loads(self.work.home.out(f"mosps --json {options}")) if job["pid"] == self.pid]

    def end_away(self) -> dict:
        """Gives the counts of its calls."""
        self.tell("end")
        done = self.running.wait(PATIENCE)
        assert (done.returncode, done.stderr) == (0, "")
        ended, = wait_for(lambda: self.listed("--ended"), "it is listed as ended")
        assert ended["moves"] == 1, ended
        return ended["calls"]


@pytest.fixture(scope="module")
def machines(network: Network, tmp_path_factory: pytest.TempPathFactory) -> list[QemuMachine]:
    disk = shared_disk(tmp_path_factory.mktemp("ocfs2") / "disk")
    home, writer = (network.machine(name, kernel="6.1-shared", devices=disk, archives=["ocfs2", "glusterfs"])
                    for name in ("office", "writer"))
    other = network.machine("other", kernel="6.1-shared")
    network.up(home, writer, other)
    # Its changes look old at once, so nothing may rely on their times.
    writer.run(f"date -s @{int(time.time()) - 3600}")
    mount_ocfs2([home, writer])
    mount_glusterfs(writer, [home, writer])
    found_cluster([home, other], [f"lease-seconds = {LEASE_S}"], with_loadd=False)
    home.run("same_clock </dev/null >/dev/null 2>&1 &")
    other.run(f"same_clock {home.address}")
    home.run("mosrun sleep 10", user="anna")  # starts taskd, which would miss the first tasks meanwhile
    return [home, other, writer]


@pytest.fixture
def work(machines: list[QemuMachine], request: pytest.FixtureRequest) -> Work:
    return Work(machines, request.param)


@pytest.fixture
def job(work: Work) -> Iterator[FileUser]:
    started = FileUser(work)
    yield started
    work.home.run(f"kill -9 {started.pid}; while pidof file_user; do sleep 1; done")


@on("ocfs2", "gluster", "gluster-uncached")
def test_a_job_that_is_away_sees_each_change(work: Work, job: FileUser) -> None:
    work.by_writer("mkdir d; for n in $(seq 29); do echo 10 >d/$n; done")
    assert job.leave() == ""
    for change, total in [(":", 290), (":", 290), ("echo 11 1<>d/9", 291), ("echo 12 >new; mv new d/20", 293),
                          ("echo 7 >d/30", 300), ("rm d/15", 290), ("echo 100 >d/4", 380),
                          ("cp -a d new; echo 11 >new/25; mv d old; mv new d", 381)]:
        work.by_writer(change)
        assert job.ask("sum d") == total, change
    opens = job.end_away()["openat"]
    assert opens["answered_away"] > opens["served"] if work.mount == "ocfs2" else opens["answered_away"] == 0


@on("ocfs2")
def test_a_change_shows_in_a_file_that_stays_open(work: Work, job: FileUser) -> None:
    """Each turn reads the next 64 KiB. On GlusterFS, a program misses such a change without Drover too."""
    work.by_writer("head -c 1048576 /dev/zero >data")
    assert job.leave() == ""
    assert job.ask("read data") == 0
    for turn in range(1, 5):
        work.by_writer(f"printf '\\{turn}' | dd of=data bs=64k seek={turn} conv=notrunc")
        assert job.ask("read data") == turn
    assert job.end_away()["read"]["answered_away"] > 0


@on("ocfs2", "gluster-uncached")
def test_no_update_under_a_lock_is_lost(work: Work, job: FileUser) -> None:
    work.by_writer("touch number lock log")
    assert job.leave() == ""
    rival = work.writer.start(f"cd {work.path}; (until [ -s log ]; do :; done; echo count number) | file_user",
                              user="anna")
    job.tell("count number")
    assert int(rival.wait(PATIENCE).stdout) == ROUNDS
    assert job.answer() == ROUNDS
    assert work.at_home("cat log").split() == [str(n + 1) for n in range(2 * ROUNDS)]
    assert job.end_away()["write"]["answered_away"] == 0


@on("ocfs2")
@pytest.mark.parametrize("change", ["echo b 1<>data", "echo store data | file_user"], ids=["write", "store"])
def test_a_private_mapping_shows_a_change(work: Work, job: FileUser, change: str) -> None:
    work.by_writer("echo a >data")
    assert job.ask("private data") == ord("a")
    assert job.leave() == ""
    work.by_writer(change)
    assert job.ask("private data") == ord("b")


@on("ocfs2", "gluster")
def test_a_shared_mapping_keeps_its_reader_at_home(work: Work, job: FileUser) -> None:
    work.by_writer("echo a >data")
    assert job.leave() == ""
    assert job.ask("shared data") == ord("a")
    assert "with MAP_SHARED" in job.leave()


@on("ocfs2")
def test_two_machines_store_into_one_page(work: Work, job: FileUser) -> None:
    work.by_writer("head -c 4096 /dev/zero >data")
    assert job.ask("store data") == 1
    assert job.leave() == ""
    for number in 2, 4, 6:
        assert work.by_writer("echo store data | file_user") == str(number)
        assert job.ask("store data") == number + 1


@on("ocfs2")
def test_a_job_outlasts_a_machine_that_hangs_with_a_lock(work: Work, job: FileUser) -> None:
    work.by_writer("head -c 1048576 /dev/zero >data")
    assert job.ask("read data") == 0
    assert job.leave() == ""
    work.by_writer("printf a | dd of=data bs=64k seek=1 conv=notrunc")
    work.writer.pause()
    try:
        job.tell("read data")
        time.sleep(LEASE_S + 10)
    finally:
        work.writer.go_on()
    assert [one["state"] for one in job.listed()] == ["away"]
    assert job.answer() == ord("a")
    job.end_away()


@on("ocfs2", "gluster-uncached")
def test_tasks_write_files_and_share_a_log_with_another_machine(work: Work) -> None:
    """The writer appends while the tasks wait. OCFS2 itself loses one of two simultaneous appends: it reads the
    size before it locks the inode (ocfs2_file_write_iter() in the kernel)."""
    work.by_writer("seq 1000 >input; echo w0 >log")
    running = work.start_tasks(4, f"mkdir $0; cat input >$0/new; mv $0/new $0/f; echo $0 >>log; {work.close_gate()}")
    work.open_gate_after("echo w1 >>log", work.other if work.mount == "ocfs2" else work.home)
    assert running.wait(PATIENCE).stderr == ""
    work.by_writer("for n in 1 2 3 4; do cmp $n/f input; done")
    assert sorted(work.by_writer("cat log").split()) == [*"1234", "w0", "w1"]
    assert work.task_counts()["committed"] == (4 if work.mount == "ocfs2" else 0)


@on("ocfs2", "gluster")
def test_a_task_whose_input_changes_is_run_again(work: Work) -> None:
    work.by_writer("echo old >input; touch -d 2020-01-01 input")
    running = work.start_tasks(1, f"read -r word <input; {work.close_gate()}; echo $word")
    work.open_gate_after("echo new 1<>input; touch -d 2020-01-01 input", work.other)
    assert running.wait(PATIENCE).stdout == "new\n"
    counts = work.task_counts()
    assert (counts["committed"], counts["discarded"]) == (1, 1), counts


@on("ocfs2", "gluster")
def test_a_task_sees_a_directory_as_it_is_now(work: Work) -> None:
    look = 'stat -c "%h %y" .; ls'
    for name in "abc":
        work.by_writer(f"mkdir {name}")
        assert work.start_tasks(1, look).wait(PATIENCE).stdout.strip() == work.at_home(look)
        assert work.task_counts()["committed"] == 1
