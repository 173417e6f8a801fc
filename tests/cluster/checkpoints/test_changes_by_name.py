"""On file systems that the kernel cannot watch as a whole, a restart knows of changes without a descriptor."""

import subprocess
from typing import Any

import pytest

from kept_commands import Desk
from lab import Lab

JOB = """
import os, time
def pause(n):
    with open(f"at{n}", "w") as file:
        file.write("here")
    while not os.path.exists(f"go{n}"):
        time.sleep(0.02)
pause(1)
CHANGE
pause(2)
"""


@pytest.fixture(scope="module")
def nodes(module_lab: Any) -> Lab:
    return module_lab(1)


@pytest.fixture(params=["overlayfs", "btrfs"])
def far(desk: Desk, request: pytest.FixtureRequest, tmp_path: Any) -> str:
    """A directory of the user's, to which only root's lead from the desk. Both are on that file system."""
    top = desk.path
    if request.param == "btrfs":
        subprocess.run("truncate -s 256M disk; mkfs.btrfs -q disk; mkdir top; mount -o loop disk top; "
                       "btrfs -q subvolume create top/home; umount top; mount -o loop,subvol=home disk top",
                       shell=True, check=True, cwd=tmp_path)
        request.addfinalizer(lambda: subprocess.run(["umount", "-l", tmp_path / "top"], check=True))
        desk.lab.attach("n1", str(tmp_path / "top"), top)
        # The watcher of a later test would search this mount first, and a checkpoint does not wait for all of that.
        request.addfinalizer(lambda: desk.lab.exec("n1", ["umount", "-l", top]))
    desk.lab.exec("n1", ["sh", "-ec", f"cd {top}; chown root .; install -d -o {desk.user} work data/shared/far"])
    desk.path += "/work"
    return f"{top}/data/shared/far"


def start_and_checkpoint(desk: Desk, change: str) -> subprocess.Popen[str]:
    """The job makes that change between its first pause, where it is now, and its second."""
    desk.write("job", JOB.replace("CHANGE", change))
    job = desk.start("exec mosrun -C ckpt python3 job")
    desk.await_text("at1", "here")
    desk.checkpoint()
    return job


def crash_after(desk: Desk, change: str, meanwhile: str = ":") -> None:
    job = start_and_checkpoint(desk, change)
    desk.run("touch go1")
    desk.await_text("at2", "here")
    desk.run(meanwhile)
    desk.kill(job)
    desk.run("touch go2")


def test_they_are_undone(desk: Desk, far: str) -> None:
    desk.write("stack", "abcd")
    crash_after(desk, "os.truncate('stack', os.path.getsize('stack') - 1)")
    assert desk.out("mosrun -R ckpt && cat stack") == "abc"


def test_new_names_far_away_are_removed(desk: Desk, far: str) -> None:
    crash_after(desk, f"os.mkdir('{far}/lock'); os.symlink('lock', '{far}/link'); os.mkfifo('{far}/fifo')")
    assert desk.out(f"mosrun -R ckpt && ls {far}").split() == ["fifo", "link", "lock"]


def test_those_without_a_copy_are_named(desk: Desk, far: str) -> None:
    desk.run(f"cd {far}; echo 1 | tee cut removed renamed")
    crash_after(desk, f"os.truncate('{far}/cut', 1); os.unlink('{far}/removed'); os.rename('{far}/renamed', 'taken')")
    said = desk.refused("mosrun -R ckpt")
    for obstacle in "cut was written", "removed was removed", "renamed was removed":
        assert f"{far}/{obstacle} by the job" in said


def beyond(desk: Desk, far: str, crowd: str) -> str:
    """A directory of the user's that the watcher does not get to, for those of the user or of root before it."""
    count, user = (20_100, desk.user) if crowd == "user" else (1100, None)
    desk.lab.exec("n1", ["sh", "-ec", f"cd {far}; seq {count} | xargs mkdir; mkdir -p 1/deep"], user=user)
    desk.lab.exec("n1", ["install", "-d", "-o", desk.user, f"{far}/1/deep/own"])
    desk.run(f"cd {far}/1/deep/own; mkdir queue .cache; echo 12 | tee cut queue/task")
    return f"{far}/1/deep/own"


@pytest.mark.parametrize("far, crowd", [("btrfs", "user"), ("btrfs", "root")], indirect=["far"])
def test_those_beyond_the_watched_directories_are_named(desk: Desk, far: str, crowd: str) -> None:
    own = beyond(desk, far, crowd)
    crash_after(desk, f"os.truncate('{own}/cut', 1); os.unlink('{own}/queue/task')")
    said = desk.refused("mosrun -R ckpt")
    for name in "cut", "queue":
        assert f"{own}/{name} was not watched and has changed" in said


@pytest.mark.parametrize("far", ["btrfs"], indirect=True)
def test_one_in_an_unwatched_directory_of_another_user_is_named(desk: Desk, far: str) -> None:
    directory = beyond(desk, far, "root")
    desk.lab.exec("n1", ["chown", "root:", directory])
    crash_after(desk, f"os.truncate('{directory}/cut', 1)")
    assert f"{directory}/cut was not watched and has changed" in desk.refused("mosrun -R ckpt")


