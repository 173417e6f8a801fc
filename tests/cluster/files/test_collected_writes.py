"""Writes that are collected on the node reach their file once, in order, and before what follows them."""

import json
import signal
import subprocess

import pytest

from lab import UNPROTECTED, Lab, wait_until

# Executes each line, and answers on stdout with the value of what stands behind its last semicolon.
PROGRAM = """
import ctypes, errno, fcntl, os, resource, signal, sys, threading, time
def opened(path, flags=0):
    return os.open(path, os.O_WRONLY | os.O_CREAT | flags)
def spin(seconds):
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        pass
def put(fds, first, end, pause=0):
    for number in range(first, end):
        for fd in fds:
            os.write(fd, b"%07d\\n" % number)
        spin(pause)
def tried(call, *arguments):
    try:
        call(*arguments)
    except OSError as problem:
        return errno.errorcode[problem.errno]
def take(fd, size):
    data = b""
    while len(data) < size:
        data += os.read(fd, size - len(data))
    return data
# In a way that is never collected, and so not counted.
def say(value):
    os.pwritev(1, [b"%s\\n" % str(value).encode()], -1, os.RWF_HIPRI)
say(os.getpid())
for line in sys.stdin:
    before, _, last = line.rpartition(";")
    exec(before)
    say(eval(last))
"""
MEBIBYTE = 1 << 20


def lines(end):
    return "".join(f"{number:07}\n" for number in range(end))


class WritingJob:
    """PROGRAM as a job of n1, after `at_home`, on n2. Its descriptor 9 is a pipe to the command `reader`."""

    def __init__(self, lab, *options, at_home="0", reader=":"):
        self.lab = lab
        command = ["mosrun", *options, "/usr/bin/python3", "-c", PROGRAM]
        self.process = lab.popen("n1", ["bash", "-c", f'exec "$@" 9> >({reader})', "-", *command],
                                 stdin=subprocess.PIPE, bufsize=1)
        self.pid = self.answer()
        self(at_home)
        self.move("n2")

    def __call__(self, line):
        self.begin(line)
        return self.answer()

    def begin(self, line):
        self.process.stdin.write(line + "\n")

    def answer(self):
        return self.process.stdout.readline().strip()

    def move(self, place, check=True):
        return self.lab.exec("n1", ["mosmigrate", self.pid, place], check=check)

    def counts(self, call="write"):
        jobs = json.loads(self.lab.out("n1", ["mosps", "--json"]))
        calls = next(job["calls"] for job in jobs if job["pid"] == int(self.pid))
        return calls.get(call, {"served": 0, "answered_away": 0})

    def await_collected(self, least, call="write"):
        wait_until(lambda: self.counts(call)["answered_away"] >= least, what=f"{least} of {call} are collected")

    def end(self):
        """Its exit status and what it has said on stderr."""
        _, error = self.process.communicate(timeout=30)
        return self.process.returncode, error


@pytest.fixture(scope="module")
def nodes(module_lab):
    return module_lab(3)


@pytest.fixture
def path(request):
    return "/root/" + "".join(filter(str.isalnum, request.node.name))


@pytest.fixture
def disk(nodes, path):
    nodes.exec("n1", ["sh", "-c", f"mkdir {path} && mount -t tmpfs -o size=40m small {path}"])
    yield path
    nodes.exec("n1", ["umount", "--lazy", path])


@pytest.mark.gate
def test_all_kinds_of_writes_are_in_the_file_before_the_next_call(nodes, path):
    job = WritingJob(nodes)
    job(f"a = opened('{path}'); b = os.dup(a); c = opened('{path}', os.O_APPEND); null = opened('/dev/null'); 0")
    job("[put([(a, b)[n % 2]], n, n + 1) for n in range(1000)]; put([c], 1000, 2000); put([null], 0, 1000)")
    job("[os.writev(c, [b'%07d' % n, b'', b'\\n']) for n in range(2000, 3000)]; 0")
    job("[os.pwrite(a, b'%07d\\n' % n, 8 * n) for n in [*range(3500, 4000), *range(3499, 2999, -1)]]; 0")
    assert nodes.read("n1", path) == lines(4000)
    assert job("os.lseek(b, 0, os.SEEK_CUR), ctypes.CDLL(None).write(a, 8, 1)") == "(8000, -1)"
    for call, least in ("write", 2980), ("writev", 1000), ("pwrite64", 1000):
        job.await_collected(least, call)
    assert job.end() == (0, "")


