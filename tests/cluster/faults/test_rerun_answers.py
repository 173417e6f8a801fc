"""Home's process is at the end of the journal, but a rerun is told only what was true at its own point."""

import fcntl
import mmap
import select
from collections.abc import Iterator

import pytest

from fault_cases import FaultLab
from fed_job import USER, FedJob
from lab import wait_until
from racer import FILE, LOGS, NO_SNAPSHOTS, RACE, check_recovered, check_right_or_lost, on_home, racer

FIFO = f"os.mkfifo('{FILE}.fifo'); fifo = os.open('{FILE}.fifo', os.O_RDWR)\n"
SWAP = f"os.rename('{FILE}/a', '{FILE}/old'), os.rename('{FILE}/b', '{FILE}/a')"


@pytest.fixture(scope="module")
def _cluster() -> Iterator[FaultLab]:
    made = FaultLab(lease=60, protected=True)
    yield made
    made.lab.down()


@pytest.fixture
def faults(_cluster: FaultLab, request: pytest.FixtureRequest) -> FaultLab:
    request.node.labs = [_cluster.lab]
    _cluster.lab.heal()
    _cluster.prepare(NO_SNAPSHOTS)
    _cluster.lab.exec("n1", ["sh", "-c", f"rm -rf {FILE}*"])
    return _cluster


def shell(faults: FaultLab, command: str) -> None:
    faults.lab.exec("n1", ["sh", "-c", f"cd {FILE} && {command}"], user=USER)


def two_directories(faults: FaultLab) -> None:
    """Their files are older than any later image by more than a tick of the kernel's clock."""
    faults.lab.exec("n1", ["mkdir", FILE], user=USER)
    shell(faults, "mkdir a b; printf A >a/x; printf B >b/x; ln -s a to; sleep 0.1")


def raced(faults: FaultLab, before: str, *steps: str) -> FedJob:
    job = racer(faults, "got = []\n" + before)
    for step in RACE, *steps:
        job.ask(f"[{step}] and 0")
    return job


def pass_byte(faults: FaultLab) -> None:
    with on_home(faults, FILE + ".fifo").open("r+b", 0) as fifo:
        fifo.write(b"x")
        wait_until(lambda: not select.select([fifo], [], [], 0)[0])


ONE_MORE_LINE = "[said.append(os.write(log, b'line\\n')) for _ in range(3 if lost else 4)] and 0"
# The steps of a process whose new run has another order, and what has to be true afterwards.
ORDERS = {
    "child": ([ONE_MORE_LINE, f"(n := int(os.popen('wc -l <{FILE}').read())) and 0"], "n == len(said)"),
    "truncation": ([ONE_MORE_LINE, f"os.truncate('{FILE}', 0)"], f"open('{FILE}').read() == ''"),
    "own-reading": ([ONE_MORE_LINE, "(back := os.pread(log, 99, 0)) and 0"], "len(back) == sum(said)"),
    "second-description": (
        [f"(other := os.open('{FILE}', os.O_WRONLY | os.O_APPEND)) and 0",
         "[said.append(b) or os.write(fd, b) for fd, b in [(log, b'a'), (other, b'b')][::1 if lost else -1]] and 0"],
        f"open('{FILE}', 'rb').read() == b''.join(said)"),
    "size-by-path": (
        [f"[step() for step in [lambda: os.write(log, b'x'), lambda: said.append(os.path.getsize('{FILE}'))]"
         "[::1 if lost else -1]] and 0"], "said == [0]"),
}


@pytest.mark.parametrize("case", ORDERS)
def test_a_write_does_not_pass_what_has_depended_on_the_file(faults: FaultLab, case: str) -> None:
    job = racer(faults, LOGS.replace("O_WRONLY", "O_RDWR"))
    steps, condition = ORDERS[case]
    for step in [RACE, *steps]:
        job.ask(step)
    faults.kill("n2", "guest")
    check_right_or_lost(job, condition, "True")


def test_a_record_lock_outlasts_the_rerun(faults: FaultLab) -> None:
    faults.lab.exec("n1", ["sh", "-c", f"seq 9 >{FILE}; sleep 0.1"])
    job = racer(faults, f"import fcntl; file = open('{FILE}'); fcntl.lockf(file, fcntl.LOCK_SH)")
    job.ask(RACE)
    faults.kill("n2", "guest")
    assert job.ask("bool(lost)") == "False"
    with on_home(faults, FILE).open("r+") as file, pytest.raises(BlockingIOError):
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    assert job.finish()[0] == 0


