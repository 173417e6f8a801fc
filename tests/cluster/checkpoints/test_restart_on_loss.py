"""mosrun --on-loss=restart: the loss of a node costs the work since the last checkpoint."""

import subprocess
import time

import pytest

from kept_commands import COUNTED, Desk
from lab import UNPROTECTED, wait_until

RESTARTS = "--on-loss=restart"


@pytest.fixture
def desk(lab):
    return Desk(lab(2, conf=["lease-seconds = 10", UNPROTECTED]))


def lose_python(desk):
    """Moves the job's python to n2, where its supervisor is then killed, as by a crash."""
    desk.move(next(one["pid"] for one in desk.processes() if one["command"] == "python3"), "n2")
    desk.lab.exec("n2", ["pkill", "-KILL", "-x", "guest"])


@pytest.mark.gate
def test_the_shell_sees_one_command_and_no_parent_sees_a_child_die(desk):
    job = desk.start(f"(mosrun -C ckpt {RESTARTS} sh -c 'python3 count.py || touch seen'; echo status $?) > out 2>&1")
    desk.await_text("out", "50\n")
    desk.checkpoint()
    desk.count_on()
    for _ in range(2):
        first = desk.first()
        lose_python(desk)
        desk.first(other_than=first)
        desk.await_text("out", "99\n")
    desk.run("touch go")
    assert job.wait(timeout=20) == 0
    assert desk.read("out") == COUNTED + "status 0\n"
    desk.run("! test -e seen")


def test_there_is_one_copy_when_a_partition_heals(desk):
    """Checkpoints come due meanwhile, and fail: a line about that would go through a pipe."""
    job = desk.start_counting(f"{RESTARTS} -A 0.1")
    first = desk.first()
    desk.checkpoint()
    desk.move(first, "n2")
    desk.lab.cut("n1", "n2")
    cut_at = time.monotonic()
    desk.run("touch more")
    wait_until(lambda: desk.processes()[0]["state"] == "held", timeout=30, what="it is held")
    desk.first(other_than=first)
    wait_until(lambda: "its lease has ended; it is stopped" in desk.lab.daemon_logs(), what="its body is stopped")
    desk.lab.heal()
    # Home resets the channel at its next retransmission, and TCP doubles the pauses between those.
    pause = time.monotonic() - cut_at
    wait_until(lambda: not desk.lab.processes("n2", ["python3"]), timeout=pause + 5, what="its body has ended")
    desk.run("touch go")
    assert job.wait(timeout=20) == 0
    assert job.stderr.read() == ""
    noted = desk.read("ckpt/checkpoint.restarts")
    assert noted.startswith("mosrun: n2 is lost; restarting python3 from its checkpoint")
    assert desk.read("out") == COUNTED


@pytest.mark.parametrize("use", ["none", "read", "write"])
def test_what_has_gone_through_a_pipe_is_not_repeated(desk, use):
    desk.write("pipes.py", f"""
import os, time
def await_file(name):
    while not os.path.exists(name):
        time.sleep(0.01)
os.write(1, os.read(0, 4))
await_file("more")
{dict(none="", read="os.read(0, 4)", write="os.write(1, b'two')")[use]}
open("used", "w").write("yes")
await_file("go")
""")
    # The pipe of its input is the user's own, and that of its output root's.
    job = desk.start(f"yes one | mosrun -C ckpt {RESTARTS} python3 pipes.py")
    assert job.stdout.readline() == "one\n"
    desk.checkpoint()
    first = desk.first()
    desk.move(first, "n2")
    desk.run("touch more")
    desk.await_text("used", "yes")
    lose_python(desk)
    if use == "none":
        desk.first(other_than=first)
        desk.run("touch go")
        assert job.wait(timeout=20) == 0
        return
    assert job.wait(timeout=20) != 0
    did = dict(read="read its standard input", write="written to its standard output")[use]
    assert job.stderr.readline() == (f"mosrun: n2 is lost, and the job is not restarted: the job may have {did} since "
                                     f"its last checkpoint; to restart it: mosrun -R {desk.path}/ckpt\n")


@pytest.mark.parametrize("step, why", [
    ("import socket; s = socket.socket()", "has a network socket"),
    ("import signal; signal.signal(15, lambda *_: 0); os.kill(os.getppid(), 15)", "it was sent a signal to end"),
], ids=["socket", "signal"])
def test_a_job_that_has_a_socket_or_was_told_to_end_is_not_restarted(desk, step, why):
    desk.write("count.py", desk.read("count.py").replace("    print(n,", f"    if n == 51: {step}\n    print(n,"))
    job = desk.start_counting(RESTARTS)
    desk.checkpoint()
    desk.count_on()
    lose_python(desk)
    assert job.wait(timeout=20) != 0
    assert f"{why}; to restart it: mosrun -R" in job.stderr.read()


def test_an_input_that_cannot_be_watched_is_named_at_the_start(desk):
    job = desk.start(f"mosrun -C ckpt {RESTARTS} true", stdin=subprocess.PIPE)
    assert "standard input cannot be watched" in job.stderr.readline()


def test_without_a_checkpoint_or_without_the_option_the_job_ends(desk):
    job = desk.start_counting(RESTARTS)
    lose_python(desk)
    assert job.wait(timeout=20) != 0
    assert job.stderr.read() == "mosrun: n2 is lost, and the job is not restarted: it has no checkpoint yet\n"
    job = desk.start("exec mosrun -C ckpt sh -c 'python3 count.py || echo seen' > out")
    wait_until(lambda: len(desk.processes()) == 2, what="python runs")
    desk.await_text("out", "50\n")
    desk.checkpoint()
    lose_python(desk)
    assert job.wait(timeout=20) == 0
    assert desk.read("out").endswith("50\nseen\n")


def test_the_commands_of_a_file_are_restarted_each_by_itself(lab):
    desk = Desk(lab(2, loadd=True, conf=["lease-seconds = 10", UNPROTECTED]))
    desk.write("commands", "echo first\npython3 count.py\n")
    options = f"-C ckpt {RESTARTS} -q -l -k -S 2 --joblog log"
    job = desk.start(f"exec mosrun {options} commands")
    desk.await_text("ckpt/line-2/stdout", "50\n", timeout=60)
    first = wait_until(lambda: [one for one in desk.processes() if one["command"] == "python3"], what="python")[0]
    desk.run(f"mosctl checkpoint {first['pid']}")
    desk.run("touch more")
    desk.await_text("ckpt/line-2/stdout", "99\n")
    lose_python(desk)
    desk.first(other_than=first["pid"])
    desk.run("mosctl checkpoint all --stop")
    assert job.wait(timeout=20) == 1
    assert job.stdout.read() == "first\n"

    assert "line-2 has checkpoints: use --resume" in desk.run("mosrun -C ckpt -S 1 commands", check=False).stderr
    done = desk.run(f"touch go; mosrun {options} --resume commands")
    assert done.stdout == COUNTED
    assert desk.out("cd ckpt; ls -d * */*").split() == \
        ["checkpoint.lock", "line-2", "line-2/checkpoint.undone-1", "line-2/checkpoint.undone-2"]


def test_a_restart_follows_a_recovery_that_has_failed(lab):
    desk = Desk(lab(2, conf=["fault = guest.replay.begun:fail"]))
    job = desk.start_counting(RESTARTS)
    first = desk.first()
    desk.checkpoint()
    lose_python(desk)
    desk.first(other_than=first)
    desk.run("touch more go")
    assert (job.wait(timeout=20), desk.read("out")) == (0, COUNTED)