def test_credit_ends_with_its_descriptor(nodes, path):
    job = WritingJob(nodes)
    job(f"a = opened('{path}'); b = opened('{path}2'); put([a], 0, 100); os.dup2(b, a); put([a], 0, 50)")
    assert job("os.close(a); tried(os.write, a, b'x')") == "EBADF"
    assert job(f"os.open('{path}', os.O_RDONLY) == a, {{tried(os.write, a, b'x') for _ in range(20)}}") == \
        "(True, {'EBADF'})"
    assert (nodes.read("n1", path), nodes.read("n1", f"{path}2")) == (lines(100), lines(50))
    job.await_collected(140)
    assert job("r, w = os.pipe(); put([w], 0, 100); os.close(w); len(os.read(r, 999)), os.read(r, 1)") == "(800, b'')"
    assert job.end() == (0, "")


@pytest.mark.parametrize("options, at_home, away", [
    (["--sync"], "fd = opened(path)", "0"),
    ([], "fd = opened(path, os.O_DSYNC)", "0"),
    ([], "fd = 9; os.set_blocking(9, False)", "0"),
    ([], "os.mkfifo(path); fd = os.open(path, os.O_RDWR)", "0"),
    ([], "fd = opened(path); os.chmod(path, 0o4755)", "0"),
    ([], "fd = opened(path); fcntl.lockf(opened(path + 'lock'), fcntl.LOCK_EX)", "0"),
    ([], "fd = opened(path)", "fcntl.lockf(fd, fcntl.LOCK_EX)"),
], ids=["sync", "dsync", "nonblocking", "fifo", "setuid", "lock", "lock-away"])
def test_some_writes_are_never_collected(nodes, path, options, at_home, away):
    job = WritingJob(nodes, *options, at_home=f"path = '{path}'; {at_home}; 0", reader="cat >/dev/null")
    job(f"{away}; put([fd], 0, 40)")
    job.move("home")
    assert (job.counts()["served"], job.counts()["answered_away"]) == (40, 0)
    assert job.end() == (0, "")


def test_a_size_limit_stops_the_very_write_that_exceeds_it(nodes, path):
    job = WritingJob(nodes, at_home=f"fd = opened('{path}'); 0")
    job("put([fd], 0, 100); resource.setrlimit(resource.RLIMIT_FSIZE, (1600, 1600)); put([fd], 100, 200)")
    assert job("tried(os.write, fd, b'x')") == "EFBIG"
    job.await_collected(90)
    assert job.end() == (0, "")


def test_a_disk_that_the_job_fills_stops_the_very_write_that_does_not_fit(nodes, disk):
    job = WritingJob(nodes, at_home=f"fd = opened('{disk}/out'); 0")
    written = job("next(n for n in range(9999) if tried(os.write, fd, bytes(32768)) == 'ENOSPC') * 32768")
    assert written == nodes.out("n1", ["stat", "-c", "%s", f"{disk}/out"]) == str(40 * MEBIBYTE)
    job.await_collected(100)
    assert job.end() == (0, "")


@pytest.mark.gate
def test_and_so_does_one_that_it_fills_by_another_descriptor(nodes, disk):
    job = WritingJob(nodes, at_home=f"fd = opened('{disk}/out'); 0")
    assert job(f"put([fd], 0, 512); os.posix_fallocate(opened('{disk}/fill'), 0, (40 << 20) - 4096);"
               "tried(os.write, fd, b'x')") == "ENOSPC"
    job.await_collected(500)
    assert job("open('/proc/self/maps') and 42") == "42"
    assert job.end() == (0, "")