@pytest.mark.parametrize("change", ["link", "rename", "mapping"])
def test_a_path_gives_what_it_gave_though_no_ctime_shows_the_change(faults: FaultLab, change: str) -> None:
    faults.lab.exec("n1", ["sh", "-c", f"mkdir {FILE}; cd {FILE}; mkdir a b; printf A >a/x; printf B >b/x; ln -s a to"],
                    user=USER)
    with on_home(faults, f"{FILE}/a/x").open("r+b") as file, mmap.mmap(file.fileno(), 1) as mapped:
        mapped[0] = ord("A")
        job = racer(faults, "got = []")
        read = f"got.append(open('{FILE}/to/x').read())"
        job.ask(RACE)
        job.ask(read)
        if change == "link":
            faults.lab.exec("n1", ["ln", "-sfn", "b", f"{FILE}/to"])
        elif change == "rename":
            job.ask(f"os.rename('{FILE}/a', '{FILE}/done'), os.rename('{FILE}/b', '{FILE}/a')")
        else:
            mapped[0] = ord("B")
        job.ask(read)
        check_recovered(faults, job, "got", "['A', 'B']")


def test_a_wait_does_not_time_out_while_its_input_was_there(faults: FaultLab) -> None:
    job = racer(faults, f"""
os.mkfifo('{FILE}'); fifo, got = os.open('{FILE}', os.O_RDWR), []; os.write(fifo, 20 * b'x')
behind = threading.Event()
def drain():
    while select.select([fifo], [], [], 0)[0]:
        got.append(os.read(fifo, 1))
        if len(got) == 5:
            behind.set()
            lost and threading.Event().wait()
thread = threading.Thread(target=drain)""")
    job.ask(RACE)
    job.ask("thread.start() or behind.wait()")
    check_recovered(faults, job, "thread.join() or len(got)", "20")


@pytest.mark.gate
def test_an_open_file_stays_the_same_file(faults: FaultLab) -> None:
    two_directories(faults)
    job = raced(faults, "", f"got.append(open('{FILE}/to/x'))")
    shell(faults, "ln -sfn b to")
    check_recovered(faults, job, "got[0].read()", "A")


def test_an_opening_that_has_failed_fails_again(faults: FaultLab) -> None:
    two_directories(faults)
    shell(faults, "chmod 0 a")
    job = raced(faults, f"def read():\n try: got.append(open('{FILE}/a/x').read())\n except OSError: got.append(0)",
                "read()", f"os.chmod('{FILE}/a', 0o700)", "read()")
    check_recovered(faults, job, "got", "[0, 'A']")


def test_a_lookup_through_a_directory_finds_what_it_has_found(faults: FaultLab) -> None:
    two_directories(faults)
    job = raced(faults, "", f"got.append(os.access('a/x', 0, dir_fd=(top := os.open('{FILE}', 0)))), os.close(top)")
    shell(faults, "rm a/x")
    check_recovered(faults, job, "got", "[True]")


# What the process has to prepare, how it asks for a value, and how it changes that.
SETTINGS = {
    "proc": ("", "open('/proc/self/oom_score_adj').read()", "open('/proc/self/oom_score_adj', 'w').write('567')"),
    "directory": (f"os.mkdir('{FILE}'); os.chdir('{FILE}')", "os.getcwd()", f"os.rename('{FILE}', '{FILE}2')"),
    "flags": ("other = os.dup(1)", "os.get_blocking(1)", "os.set_blocking(other, False)"),
    "terminal": ("import termios", "termios.tcgetattr(2)[3]", "os.system('stty echo <&2')"),
}


@pytest.mark.parametrize("setting", SETTINGS)
def test_a_value_that_was_saved_before_a_change_is_the_old_one(faults: FaultLab, setting: str) -> None:
    before, get, change = SETTINGS[setting]
    job = raced(faults, f"{before}\nfirst = {get}", f"got.append({get})", change)
    check_recovered(faults, job, "got == [first]", "True")


def test_a_counter_of_the_kernel_keeps_pace_with_the_clock(faults: FaultLab) -> None:
    read = "got.append(float(open('/proc/uptime').read().split()[0]))"
    check_recovered(faults, raced(faults, "", read, "time.sleep(2)", read), "got[1] - got[0] > 1.9", "True")


def test_an_offset_that_a_duplicate_has_moved_does_not_go_back(faults: FaultLab) -> None:
    two_directories(faults)
    job = raced(faults, f"file = os.open('{FILE}/a/x', 0); other = os.dup(file)",
                "os.lseek(file, 0, os.SEEK_CUR)", "os.read(other, 1), os.close(other)")
    check_recovered(faults, job, "os.read(file, 1)", "b''")


# What the process has to prepare, its step, and what it has to get.
WRITERS = {
    "child": ("import subprocess; counter = os.eventfd(0)", "[(subprocess.run(['python3', '-c', "
              "f'import os; os.eventfd_write({counter}, 1)'], pass_fds=[counter]), "
              "got.append(os.eventfd_read(counter))) for _ in range(2)]", "[1, 1]"),
    "closed-duplicate": ("""
out, into = os.pipe(); other, result = os.dup(into), []
def work(): time.sleep(0.3); result.append(42); os.write(other, b'x'); os.close(other)
thread = threading.Thread(target=work)""",
                         "thread.start(), os.read(out, 1), got.extend(result), thread.join()", "[42]"),
}


