"""A process goes on after the loss of its node, and no effect is repeated (docs/internals/protection.md)."""

import functools
import itertools
import json
import os
import signal
import subprocess
from collections.abc import Callable, Iterator

import pytest

from fault_cases import FaultLab
from fed_job import USER, FedJob, python, shell
from lab import Lab, wait_until
from numbered_job import PROGRAMS, NumberedJob

CC1 = "$(/usr/bin/gcc -print-prog-name=cc1) -quiet -imultiarch x86_64-linux-gnu -O2 -o -"
SOURCE = "#include <stdio.h>\n#include <stdlib.h>\n" + "".join(
    f'int f{i}(char* s) {{ return printf("%d", atoi(s) * {i}); }}\n' for i in range(150))
POOL = ["python3", "-uc", """
import math, multiprocessing, os, sys
with multiprocessing.Pool(1) as pool:
    print(pool.apply(os.getpid))
    print(pool.map(math.factorial, map(int, sys.stdin.read().split()), 1))
"""]
WORK = {
    "compile": (shell(CC1), SOURCE),
    "filter": (shell("sed s/1/one/"), "".join(f"{i}\n" for i in range(9000))),
    "worker": (POOL, "5 10 20"),
}
# Evaluates each line, and at the end says again what it has said: by what its memory has then.
RECALLING = python("""
import random, resource, signal, subprocess, threading
said = []
for line in sys.stdin:
    said.append(eval(line))
    print(said[-1])
print(*said, sep="\\n")
""")


@pytest.fixture(scope="module")
def _cluster() -> Iterator[FaultLab]:
    made = FaultLab(lease=60, protected=True)
    yield made
    made.lab.down()


@pytest.fixture
def faults(_cluster: FaultLab, request: pytest.FixtureRequest) -> FaultLab:
    request.node.labs = [_cluster.lab]
    _cluster.lab.heal()
    _cluster.prepare({})
    return _cluster


def recovered_line(job: FedJob | NumberedJob, node: str = "n1", lost: str = "n2") -> str:
    return f"drover: {job.pid}: {lost} is lost; the process was recovered on {node}\n"


def check_recalls(job: FedJob, said: list[str], error: str) -> None:
    assert job.finish() == (0, "".join(f"{line}\n" for line in said), error)


@functools.cache
def plain_output(name: str) -> str:
    argv, text = WORK[name]
    return subprocess.run(argv, input=text, text=True, capture_output=True, check=True).stdout.split("\n", 1)[1]


def lose_at_frame(faults: FaultLab, name: str, frame: int) -> bool:
    """False if it has ended before."""
    argv, text = WORK[name]
    faults.prepare({"n2": f"guest.journal.frame:kill={frame}"})
    job = FedJob(faults.lab, argv)
    status, output, error = job.finish(text)
    assert (status, error) in [(0, ""), (0, recovered_line(job))], f"at frame {frame}"
    assert output == plain_output(name), f"at frame {frame}"
    return bool(error)


@pytest.mark.gate
@pytest.mark.parametrize("name", WORK)
def test_it_survives_a_loss_in_the_middle_of_its_work(faults: FaultLab, name: str) -> None:
    assert lose_at_frame(faults, name, 15)


@pytest.mark.slow
@pytest.mark.timeout(900)  # a whole job for each frame
@pytest.mark.parametrize("name", WORK)
def test_it_survives_a_loss_at_every_frame(faults: FaultLab, name: str) -> None:
    frames = next(frame for frame in itertools.count(1) if not lose_at_frame(faults, name, frame))
    assert frames > 15


@pytest.mark.gate
def test_it_remembers_the_same_times_addresses_random_bytes_and_children(faults: FaultLab) -> None:
    job = FedJob(faults.lab, RECALLING)
    said = [job.ask(code) for code in [
        "time.time_ns(), time.monotonic_ns(), time.process_time_ns(), os.times()",
        "os.urandom(8), random.Random().random()",
        "hash(tuple({object() for _ in range(100000)})), id(bytes(1 << 22))",
        "__import__('sqlite3').connect(':memory:').execute('select random()').fetchall()",
        "subprocess.check_output(['date', '+%N']), os.system('exit 3')",
        "time.sleep(0.1), time.sleep(1.1), time.time()"]]
    job.await_listed(where="n2", protected=True)
    faults.kill("n2", "guest")
    job.await_listed(state="home", recoveries=1)
    check_recalls(job, said, recovered_line(job))