def job_with_unwritten_output(nodes, disk, flags=0, wrapper=()):
    """Its deputy stands still while the disk is filled, so that the job still has credit."""
    job = WritingJob(nodes, *wrapper, at_home=f"fd = opened('{disk}/out', {flags}); 0")
    job("put([fd], 0, 512)")
    job.await_collected(500)
    deputy = nodes.out("n1", ["awk", "/TracerPid/ {print $2}", f"/proc/{job.pid}/status"])
    assert job("say('spins'); spin(1); put([fd], 512, 520); 'written'") == "spins"
    nodes.exec("n1", ["sh", "-c", f"kill -STOP {deputy}; dd if=/dev/zero of={disk}/fill bs=1M; sleep 1.2;"
                                  f"kill -CONT {deputy}"])
    assert job.answer() == "written"
    return job


def says_output_is_lost(job, error):
    return error.startswith(f"drover: {job.pid}: output is lost: ") and "No space left on device" in error


@pytest.mark.parametrize("flags", ["0", "os.O_APPEND"])
def test_a_disk_that_another_process_fills_for_a_while_fails_later_writes_and_loses_none(nodes, disk, flags):
    job = job_with_unwritten_output(nodes, disk, flags)
    job.move("n3")
    assert job("tried(os.write, fd, b'x'), tried(os.write, fd, b'x'), tried(os.fsync, fd)") == str(("ENOSPC",) * 3)
    assert job(f"os.unlink('{disk}/fill'); put([fd], 520, 600); open('/proc/self/maps') and 42") == "42"
    assert job.end() == (0, "")
    assert nodes.read("n1", f"{disk}/out") == lines(600)


@pytest.mark.parametrize("give_up", ["os.ftruncate(fd, 0)", "tried(os.close, fd); os.unlink(path)"])
def test_output_that_the_job_throws_away_is_not_missed(nodes, disk, give_up):
    job = job_with_unwritten_output(nodes, disk)
    job(f"path = '{disk}/out'; {give_up}")
    assert job.end() == (0, "")
    assert nodes.out("n1", ["find", disk, "-name", "out", "-size", "+0"]) == ""


def test_a_disk_that_stays_full_fails_the_job(nodes, disk):
    job = job_with_unwritten_output(nodes, disk)
    assert job("tried(os.close, fd), tried(os.close, fd)") == "('ENOSPC', 'EBADF')"
    status, error = job.end()
    assert status == 1 and says_output_is_lost(job, error), error


AS_LINE = ("sh", "-c", """exec 8<&0; echo '"$PYTHON" -c "$CODE" <&8; true' | PYTHON=$0 CODE=$2 mosrun -S 1 -""")


def test_a_line_whose_process_is_killed_by_its_node_is_no_success(lab) -> None:
    two = lab(2, conf=[UNPROTECTED])
    job = WritingJob(two, *AS_LINE)
    two.exec("n2", ["pkill", "-KILL", "-x", "python3"])
    job.process.wait(timeout=30)
    status, error = job.end()
    assert status == 1 and "killed on the node" in error and "1 of 1 commands lost" in error, error


def test_a_line_whose_process_is_killed_for_lost_output_is_no_success(nodes: Lab, disk: str) -> None:
    job = job_with_unwritten_output(nodes, disk, wrapper=AS_LINE)
    job.begin("open('/proc/self/maps')")
    status, error = job.end()
    assert status == 1 and "1 of 1 commands lost" in error, error


def test_a_job_that_has_lost_output_does_not_come_home_alive(nodes, disk):
    job = job_with_unwritten_output(nodes, disk)
    refused = job.move("home", check=False)
    assert refused.returncode == 1 and "output is lost" in refused.stderr
    assert job("1 + 1") == "2"
    job.begin("open('/proc/self/maps')")
    status, error = job.end()
    assert status == 128 + signal.SIGKILL and says_output_is_lost(job, error), error


def test_a_pipe_that_its_reader_closes_ends_the_job_by_sigpipe(nodes, path):
    job = WritingJob(nodes, reader=f"head -n 200 >{path}")
    job("signal.signal(signal.SIGPIPE, signal.SIG_DFL); put([9], 0, 100)")
    job.await_collected(90)
    job.begin("put([9], 100, 9999999)")
    assert job.end() == (128 + signal.SIGPIPE, "")
    assert nodes.read("n1", path) == lines(200)


