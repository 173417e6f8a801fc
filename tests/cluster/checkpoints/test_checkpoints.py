"""mosrun -C and -R: a job goes on from its checkpoint as if nothing had happened."""

import json
import re
import signal
import subprocess

import pytest

from kept_commands import COUNTED, Desk
from lab import wait_until
from terminal import Terminal


@pytest.mark.gate
def test_a_job_that_is_away_is_checkpointed_restarted_and_moves_again(desk):
    job = desk.start("exec mosrun -C ckpt sh -c 'python3 count.py | cat; echo after' > out")
    desk.await_text("out", "50\n")
    first = desk.first()
    python = next(one["pid"] for one in desk.processes() if one["command"] == "python3")
    desk.move(python, "n2")
    assert desk.checkpoint()["bytes"] > 0
    wait_until(lambda: [one["where"] for one in desk.processes() if one["pid"] == python] == ["n2"],
               what="it has gone back")
    assert re.search(r"CKPT.*\n.* \d+s +sh", desk.out(f"mosps {first}"))
    desk.count_on()
    desk.kill(job)

    again = desk.start("exec mosrun -R ckpt")
    wait_until(lambda: len(desk.processes()) == 3, what="all its processes are a job's")
    desk.move(next(one["pid"] for one in desk.processes() if one["command"] == "python3"), "n2")
    desk.checkpoint()
    desk.run("touch go")
    assert again.wait(timeout=20) == 0
    assert "restarting sh from its checkpoint" in again.stderr.read()
    assert desk.read("out") == COUNTED + "after\n"
    assert desk.read(f"ckpt/checkpoint.undone-1{desk.path}/out.tail") == COUNTED[COUNTED.index("51"):-4]


def test_checkpoints_come_by_themselves_and_the_last_two_are_kept(desk):
    job = desk.start_counting("-A 0.002")
    wait_until(lambda: max(desk.checkpoints(), default=0) >= 4, timeout=30, what="four checkpoints")
    desk.run(f"mosctl checkpoint --stop {desk.first()}")
    assert job.wait(timeout=20) != 0
    last = max(desk.checkpoints())
    assert desk.checkpoints() == [last - 1, last]
    again = desk.start("exec mosrun -R ckpt")
    wait_until(lambda: max(desk.checkpoints()) > last, timeout=30, what="the interval is as it was")
    desk.run("touch more; echo 7 > go.new; mv go.new go")
    assert again.wait(timeout=20) == 7
    assert desk.read("out") == COUNTED
    # A checkpoint is in its directory before migrated hears of it.
    wait_until(lambda: any(one["program"] == "python3" and one["checkpoints"] > last
                           for one in json.loads(desk.out("mosstat --checkpoints --by program --json"))),
               what="the history has them all")


def test_a_checkpoint_that_is_due_at_once_waits_for_the_program(lab) -> None:
    desk = Desk(lab(1))
    desk.start("exec mosrun -C ckpt -A 0.00001 sleep 100")
    programs = wait_until(lambda: json.loads(desk.out("mosstat --checkpoints --by program --json")), timeout=30,
                          what="the first checkpoint")
    assert [one["program"] for one in programs] == ["sleep"]


def test_a_restarted_job_is_stopped_although_criu_dies_with_its_pid_namespace(lab) -> None:
    desk = Desk(lab(1))
    job = desk.start_counting()
    desk.checkpoint("--stop")
    job.wait(timeout=20)
    again = desk.start("exec mosrun -R ckpt")
    desk.checkpoint()
    # CRIU is held up after it has reaped the job, so that the namespace's init ends before it replies.
    desk.lab.popen("n1", ["sh", "-c", "echo; until p=$(pgrep -ox criu); do :; done; exec strace -o /dev/null "
                          "-e trace=wait4 -e inject=wait4:delay_exit=20ms -p $p"]).stdout.readline()
    assert desk.checkpoint("--stop")["bytes"] > 0
    again.wait(timeout=20)
    desk.run("touch more go; mosrun -R ckpt")
    assert desk.read("out") == COUNTED


