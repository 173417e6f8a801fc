"""When a job's checkpoints begin, inside which jobs they work, and when they are of no more use."""

import json
import subprocess

import pytest

from kept_commands import COUNTED, Desk
from lab import TERMINAL, wait_until


def lose_python(desk: Desk) -> None:
    pid = next(one["pid"] for one in desk.processes() if one["command"] == "python3")
    desk.move(pid, "n2")
    guest, = (one for one in json.loads(desk.lab.out("n2", ["mosps", "--guests", "--json"])) if one["pid"] == pid)
    desk.lab.exec("n2", ["kill", "-KILL", guest["supervisor"]])


def test_the_first_checkpoint_does_not_wait_for_the_interval(desk: Desk) -> None:
    desk.write("server.py", "import socket; s = socket.create_server(('127.0.0.1', 0)); import count")
    jobs = [desk.start(f"exec mosrun {words}", stderr=TERMINAL) for words in (
        "-C asked -A 0 python3 count.py", "-C ckpt python3 count.py", "-C none python3 server.py")]
    wait_until(desk.checkpoints, timeout=120, every=1, what="one has a checkpoint")
    assert "has a network socket" in jobs[2].stderr.readline()
    assert desk.checkpoints("asked") == []
    desk.run("touch more go")
    assert [job.wait(timeout=20) for job in jobs] == [0, 0, 0]


@pytest.mark.parametrize("where, command", [
    pytest.param("home", "mosrun -C ckpt python3 count.py > out; :", marks=pytest.mark.gate),
    ("home", "exec mosrun -C ckpt python3 count.py > out"),
    ("n2", "mosrun -C ckpt sh -c 'mosrun python3 count.py; :' > out; :"),
    ("n2", "mosrun -C ckpt --on-loss=restart python3 count.py > out; :"),
    ("n2", "echo 'mosrun -C ckpt python3 count.py > out' | mosrun -S 1 -"),
    ("n2", "echo 'python3 count.py > out' | mosrun -C all -S 1 -; ln -s all/line-1 ckpt"),
], ids=["child", "exec", "three-deep", "kept", "in-a-line", "lines"])
def test_a_job_inside_a_shell_that_is_a_job_has_checkpoints(desk: Desk, where: str, command: str) -> None:
    desk.write("script", f"echo $$; read; exec < /dev/null; {command}")
    shell = desk.start("exec mosrun bash script", stdin=subprocess.PIPE)
    desk.move(int(shell.stdout.readline()), where)
    shell.stdin.close()
    desk.await_text("out", "50\n")
    desk.checkpoint("--stop")
    shell.wait(timeout=20)
    desk.run("touch more go; mosrun bash -c 'mosrun -R ckpt; exit $?'")
    assert desk.read("out") == COUNTED


@pytest.mark.parametrize("how, status", [("", 0), ("", 3), ("--on-loss=restart", 0), ("-R", 0)])
def test_a_job_that_has_finished_is_not_restarted(desk: Desk, how: str, status: int) -> None:
    if how == "-R":
        desk.checkpointed_count()
        job = desk.start("exec mosrun -R ckpt")
    else:
        job = desk.start_counting(how)
        desk.checkpoint()
    desk.run(f"echo {status} > go.new; mv go.new go; touch more")
    assert job.wait(timeout=20) == status
    for command in ("mosrun -C ckpt true", "mosrun -R ckpt"):
        said = desk.refused(command)
        assert f"ckpt: its job has finished with status {status}" in said and "-R" not in said
    assert desk.read("out") == COUNTED


def test_the_end_is_known_though_the_parent_does_not_wait(desk: Desk) -> None:
    parent = desk.start("mosrun -C ckpt python3 count.py > out & exec cat", stdin=subprocess.PIPE)
    desk.await_text("out", "50\n")
    desk.checkpoint()
    desk.run("touch more go; flock ckpt/checkpoint.lock true")
    assert "has finished with status 0" in desk.refused("mosrun -R ckpt")
    parent.communicate(timeout=20)


def test_a_job_whose_shell_reports_a_kill_is_restarted_where_another_has_finished(desk: Desk) -> None:
    job = desk.start("mosrun -C ckpt true; exec mosrun -C ckpt sh -c 'python3 count.py; exit $?' > out")
    desk.await_text("out", "50\n")
    desk.checkpoint()
    desk.run(f"kill {desk.processes()[-1]['pid']}")
    assert job.wait(timeout=20) == 143
    desk.run("touch more go; mosrun -R ckpt")
    assert desk.read("out") == COUNTED


def test_a_job_that_has_lost_a_process_keeps_its_last_whole_checkpoint(desk: Desk) -> None:
    desk.write("script", "python3 count.py || { echo lost; until test -e go; do sleep 0.1; done; }")
    job = desk.start("exec mosrun -C ckpt --protect=off sh script > out")
    desk.await_text("out", "50\n")
    desk.checkpoint()
    lose_python(desk)
    desk.await_text("out", "lost")
    assert "has lost a process on n2" in desk.refused(f"mosctl checkpoint {desk.first()}")
    desk.run("touch more go")
    assert job.wait(timeout=20) == 0
    desk.run("mosrun -R ckpt")
    assert desk.read("out") == COUNTED


def test_the_note_of_a_restart_stays_out_of_the_files_of_the_job(desk: Desk) -> None:
    """As a line of a file, which has not failed if its job was restarted."""
    desk.write("lines", "mosrun -C ckpt --protect=off --on-loss=restart python3 count.py > out 2>&1")
    job = desk.start("exec mosrun -S 1 lines")
    desk.await_text("out", "50\n")
    desk.checkpoint()
    first = desk.first()
    lose_python(desk)
    desk.first(other_than=first)
    assert desk.read("out") == COUNTED[:COUNTED.index("51")]
    desk.run("touch more go")
    assert job.wait(timeout=20) == 0
    assert desk.read("out") == COUNTED
    assert desk.read("ckpt/checkpoint.restarts").startswith("mosrun: n2 is lost; restarting python3")