def test_a_job_that_knows_that_the_reader_has_gone_cannot_write(nodes):
    job = WritingJob(nodes)
    assert job("r, w = os.pipe(); put([w], 0, 100); os.close(r); tried(os.write, w, b'x')") == "EPIPE"
    job.await_collected(90)
    assert job.end() == (0, "")


def test_nor_can_one_that_has_heard_nothing_since(nodes):
    job = WritingJob(nodes, reader="head -n 100 >/dev/null")
    assert job("put([9], 0, 100); spin(1); tried(os.write, 9, b'x')") == "EPIPE"
    job.await_collected(90)
    assert job.end() == (0, "")


def test_writes_of_two_jobs_to_one_pipe_stay_whole(nodes, path):
    first = WritingJob(nodes, reader=f"sleep 1; cat >{path}")
    second = WritingJob(nodes, at_home=f"os.dup2(os.open('/proc/{first.pid}/fd/9', os.O_WRONLY), 9)")
    for job, letter in (first, "a"), (second, "b"):
        job.begin(f"[os.write(9, b'{letter}' * 1499 + b'\\n') for _ in range(2000)]; 0")
    for job in first, second:
        assert job.answer() == "0"
        job.await_collected(100)
    assert second.end() == first.end() == (0, "")
    assert nodes.out("n1", ["sh", "-c", f"sort {path} | uniq -c"]).split() == ["2000", "a" * 1499, "2000", "b" * 1499]


def test_a_job_can_read_its_own_full_pipe(nodes):
    job = WritingJob(nodes)
    assert job("r, w = os.pipe(); put([w], 0, 12000); take(r, 96000)[-8:]") == r"b'0011999\n'"
    job.await_collected(11000)
    job("reader = threading.Thread(target=take, args=(r, 2 << 20)); reader.start()")
    assert job("[os.write(w, bytes(32768)) for _ in range(64)]; reader.join(); 'all'") == "all"
    assert job.end() == (0, "")


def test_a_handler_ends_a_job_whose_pipe_nobody_reads(nodes):
    job = WritingJob(nodes)
    job("r, w = os.pipe(); signal.signal(signal.SIGTERM, lambda *_: os._exit(7)); 0")
    job.begin("put([w], 0, 9999999)")
    job.await_collected(9000)
    nodes.exec("n1", ["kill", job.pid])
    assert job.end() == (7, "")


def test_bytes_for_a_pipe_that_cannot_grow_wait_for_its_reader(nodes, path):
    largest = int(nodes.read("n1", "/proc/sys/fs/pipe-max-size"))
    reader = f"until [ -e {path}go ]; do sleep 0.1; done; tr -d '\\0' >{path}"
    job = WritingJob(nodes, at_home=f"fcntl.fcntl(9, fcntl.F_SETPIPE_SZ, {largest})", reader=reader)
    job("put([9], 0, 512)")
    nodes.exec("n1", ["sh", "-c", f"head -c {largest - 4096} /dev/zero >/proc/{job.pid}/fd/9"])
    job.begin(f"put([9], 512, 1000); os.mkdir('{path}after'); put([9], 1000, 1100)")
    job.await_collected(990)
    assert "waiting for a full pipe" in job.move("home", check=False).stderr
    job.move("n3")
    assert nodes.exec("n1", ["test", "-e", f"{path}after"], check=False).returncode == 1
    nodes.write("n1", f"{path}go", "")
    assert job.answer() == "None"
    assert job.end() == (0, "")
    assert nodes.read("n1", path) == lines(1100)