def test_after_a_reboot_its_pids_are_taken_and_its_clocks_go_on(lab):
    desk = Desk(lab(1))
    desk.write("clocks.py", """
import os, time
def state(): return os.getpid(), time.monotonic(), time.clock_gettime(time.CLOCK_BOOTTIME)
before = state()
print(before[0], flush=True)
while not os.path.exists("go"):
    time.sleep(0.01)
    now = state()
    assert now[0] == before[0] and all(0 <= now[i] - before[i] < 100 for i in (1, 2)), (before, now)
    before = now
    open("ran", "w").close()
""")
    desk.start("exec mosrun -C ckpt python3 clocks.py > out")
    desk.await_text("out", "\n")
    desk.checkpoint()
    desk.lab.kill("n1")
    desk.lab.start("n1")
    wait_until(lambda: desk.lab.status()["n1"]["daemon"], what="migrated answers")
    pid = int(desk.read("out"))
    desk.lab.exec("n1", ["sh", "-c", f"echo {pid - 1} > /proc/sys/kernel/ns_last_pid; sleep 100 >&- 2>&- &"])
    desk.lab.exec("n1", ["test", "-d", f"/proc/{pid}"])
    desk.run("rm -f ran")
    again = desk.lab.popen("n1", ["unshare", "--time", "--monotonic", "100000", "--boottime", "200000", "setpriv",
                                  "--reuid=1000", "--regid=1000", "--clear-groups", "mosrun", "-R",
                                  f"{desk.path}/ckpt"])
    wait_until(lambda: desk.run("test -e ran", check=False).returncode == 0 or again.poll() is not None,
               what="it runs")
    desk.run("touch go")
    assert again.wait(timeout=20) == 0, again.stderr.read()


def test_it_is_restarted_on_another_node_that_has_the_same_files(desk):
    desk.checkpointed_count()
    desk.run("flock ckpt/checkpoint.changes/1 true")  # until the end of the job is in its log
    packed = desk.lab.exec("n1", ["tar", "-C", "/", "-c", desk.path[1:]], text=False).stdout
    desk.lab.exec("n2", ["tar", "-C", "/", "-x"], input=packed, text=False)
    desk.node = "n2"
    desk.run("touch go; mosrun -R ckpt")
    assert desk.read("out") == COUNTED


def test_streams_that_were_pipes_or_sockets_become_the_new_ones(desk):
    script = "echo one; read a; echo $a; echo two >&2; exit 3"
    for wrapper in ("", "python3 socket.py"):
        desk.run("rm -rf ckpt")
        desk.write("socket.py", "import sys; sys.path.pop(0); import os, socket\n"
                   "a, b = socket.socketpair(); os.dup2(a.fileno(), 2)\n"
                   "os.execvp(sys.argv[1], sys.argv[1:]) if os.fork() == 0 else os.wait()")
        job = desk.start(f"exec {wrapper} mosrun -C ckpt sh -c '{script}'", stdin=subprocess.PIPE)
        assert job.stdout.readline() == "one\n"
        desk.checkpoint("--stop")
        job.wait(timeout=20)
        done = desk.run("mosrun -R ckpt", input="typed\n", check=False)
        assert (done.returncode, done.stdout, done.stderr.splitlines()[1:]) == (3, "typed\n", ["two"])


def test_an_output_that_is_appended_to_by_the_restart_can_still_be_written_in_place(desk):
    desk.write("count.py", desk.read("count.py").replace('print("end")', 'os.pwrite(1, b"x", 0)'))
    desk.checkpointed_count()
    desk.run("touch go; mosrun -R ckpt >> out")
    assert desk.read("out") == "x" + COUNTED[1:-4]


def test_a_job_with_the_capability_of_desktop_logins_is_checkpointed(desk):
    """CRIU needs CAP_SYS_PTRACE for that, as under Yama."""
    desk.lab.popen("n1", ["setpriv", "--reuid=1000", "--regid=1000", "--groups=1,2,3,4,5,6,7,8,9",
                          "--inh-caps=+wake_alarm", "--ambient-caps=+wake_alarm", "sh", "-c",
                          f"cd {desk.path}; exec mosrun -C ckpt python3 count.py > out"])
    desk.await_text("out", "50\n")
    desk.checkpoint("--stop")
    desk.run("touch more go; mosrun -R ckpt")
    assert desk.read("out") == COUNTED


def test_a_terminal_becomes_files_or_another_terminal(desk):
    terminal = Terminal(desk.lab, user=desk.user)
    terminal.line(f"cd {desk.path}; mosrun -C ckpt sh -c 'echo ready; read a; echo got $a; echo err >&2; sleep $a'")
    terminal.expect("^ready")
    desk.checkpoint("--stop")
    terminal.expect("Killed")
    desk.run("echo 0 > in; mosrun -R ckpt < in > out 2> err")
    assert (desk.read("out"), desk.read("err").splitlines()[1:]) == ("got 0\n", ["err"])

    terminal.line("clear; mosrun --force -R ckpt; echo status $?")  # it has finished
    terminal.expect("restarting sh")
    terminal.line("1000")
    terminal.expect("^got 1000")
    terminal.keys("C-z")
    terminal.expect("Stopped")
    wait_until(lambda: {one["state"] for one in desk.processes()} == {"stopped"}, what="all of it is stopped")
    terminal.line("fg")
    wait_until(lambda: {one["state"] for one in desk.processes()} == {"home"}, what="it runs")
    terminal.keys("C-c")
    wait_until(lambda: not desk.processes(), what="all of it has ended")
    terminal.line("echo last $?")
    terminal.expect("^last 130")
    terminal.close()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_signal_to_mosrun_reaches_the_restarted_job(desk, number):
    desk.checkpointed_count()
    again = desk.start("mosrun -R ckpt & echo $!; wait $!; echo $?")
    mosrun = int(again.stdout.readline())
    desk.first()
    desk.run(f"kill -{number} {mosrun}")
    assert int(again.stdout.readline()) == 128 + number
    wait_until(lambda: not desk.processes(), what="nothing of it is left")


