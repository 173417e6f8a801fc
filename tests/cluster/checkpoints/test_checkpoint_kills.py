"""Kills at random moments of a job that is checkpointed all the time.

Environment: DROVER_KILLS (how many), DROVER_KILLS_SEED.
"""

import os
import random
import time

import pytest

from kept_commands import COUNTED, Desk
from lab import wait_until

KILLS = int(os.environ.get("DROVER_KILLS", "100"))
SEED = int(os.environ.get("DROVER_KILLS_SEED", "1"))
# A second copy, or a wrong rollback, would break the sequence in its output.
COUNTS = """
import itertools, time
ballast = bytes(range(256)) * 100_000
for n in itertools.count():
    print(n, flush=True)
    time.sleep(0.002)
"""


@pytest.mark.slow
def test_every_restart_is_from_a_whole_checkpoint(lab):
    dice = random.Random(SEED)
    desk = Desk(lab(2))
    desk.write("counts.py", COUNTS)
    job = desk.start("exec mosrun -C ckpt -A 0.0005 python3 counts.py > out")
    wait_until(desk.checkpoints, timeout=30, what="a checkpoint")

    def goes_on():
        size = len(desk.read("out"))
        wait_until(lambda: len(desk.read("out")) > size, what="it goes on")

    for _ in range(KILLS):
        pid = desk.first()
        # From then on it goes there after each checkpoint.
        if dice.random() < 0.3 and desk.processes()[0]["moves"] == 0:
            desk.move(pid, "n2")
        time.sleep(dice.uniform(0, 0.3))
        victim = dice.choice(["job", "job", "checkpointer", "migrated", "node"])
        if victim == "checkpointer":
            desk.run("pkill -KILL -x checkpointer", check=False)
        elif victim == "migrated":
            desk.lab.stop_daemon("n1")
            desk.lab.start_daemon("n1")
        elif victim == "node":
            desk.lab.kill("n1")
            desk.lab.start("n1")
            wait_until(lambda: desk.lab.status()["n1"]["daemon"], what="migrated answers")
        if victim in ("checkpointer", "migrated"):
            goes_on()
            assert desk.first() == pid and job.poll() is None
            continue
        if victim == "job":
            desk.kill(job)
        job = desk.start("exec mosrun -R ckpt")
        said = job.stderr.readline()
        assert said.startswith("mosrun: restarting python3"), f"seed {SEED}: {said}"
        desk.first()
        goes_on()
    desk.kill(job)
    lines = desk.read("out").split("\n")[:-1]
    assert lines == [str(n) for n in range(len(lines))]


def hold_up_criu(desk: Desk, delay: str) -> None:
    """The next one, as it attaches to the processes that it has restored. `delay`: as strace takes it."""
    desk.lab.popen("n1", ["sh", "-c", "echo; until p=$(pgrep -ox criu); do :; done; exec strace -o /dev/null "
                          f"-e trace=ptrace -e inject=ptrace:{delay} -p $p"]).stdout.readline()


@pytest.mark.parametrize("victim", ["sh", "python3"])
def test_a_restart_ends_if_the_job_is_killed_before_it_runs(lab, victim: str) -> None:
    desk = Desk(lab(1))
    job = desk.start("exec mosrun -C ckpt sh -c 'python3 count.py; exit' > out")
    desk.await_text("out", "50\n")
    desk.checkpoint("--stop")
    job.wait(timeout=20)
    hold_up_criu(desk, "delay_enter=500ms")
    again = desk.start("exec mosrun -R ckpt")
    desk.first()
    desk.run(f"kill -KILL {next(one['pid'] for one in desk.processes() if one['command'] == victim)}")
    assert "the job was killed during its restart" in again.communicate(timeout=20)[1]
    desk.run("touch more go; mosrun -R ckpt")
    assert desk.read("out") == COUNTED


# Stands between CRIU and the job's init. When CRIU has restored the processes, it kills the first one's child, and
# tells init only once that is dead. CRIU keeps its parent, whose child the job becomes.
CRIU_THAT_KILLS = """#!/usr/bin/python3 -I
import os, select, signal, socket, sys
if "swrk" in sys.argv:
    number = int(sys.argv[-1])
    init = socket.socket(fileno=os.dup(number))
    criu, its_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
    os.dup2(its_end.fileno(), number)
    its_end.close()
    if os.fork() == 0:
        os.close(number)
        while True:
            source = select.select([init, criu], [], [])[0][0]
            if not (packet := source.recv(1 << 16)):
                os._exit(0)
            if b"post-restore" in packet:
                for pid in filter(str.isdigit, os.listdir("/proc")):
                    if open(f"/proc/{pid}/comm").read() == "python3\\n":
                        victim = os.pidfd_open(int(pid))
                        signal.pidfd_send_signal(victim, signal.SIGKILL)
                        select.select([victim], [], [])
            (criu if source is init else init).send(packet)
os.execv("/usr/local/sbin/real-criu", ["criu", *sys.argv[1:]])
"""


def test_a_restart_ends_if_a_child_is_killed_before_init_hears_of_it(lab) -> None:
    desk = Desk(lab(1))
    job = desk.start("exec mosrun -C ckpt sh -c 'python3 count.py; exit' > out")
    desk.await_text("out", "50\n")
    desk.checkpoint("--stop")
    job.wait(timeout=20)
    desk.lab.exec("n1", ["sh", "-ec", "cd /usr/local/sbin; cp $(command -v criu) real-criu; rm -f criu; cat > criu;"
                         "chmod 755 criu"], input=CRIU_THAT_KILLS)
    assert "the job was killed during its restart" in desk.start("exec mosrun -R ckpt").communicate(timeout=20)[1]
    desk.lab.exec("n1", ["mv", "/usr/local/sbin/real-criu", "/usr/local/sbin/criu"])
    desk.run("touch more go; mosrun -R ckpt")
    assert desk.read("out") == COUNTED


def test_a_child_that_had_exited_before_the_checkpoint_does_not_end_a_slow_restart(lab) -> None:
    desk = Desk(lab(1))
    desk.write("count.py", "import os; os.fork() or os._exit(0)" + desk.read("count.py"))
    job = desk.start("exec mosrun -C ckpt python3 count.py > out")
    desk.await_text("out", "50\n")
    assert "Z" in desk.out(f"ps -o stat= --ppid {desk.first()}")
    desk.checkpoint("--stop")
    job.wait(timeout=20)
    hold_up_criu(desk, "delay_enter=1500ms:when=1..2")
    desk.run("touch more go; mosrun -R ckpt")
    assert desk.read("out") == COUNTED