def test_signals_come_once_before_and_during_the_loss(faults: FaultLab) -> None:
    job = FedJob(faults.lab, python("""
import signal
got = []
signal.signal(signal.SIGUSR1, lambda *_: got.append(1) or print(len(got)))
sys.stdin.read()
print("all", len(got))"""))
    faults.lab.exec("n1", ["kill", "-USR1", job.pid])
    assert job.line() == "1"
    faults.lab.cut("n1", "n2")
    faults.lab.exec("n1", ["kill", "-USR1", job.pid])
    assert job.line() == "2"
    assert job.finish()[:2] == (0, "all 2\n")


@pytest.mark.gate
def test_the_old_body_has_no_effect_when_a_cut_heals_after_the_recovery(faults: FaultLab) -> None:
    job = NumberedJob(faults.lab)
    job.migrate("n2")
    job.progress()
    faults.lab.cut("n1", "n2")
    wait_until(lambda: "recovered" in job.error, timeout=30)
    assert faults.processes("n2", ["numbers"])
    faults.lab.heal()
    wait_until(lambda: not faults.processes("n2", ["numbers"]), timeout=70)
    job.progress()
    job.finish()
    assert job.error == f"drover: {job.pid}: n2 is not responding; recovering the process\n" + recovered_line(job)


def test_a_replay_that_fails_does_not_cost_a_process_whose_node_comes_back(faults: FaultLab) -> None:
    faults.prepare(dict.fromkeys(["n1", "n3"], "guest.replay.ended:fail"))
    job = NumberedJob(faults.lab)
    job.migrate("n2")
    faults.lab.cut("n1", "n2")
    wait_until(lambda: faults.log("n1").read_text().count("replay failed") == 3, timeout=30)
    faults.lab.heal()
    job.progress(timeout=40)
    assert faults.where_it_runs() == "n2"
    job.finish()


@pytest.mark.parametrize("point", ["guest.image.loaded", "guest.replay.begun", "guest.replay.ended"])
def test_a_loss_during_a_replay_is_followed_by_another_and_protection_goes_on(faults: FaultLab, point: str) -> None:
    faults.prepare({"n1": f"{point}:kill"})
    job = FedJob(faults.lab, RECALLING)
    said = [job.ask("time.time(), id(bytes(1 << 22))")]
    faults.kill("n2", "guest")
    said.append(job.ask("time.time(), id(bytes(1 << 23))"))
    faults.kill("n3", "guest")
    said.append(job.ask("os.getpid()"))
    assert said[-1] == str(job.pid)
    check_recalls(job, said, recovered_line(job, "n3") + recovered_line(job, "n2", lost="n3"))


@pytest.mark.parametrize("point", ["connected", "image-sent", "ready"])
def test_it_is_lost_and_says_why_when_all_replays_fail(faults: FaultLab, point: str) -> None:
    faults.prepare({"n1": f"deputy.recovery.{point}:fail"})
    job = FedJob(faults.lab, RECALLING)
    faults.kill("n2", "guest")
    status, _, error = job.finish()
    assert status != 0 and f"it cannot be recovered: injected failure at deputy.recovery.{point}" in error
    wait_until(lambda: job.listed("--ended").get("lost"))


@pytest.mark.parametrize("point", ["guest.leave.asked", "guest.leave.frozen"])
@pytest.mark.parametrize("target", ["home", "n3"])
def test_it_survives_a_loss_during_a_move(faults: FaultLab, point: str, target: str) -> None:
    """Not at home, where a homecoming would follow and release the call that was held."""
    faults.prepare({"n1": "guest.replay.begun:fail", "n2": f"{point}:kill"})
    job = FedJob(faults.lab, RECALLING)
    said = [job.ask("time.time()")]
    faults.lab.exec("n1", ["mosmigrate", job.pid, target], check=False)
    check_recalls(job, said, recovered_line(job, "n3"))