def test_a_job_that_runs_is_not_started_again(desk):
    job = desk.start_counting()
    desk.checkpoint()
    running = f"mosrun: {desk.path}/ckpt: its job is still running"
    assert desk.refused("mosrun -R ckpt") == running
    # migrated knows it without the lock, and the lock holds for a node that does not know it.
    desk.lab.exec("n1", ["sh", "-c", f"! flock -n {desk.path}/ckpt/checkpoint.lock true"])
    desk.run("rm ckpt/checkpoint.lock")
    assert desk.refused("mosrun -C ./ckpt/ true") == running
    desk.kill(job)
    assert "has checkpoints: restart their job with -R" in desk.refused("mosrun -C ckpt true")
    assert desk.refused("flock ckpt/checkpoint.lock mosrun -R ckpt") == running


def test_the_lock_lasts_as_long_as_any_process_of_the_job(desk):
    job = desk.start("exec mosrun -C ckpt sh -c 'python3 count.py; :' > out 2>&1")
    desk.await_text("out", "50\n")
    desk.run(f"kill -KILL {desk.first()}")
    job.wait(timeout=20)
    desk.run("! flock -w 1 ckpt/checkpoint.lock true")
    desk.run("touch more go; flock -w 20 ckpt/checkpoint.lock true")


def test_checkpoints_go_on_after_a_restart_of_migrated(lab):
    desk = Desk(lab(1))
    desk.start_counting("-A 0.005")
    wait_until(desk.checkpoints, timeout=30, what="a checkpoint")
    desk.lab.stop_daemon("n1")
    last = max(desk.checkpoints())
    desk.lab.start_daemon("n1")
    wait_until(lambda: max(desk.checkpoints()) > last + 1, timeout=30, what="more checkpoints")


def test_a_restarted_pool_has_checkpoints_too(desk):
    """Its semaphores are deleted files, which CRIU cannot reach from a user namespace by itself."""
    desk.write("pool.py", """
import multiprocessing, os, time
for name in ("first", "second"):
    with multiprocessing.Pool(2) as pool:
        print(name, flush=True)
        while not os.path.exists(name):
            time.sleep(0.01)
        print(sum(pool.map(abs, range(100))), flush=True)
""")
    desk.start("exec mosrun -C ckpt python3 pool.py > out")
    desk.await_text("out", "first")
    desk.checkpoint("--stop")
    again = desk.start("touch first; exec mosrun -R ckpt")
    desk.await_text("out", "second")
    desk.checkpoint("--stop")
    again.wait(timeout=20)
    assert "stopped at a checkpoint; to restart it: mosrun -R" in again.stderr.read()
    desk.run("touch second; mosrun -R ckpt")
    assert desk.read("out") == "first\n4950\nsecond\n4950\n"
    assert desk.out("ls /dev/shm") == ""


def test_a_library_that_was_replaced_is_in_the_checkpoint(desk):
    desk.lab.exec("n1", ["sh", "-c", "mkdir -p /usr/old && cp /lib/x86_64-linux-gnu/libz.so.1 /usr/old"])
    desk.start("LD_LIBRARY_PATH=/usr/old exec mosrun -C ckpt python3 count.py > out")
    desk.await_text("out", "50\n")
    assert "/usr/old/libz" in desk.read(f"/proc/{desk.first()}/maps")
    desk.lab.exec("n1", ["rm", "/usr/old/libz.so.1"])
    desk.checkpoint("--stop")
    desk.run("touch more go; mosrun -R ckpt")
    assert desk.read("out") == COUNTED


def test_a_job_of_root_is_restarted_as_root(nodes):
    desk = Desk(nodes, user=0)
    desk.checkpointed_count()
    again = desk.start("exec mosrun -R ckpt")
    desk.checkpoint()
    desk.run("touch go")
    assert again.wait(timeout=20) == 0
    assert desk.read("out") == COUNTED