@pytest.mark.parametrize("writer", WRITERS)
def test_a_channel_does_not_begin_with_what_was_written_later(faults: FaultLab, writer: str) -> None:
    before, step, expected = WRITERS[writer]
    check_recovered(faults, raced(faults, before, step), "got", expected)


# What the process has to prepare, its step, and what has to hold.
RACES = {
    "mapped-log": (LOGS.replace("O_WRONLY", "O_RDWR") + "; os.write(log, b'#'); libc = ctypes.CDLL(None); "
                   "libc.mmap.restype = ctypes.c_void_p; at = libc.mmap(None, 4096, 1, 1, log, 0)",
                   "os.write(log, b'old' if lost else b'new'), got.append(ctypes.string_at(at, 4))",
                   f"got == [open('{FILE}', 'rb').read()]"),
    **{name: (f"{LOGS}; other = os.open('{FILE}', 0)",
              f"step() for step in [lambda: got.append({look}), lambda: os.write(log, b'x')][::1 if lost else -1]",
              "bool(got[0])")
       for name, look in [("end", "os.read(other, 9)"), ("size", "os.fstat(other).st_size")]},
    "affinity": ("first = os.sched_getaffinity(0)", "got.append(os.sched_getaffinity(0)), os.sched_setaffinity(0, {0})",
                 "got == [first]"),
    "empty-socket": ("one, other = socket.socketpair(); one.settimeout(0.3)\n"
                     "thread = threading.Thread(target=lambda: got.append(one.send(b'x')))",
                     "lost or thread.start(), time.sleep(1)", "thread.join() or got == [1]"),
    "full-socket": ("one, other = socket.socketpair(); other.send(b'x'); one.settimeout(0.1)\n"
                    "thread = threading.Thread(target=lambda: got.append(one.recv(1)))",
                    f"lost or thread.start(), time.sleep(0.5), os.mkdir('{FILE}'), lost and thread.start(), "
                    "lost and thread.join(), lost or thread.join(1)", "got == [b'x']"),
}


@pytest.mark.parametrize("race", RACES)
def test_it_is_lost_rather_than_given_an_answer_of_another_time(faults: FaultLab, race: str) -> None:
    before, step, condition = RACES[race]
    job = raced(faults, before, step)
    faults.kill("n2", "guest")
    check_right_or_lost(job, condition, "True")


def test_an_opening_does_not_pass_a_rename(faults: FaultLab) -> None:
    two_directories(faults)
    job = raced(faults, f"steps = [lambda: got.append(open('{FILE}/a/x').read()), lambda: ({SWAP})]",
                "step() for step in steps[::-1 if lost else 1]")
    faults.kill("n2", "guest")
    check_right_or_lost(job, "got", "['A']")


def test_a_file_is_not_missing_before_it_was_removed(faults: FaultLab) -> None:
    two_directories(faults)
    job = raced(faults, "", f"lost or got.append(os.path.exists('{FILE}/a/x'))")
    shell(faults, "rm a/x")
    faults.kill("n2", "guest")
    check_right_or_lost(job, "got", "[True]")


@pytest.mark.parametrize("look", [f"open('{FILE}').read()", f"os.path.getsize('{FILE}')"], ids=["content", "size"])
def test_what_it_writes_ahead_is_there_when_it_looks(faults: FaultLab, look: str) -> None:
    job = raced(faults, f"{FIFO}{LOGS}; time.sleep(0.2)")
    job.feed(f"lost or (os.write(log, b'x'), got.append({look})), os.read(fifo, 1), os.read(0, 1)\n")
    pass_byte(faults)
    faults.kill("n2", "guest")
    job.ask()
    check_right_or_lost(job, "bool(got[0])", "True")


# What a process has at its move, and a call that home answers. The registers after the call's own
# arguments hold whatever was there, which differs between runs.
PLAIN_CALLS = {
    "munmap": ("import mmap; kept = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE)\n"
               "at = ctypes.addressof(ctypes.c_char.from_buffer(kept))\n"
               "assert ctypes.CDLL(None).mlock(ctypes.c_long(at), 4096) == 0", "11, at, 4096", "0"),
    "trial": ("", "330, 99, 0", "-1"),  # pkey_alloc(2) with flags that it refuses
}


@pytest.mark.parametrize("case", PLAIN_CALLS)
def test_a_call_is_the_same_whatever_is_in_other_registers(faults: FaultLab, case: str) -> None:
    before, call, result = PLAIN_CALLS[case]
    job = raced(faults, before, f"got.append(ctypes.CDLL(None).syscall(*map(ctypes.c_long, [{call}, bool(lost)])))")
    check_recovered(faults, job, "got[0]", result)