def test_a_program_that_has_computed_until_its_alarm_does_so_again(faults: FaultLab) -> None:
    faults.prepare({"n2": "guest.snapshot.begun:fail"})
    job = FedJob(faults.lab, python("""
import signal
rung, steps = [], 0
signal.signal(signal.SIGALRM, lambda *_: rung.append(1))
input()
signal.alarm(2)
while not rung:
    steps += 1
print("rung")
sys.stdin.read()
print(steps)"""))
    assert job.ask() == "rung"
    faults.kill("n2", "guest")
    status, steps, _ = job.finish()
    assert status == 0 and int(steps) > 100_000


def test_a_stopped_process_is_recovered_stopped(faults: FaultLab) -> None:
    job = FedJob(faults.lab, ["sh", "-c", '"$@"; exit', "sh", *RECALLING])
    said = [job.ask("time.time()")]
    job.await_snapshot()  # a call that arrived in the stop would put the recovery off
    faults.lab.exec("n1", ["kill", "-STOP", job.pid])
    job.await_listed(state="stopped")
    job.await_snapshot()  # its node goes on reporting
    faults.kill("n2", "guest")
    job.await_listed(recoveries=1, where="n1")
    wait_until(lambda: "\nState:\tT" in faults.lab.read("n1", f"/proc/{job.pid}/status"))
    faults.lab.exec("n1", ["kill", "-CONT", job.pid])
    check_recalls(job, said, recovered_line(job))


def test_a_body_that_its_node_kills_is_recovered_but_not_for_ever(faults: FaultLab) -> None:
    faults.prepare({"n1": "guest.replay.begun:fail"})
    job = FedJob(faults.lab, RECALLING)
    for node in ["n2", "n3"] * 3:
        assert job.ask("6 * 7") == "42"
        for pid, _ in faults.processes(node, ["python3"]):
            os.kill(pid, signal.SIGKILL)
    status, _, error = job.finish()
    assert status != 0 and error.count("was recovered") == 5 and "recovered 5 times within an hour" in error


def test_a_header_may_be_edited_between_departure_and_loss(lab: Callable[..., Lab]) -> None:
    """A node's cache has files only that have not changed for long; n1 has its own copy once it writes."""
    two = lab(2)
    header = "/usr/include/stdio.h"
    job = FedJob(two, RECALLING)
    said = [job.ask(f"hash(open('{header}').read())") for _ in range(2)]
    assert job.listed()["protected"] and two.out("n1", ["ls", "/var/lib/drover/spool/contents"])
    two.write("n1", header, "edited")
    two.kill("n2")
    said.append(job.ask(f"open('{header}').read()"))
    assert said[-1] == "edited"
    assert job.finish()[:2] == (0, "\n".join(said) + "\n")


def test_a_file_that_is_mapped_in_several_parts_reaches_the_new_node(faults: FaultLab) -> None:
    job = FedJob(faults.lab, python("""
import ctypes, mmap
with open("/tmp/parts", "wb") as file:
    file.write(os.urandom(8192))
file = open("/tmp/parts")
mapped = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY)
ctypes.CDLL(None).mprotect(ctypes.byref(ctypes.c_char.from_buffer(mapped)), 4096, 7)  # also executable
sys.stdin.read()
print(mapped[:] == file.buffer.read())"""))
    faults.kill("n2", "guest")
    check_recalls(job, ["True"], recovered_line(job))


def test_a_file_that_was_read_ahead_may_be_gone(faults: FaultLab) -> None:
    faults.lab.exec("n1", ["sh", "-c", "head -c 9M /dev/urandom >/tmp/input; sleep 0.2"])
    job = FedJob(faults.lab, RECALLING)
    said = [job.ask("(lambda fd: hash(tuple(iter(lambda: os.read(fd, 5000), b''))))(os.open('/tmp/input', 0))")]
    faults.lab.write("n1", "/tmp/input", "")
    faults.kill("n2", "guest")
    check_recalls(job, said, recovered_line(job))


@pytest.mark.parametrize("chore", ["probe", "fault", "poll", "print"])
def test_a_runtimes_threads_need_not_repeat_their_chores(faults: FaultLab, chore: str) -> None:
    faults.prepare({"n2": "guest.snapshot.begun:fail"})
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/chores"))
    assert [job.ask(chore) for _ in range(5)] == [chore] * 5
    faults.kill("n2", "guest")
    assert job.finish(f"{chore}\n") == (0, f"{chore}\n", recovered_line(job))