def test_moves_lose_and_repeat_nothing_in_a_file_or_a_slow_pipe(nodes, path):
    reader = f"""python3 -c 'import os, time
while data := os.read(0, 4096): os.write(1, data); time.sleep(0.02)' >{path}piped"""
    job = WritingJob(nodes, at_home=f"fd = opened('{path}'); 0", reader=reader)
    job("ended = []; signal.signal(signal.SIGUSR1, lambda *_: ended.append(1)); 0")
    job.begin("next(n + 1 for n in range(9999999) if put([fd, 9], n, n + 1) or ended)")
    for place in "n3", "home", "n2", "n3", "n2", "home", "n3":
        size = int(nodes.out("n1", ["stat", "-c", "%s", path]))
        wait_until(lambda: int(nodes.out("n1", ["stat", "-c", "%s", path])) > size + 800, what="more lines")
        job.move(place)
    nodes.exec("n1", ["kill", "-USR1", job.pid])
    count = int(job.answer())
    job.await_collected(500)
    assert job.end() == (0, "")
    assert nodes.read("n1", path) == nodes.read("n1", f"{path}piped") == lines(count)


@pytest.mark.unsanitized
@pytest.mark.parametrize("name", ["KILL", "TERM"])
def test_writes_that_have_returned_are_in_the_file_when_a_killed_job_is_waited_for(nodes, path, name):
    job = WritingJob(nodes, at_home=f"fd = opened('{path}'); 0")
    job("put([fd], 0, 100)")
    job.await_collected(90)
    deputy = nodes.out("n1", ["awk", "/TracerPid/ { print $2 }", f"/proc/{job.pid}/status"])
    # A batch for each line: more of them wait than the deputy takes before it looks at the process.
    # Its memory grows when it has written them.
    job("say(0); spin(1); put([fd], 100, 300, 0.007); mark = b'x' * (40 << 20); spin(999)")
    nodes.exec("n1", ["kill", "-STOP", deputy])
    try:
        sizes = ["ps", "-e", "-o", "rss="]
        wait_until(lambda: max(map(int, nodes.out("n2", sizes).split())) > 45 << 10, what="it has written all")
        nodes.exec("n1", ["kill", f"-{name}", job.pid])
    finally:
        nodes.exec("n1", ["kill", "-CONT", deputy])
    assert job.process.wait(timeout=30) == 128 + signal.Signals[f"SIG{name}"]
    assert nodes.read("n1", path) == lines(300)


# For each line "PID ADDRESS NUMBER", prints by how much the counter at that address is behind the number.
PEEKER = """
import sys
from ctypes import *
for line in sys.stdin:
    pid, at, number = map(int, line.split())
    got = c_long(-1)
    here, there = ((c_long * 2)(address, 8) for address in (addressof(got), at))
    CDLL(None).process_vm_readv(pid, here, c_long(1), there, c_long(1), c_long(0))
    print(max(0, number - got.value), flush=True)
"""


def test_who_reads_a_write_sees_the_memory_as_it_was_by_then(nodes, path):
    job = WritingJob(nodes, reader=f"/usr/bin/python3 -c '{PEEKER}' >{path}",
                     at_home="room = (ctypes.c_long * 100000)(); at = ctypes.addressof(room); pid = os.getpid(); 0")
    job("[(room.__setitem__(0, n), os.write(9, b'%d %d %d\\n' % (pid, at, n)), spin(0.003)) for n in range(300)] and 0")
    job.await_collected(200)
    wait_until(lambda: nodes.read("n1", path).count("\n") == 300, what="all is compared")
    assert set(nodes.read("n1", path).split()) == {"0"}
    job.end()


def test_writes_before_a_crash_are_in_the_file(nodes, path):
    job = WritingJob(nodes, at_home=f"fd = opened('{path}'); 0")
    job("put([fd], 0, 100)")
    job.await_collected(90)
    job.begin("put([fd], 100, 200); ctypes.string_at(8, 1)")
    assert job.end()[0] == 128 + signal.SIGSEGV
    assert nodes.read("n1", path) == lines(200)


def test_a_lost_link_leaves_a_beginning_of_the_output_and_says_so(lab, path):
    made = lab(2)
    job = WritingJob(made, "--on-loss=kill", at_home=f"fd = opened('{path}'); 0")
    job.begin("put([fd], 0, 9999999, 0.001)")
    job.await_collected(100)
    made.cut("n1", "n2")
    status, error = job.end()
    assert status == 128 + signal.SIGKILL and "the last of its output may be missing" in error, error
    text = made.read("n1", path)
    assert len(text) >= 800 and text == lines(len(text) // 8)