@pytest.mark.parametrize("far", ["btrfs"], indirect=True)
def test_a_rename_does_not_hide_that_a_directory_was_unwatched(desk: Desk, far: str) -> None:
    own = beyond(desk, far, "root")
    crash_after(desk, f"os.truncate('{own}/queue/task', 1)", meanwhile=f"mv {own}/queue {far}/queue")
    assert f"{far}/queue/task was not watched and has changed" in desk.refused("mosrun -R ckpt")


@pytest.mark.parametrize("far", ["btrfs"], indirect=True)
def test_a_directory_that_had_no_known_name_at_a_change_is_found(desk: Desk, far: str) -> None:
    """The watcher reads the event after the rename, as it does if another machine has renamed the directory."""
    def signal_watcher(signal: str) -> None:
        desk.lab.exec("n1", ["sh", "-c", f"kill -{signal} $(pgrep -x file-watcher)"])

    beyond(desk, far, "root")
    desk.run(f"mkdir {far}/here")
    job = start_and_checkpoint(desk, f"os.mkdir('{far}/here/lock')")
    signal_watcher("STOP")
    desk.run("touch go1")
    desk.await_text("at2", "here")
    desk.run(f"mv {far}/here {far}/away")
    signal_watcher("CONT")
    desk.run(f"until grep -q /at2 ckpt/checkpoint.changes/1; do sleep 0.02; done; mv {far}/away {far}/here")
    desk.kill(job)
    assert f"{far}/here was changed by the job under another name" in desk.refused("touch go2; mosrun -R ckpt")


@pytest.mark.parametrize("far", ["btrfs"], indirect=True)
def test_a_job_restarts_beside_directories_that_others_have_renamed(desk: Desk, far: str) -> None:
    beyond(desk, far, "root")
    desk.run(f"mkdir {far}/old")
    crash_after(desk, "", meanwhile=f"cd {far}; echo 1 > old/file; mv old older; python3 -c \"import os;"
                "os.mkdir('draft'); open('draft/file', 'x'); os.rename('draft', 'done')\"")
    assert "not watched" not in desk.run("mosrun -R ckpt").stderr


@pytest.mark.parametrize("far", ["btrfs"], indirect=True)
def test_a_job_restarts_beside_unwatched_directories(desk: Desk, far: str) -> None:
    own = beyond(desk, far, "root")
    crash_after(desk, f"os.makedirs('a/b'); open('a/b/c', 'x').write('once'); open('{own}/cut').read()")
    desk.run(f"touch {own}/.cache")
    done = desk.run("mosrun -R ckpt && cat a/b/c")
    assert done.stdout == "once" and done.stderr.endswith(f"which were not watched: {own}/.cache\n")


@pytest.mark.parametrize("far", ["btrfs"], indirect=True)
def test_a_job_restarts_beside_a_second_mount_of_its_files(desk: Desk, far: str) -> None:
    beyond(desk, far, "root")
    desk.lab.exec("n1", ["sh", "-ec", f"mkdir /second; mount --bind {desk.path}/.. /second"])
    crash_after(desk, "os.mkdir('a'); open('a/b', 'x').write('once')")
    assert desk.out("mosrun -R ckpt && cat a/b") == "once"


@pytest.mark.parametrize("far", ["btrfs"], indirect=True)
def test_a_watched_directory_is_watched_under_a_name_that_was_found_later(desk: Desk, far: str) -> None:
    beyond(desk, far, "root")
    job = start_and_checkpoint(desk, "")
    desk.run("touch go1")
    desk.await_text("at2", "here")
    desk.lab.exec("n1", ["sh", "-ec", f"mkdir /later; mount --bind {desk.path}/.. /later"])
    desk.run("until grep -q /later ckpt/checkpoint.changes/1; do sleep 0.02; done")
    desk.kill(job)
    assert "not watched" not in desk.run("touch go2; mosrun -R ckpt").stderr


@pytest.mark.parametrize("far", ["btrfs"], indirect=True)
def test_the_job_runs_while_a_checkpoint_waits_for_the_search(desk: Desk, far: str) -> None:
    """The search of a new mount is slowed so that the checkpoint waits all of its five seconds."""
    beyond(desk, far, "root")
    job = start_and_checkpoint(desk, "")
    slow = ("exec strace -o /dev/null -e trace=getdents64 -e inject=getdents64:delay_exit=20ms "
            "-p $(pgrep -x file-watcher)")
    assert "attached" in desk.lab.popen("n1", ["sh", "-c", slow]).stderr.readline()
    desk.lab.exec("n1", ["sh", "-ec", f"mkdir /slow; mount --bind {desk.path}/.. /slow"])
    desk.run("until grep -q /slow ckpt/checkpoint.changes/1; do sleep 0.02; done")
    assert desk.checkpoint()["freeze_s"] < 2
    desk.kill(job)