@pytest.mark.parametrize("prober", ["malloc", "program"])
def test_a_thread_may_make_a_probe_that_was_never_recorded(faults: FaultLab, prober: str) -> None:
    faults.prepare({"n2": "guest.snapshot.begun:fail"})
    job = FedJob(faults.lab, shell(f"{PROGRAMS}/late_probe"))
    flag = job.ask()
    (body, _), = faults.lab.processes("n2", ["late_probe"])
    with open(f"/proc/{body}/mem", "r+b", buffering=0) as memory:
        memory.seek(int(flag))
        memory.write(b"1")
    assert job.ask(prober) == flag
    faults.kill("n2", "guest")
    assert job.finish() == (0, "", recovered_line(job))


def test_each_probe_gets_what_it_has_read(faults: FaultLab) -> None:
    faults.prepare({"n2": "guest.snapshot.begun:fail"})
    job = FedJob(faults.lab, python("""
import glob, threading
threading.Thread(target=threading.Event().wait, daemon=True).start()
path = (glob.glob("/sys/fs/cgroup/*/cpuacct.usage") or ["/sys/fs/cgroup/cpu.stat"])[0]
for line in sys.stdin:
    fd = os.open(path, os.O_RDONLY)
    print((os.read(fd, 30), os.close(fd)))"""))
    assert len({job.ask() for _ in range(20)}) > 1
    faults.kill("n2", "guest")
    check_recalls(job, [], recovered_line(job))


def start_threads(job: FedJob) -> list[str]:
    """Has a RECALLING job say what no replay would come to again."""
    return [job.ask("threading.Thread(target=lambda: os.read(os.pipe()[0], 1), daemon=True).start()"),
            job.ask("sum(time.monotonic_ns() for _ in range(20000))")]


@pytest.mark.gate
def test_snapshots_protect_what_cannot_be_replayed(faults: FaultLab) -> None:
    job = FedJob(faults.lab, RECALLING)
    said = start_threads(job)
    for _ in range(3):
        said.append(job.ask("time.time_ns()"))
        job.await_snapshot()
    assert job.listed()["snapshots"] >= 3
    faults.kill("n2", "guest")
    check_recalls(job, said, recovered_line(job))


def test_a_doubt_that_every_call_renews_gets_no_snapshots_that_it_has_not_earned(faults: FaultLab) -> None:
    job = FedJob(faults.lab, python("""
import select, threading
kept = os.urandom(30 << 20)
threading.Thread(target=threading.Event().wait, daemon=True).start()
input()
while not select.select([0], [], [], 0.1)[0]:
    continue"""))
    job.feed()
    wait_until(lambda: job.listed()["away_s"] > 8, timeout=30, every=0.5)
    assert {"protected": False, "snapshots": 0}.items() <= job.listed().items()
    assert job.finish()[0] == 0


@pytest.mark.parametrize("point", ["guest.snapshot.begun", "guest.snapshot.pages-sent"])
def test_a_loss_during_a_snapshot_leaves_the_image_before(faults: FaultLab, point: str) -> None:
    faults.prepare({"n2": f"{point}:kill"})
    job = NumberedJob(faults.lab)
    job.migrate("n2")
    wait_until(lambda: job.error, timeout=60)
    job.progress()
    job.finish()
    assert job.error == recovered_line(job)


@pytest.mark.gate
@pytest.mark.parametrize("megabytes", [0, 100], ids=["small", "pre-copied"])
def test_it_is_protected_after_a_hop_without_a_snapshot(faults: FaultLab, megabytes: int) -> None:
    faults.prepare({"n3": "guest.snapshot.begun:fail"})
    job = FedJob(faults.lab, RECALLING)
    checksum = "__import__('zlib').crc32(data), __import__('sqlite3').complete_statement(';')"
    said = [job.ask(f"len(data := random.randbytes({megabytes} << 20))"), job.ask(checksum)]
    job.migrate("n3")
    said.append(job.ask("time.time(), id(bytes(1 << 22))"))
    faults.kill("n3", "guest")
    assert job.ask(checksum) == said[1]
    check_recalls(job, [*said, said[1]], recovered_line(job, lost="n3"))


def test_it_survives_a_loss_just_after_the_commit_of_a_hop(faults: FaultLab) -> None:
    faults.prepare({"n3": "guest.image.running:kill"})
    job = FedJob(faults.lab, RECALLING)
    said = start_threads(job)
    faults.lab.exec("n1", ["mosmigrate", job.pid, "n3"], check=False)
    check_recalls(job, said, recovered_line(job, lost="n3"))


def test_it_does_not_wait_until_the_disk_has_freed_its_old_image(faults: FaultLab) -> None:
    job = FedJob(faults.lab, RECALLING)
    said = [job.ask("len(data := random.randbytes(100 << 20))")]
    job.migrate("n3")
    tracer = faults.lab.read("n1", f"/proc/{job.pid}/status").split("TracerPid:")[1].split()[0]
    image = faults.lab.out("n1", ["sh", "-c", f"readlink $(find -L /proc/{tracer}/fd -maxdepth 1 -size +99M)"])
    slow_disk = faults.lab.popen("n1", ["strace", "-f", "-p", tracer, "-P", image.split()[0], "-e", "signal=none",
                                        "-e", "trace=close", "-e", "inject=close:delay_exit=600s"])
    try:
        assert "attached" in slow_disk.stderr.readline()
        job.migrate("n2")
        assert any("DELAYED" in line for line in slow_disk.stderr)
        said.append(job.ask("len(data)"))
    finally:
        slow_disk.terminate()
    check_recalls(job, said, "")


def test_with_a_full_spool_it_runs_on_unprotected(lab: Callable[..., Lab]) -> None:
    job = FedJob(lab(2, conf=["spool-size-mb = 1"]), RECALLING)
    job.await_listed(protected=False, unprotected_why="the spool is full (spool-size-mb)")
    check_recalls(job, [job.ask("6 * 7")], "")


def test_protection_can_be_turned_off(faults: FaultLab) -> None:
    job = FedJob(faults.lab, RECALLING, "--protect=off")
    assert "unprotected: it was started with --protect=off" in faults.lab.out("n1", ["mosps", "--why", job.pid])
    faults.kill("n2", "guest")
    status, _, error = job.finish()
    assert status != 0 and "n2, which is lost" in error


def test_one_that_requires_protection_and_loses_it_comes_home_and_stays(faults: FaultLab) -> None:
    faults.prepare({"n2": "guest.snapshot.begun:fail"})
    job = FedJob(faults.lab, RECALLING, "--protect=require")
    said = start_threads(job)
    job.await_listed(state="home")
    assert "cannot be protected" in faults.lab.exec("n1", ["mosmigrate", job.pid, "n2"], check=False).stderr
    check_recalls(job, said, "")


def test_kept_memory_is_recovered_after_effects_too(faults: FaultLab) -> None:
    job = FedJob(faults.lab, RECALLING, "--keep-memory")
    said = [job.ask("time.time()")]
    faults.kill("n2", "guest")
    check_recalls(job, said, recovered_line(job))


def test_a_recovery_waits_for_migrated_and_is_in_the_history(faults: FaultLab) -> None:
    job = FedJob(faults.lab, RECALLING)
    said = [job.ask("time.time()")]
    faults.stop_daemon("n1")
    faults.kill("n2", "guest")
    faults.prepare({})
    check_recalls(job, said, recovered_line(job))

    def reasons() -> list[str]:
        moves = json.loads(faults.lab.out("n1", ["mosstat", "--json", "--moves", 9], user=USER))
        return [move["reason"] for move in moves if move["pid"] == job.pid]
    wait_until(lambda: "recovery" in reasons())
    assert job.listed("--ended").items() >= {"recoveries": 1, "lost": False}.items()


def test_a_home_that_has_slept_past_the_lease_finds_its_job_going_on(lab: Callable[..., Lab]) -> None:
    two = lab(2, conf=["lease-seconds = 8"])
    job = FedJob(two, RECALLING)
    said = [job.ask("time.time()")]
    sleepers = [pid for pid, _ in two.processes("n1", ["migrated", "deputy"])]
    two.cut("n1", "n2")
    for pid in sleepers:
        os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: "its lease has ended" in two.read("n2", "/var/log/drover/migrated.log"), timeout=30, every=0.5)
    for pid in reversed(sleepers):
        os.kill(pid, signal.SIGCONT)
    assert job.finish()[:2] == (0, said[0] + "\n")
