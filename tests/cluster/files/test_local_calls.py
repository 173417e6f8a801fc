"""Calls that the other node's kernel executes, with an address in memory that is not there what it is at home.

Each case is a line of Python, whose value has to be the same in a process that stays at home, one that has moved, and
one that has moved on. A conformance program could not say of each that it was made away: most come home.
"""

import pytest

from evaluating_job import EvaluatingJob
from lab import Lab

PROGRAM = """
import errno, os, signal, struct, sys, threading, time
from ctypes import *
from mmap import *
c = CDLL(None, use_errno=True)
c.syscall.restype = c_long
FIXED, SHM_REMAP, RW = 0x10, 0o40000, PROT_READ | PROT_WRITE
NUMBERS = dict(mmap=9, mprotect=10, munmap=11, rt_sigaction=13, rt_sigprocmask=14, mremap=25, msync=26, mincore=27,
               madvise=28, shmget=29, shmat=30, shmctl=31, clone=56, exit=60, gettimeofday=96, sigaltstack=131,
               mlock=149, prctl=157, arch_prctl=158, time=201, futex=202, set_tid_address=218, clock_gettime=228,
               exit_group=231, get_mempolicy=239, get_robust_list=274, getcpu=309, getrandom=318, futex_waitv=449,
               futex_wake=454, futex_wait=455, futex_requeue=456)
def call(name, *arguments):
    result = c.syscall(*map(c_long, (NUMBERS[name], *arguments, 0, 0, 0, 0, 0, 0)[:7]))
    return errno.errorcode[get_errno()] if result == -1 else result
def private(size=4096, at=0, flags=0):
    return call("mmap", at, size, RW, MAP_PRIVATE | MAP_ANONYMOUS | flags, -1)
def put(form, *values, at=None):
    at = at or private()
    memmove(at, struct.pack(form, *values), struct.calcsize(form))
    return at
def get(form, at):
    return struct.unpack(form, string_at(at, struct.calcsize(form)))
def futexes(*words, at=None):
    return put("QQII" * len(words), *(field for word in words for field in (1, word, 2, 0)), at=at)
def resident(at, pages):
    answer = private()
    return call("mincore", at, pages * 4096, answer), [byte & 1 for byte in string_at(answer, pages)]
def is_private(at):
    return at == shared, call("futex", put("i", 1, at=at), 0, 1, own)
def in_thread(work):
    threading.Thread(target=work, daemon=True).start()
def becomes(condition):
    return any(condition() or time.sleep(0.01) for _ in range(500))
def robust_mutex(at):
    kind = create_string_buffer(8)
    c.pthread_mutexattr_init(kind), c.pthread_mutexattr_setpshared(kind, 1), c.pthread_mutexattr_setrobust(kind, 1)
    c.pthread_mutex_init(c_void_p(at), kind)
    return c_void_p(at)

segment = call("shmget", 0, 16384, 0o600)
before_shared = private(4096 + 16384)
shared = call("shmat", segment, before_shared + 4096, SHM_REMAP)
call("shmctl", segment, 0)
own = private()
around = private(16384)
locked = put("i", 7, at=around + 4096)
call("mlock", locked, 4096)
locked_shared = call("mmap", 0, 16384, RW, MAP_SHARED, os.open(sys.argv[1] + "/locked", os.O_RDWR))
call("mlock", locked_shared, 16384)
def of_file(name):
    return call("mmap", 0, 16384, PROT_READ, MAP_PRIVATE, os.open(sys.argv[1] + name, os.O_RDONLY))
holes, not_executable = of_file("/holes"), of_file("/noexec/file")
print(os.getpid(), flush=True)
for line in sys.stdin:
    print(eval(line), flush=True)
"""
DIRECTORY = "/tmp/local-calls"
BUFFERS = {
    "rt_sigaction-new": "call('rt_sigaction', 10, put('Q', 1, at=shared), 0, 8), os.kill(os.getpid(), 10)",
    "rt_sigaction-old": "call('rt_sigaction', 13, 0, shared, 8), get('Q', shared)",
    "rt_sigprocmask-new": "call('rt_sigprocmask', 0, put('Q', 512, at=shared), 0, 8), signal.pthread_sigmask(0, [])",
    "rt_sigprocmask-old": "call('rt_sigprocmask', 0, 0, put('Q', 1, at=shared), 8), get('Q', shared)",
    "sigaltstack-new": "call('sigaltstack', put('QiQ', private(65536), 0, 65536, at=shared))",
    "sigaltstack-old": "call('sigaltstack', 0, shared), get('QiQ', shared)",
    "sigaltstack-stack": "signal.signal(10, lambda *_: put('i', 1, at=own)), "
                         "call('sigaltstack', put('QiQ', shared, 0, 16384)), os.kill(os.getpid(), 10), get('i', own)",
    "mincore-answer": "call('mincore', put('i', 1), 4096, shared), get('B', shared)",
    "gettimeofday": "call('gettimeofday', shared), get('Q', shared) > (0,)",
    "time": "call('time', shared) == get('Q', shared)[0]",
    "clock_gettime": "call('clock_gettime', 0, shared), get('Q', shared) > (0,)",
    "getcpu": "call('getcpu', 0, put('i', -1, at=shared)), get('i', shared) >= (0,)",
    "getrandom": "call('getrandom', shared, 200)",
    "getrandom-up-to-it": "call('getrandom', before_shared, 8192)",
    "arch_prctl": "call('arch_prctl', 0x1003, shared), get('Q', shared) > (0,)",
    "get_robust_list": "call('get_robust_list', 0, own, shared), get('Q', shared)",
    "get_mempolicy": "call('get_mempolicy', shared, 0, 0, own, 2)",
    "clone-tid": "c.clone(c.pause, c_void_p(private(65536) + 65536), 0x110f00, None, c_void_p(shared)) "
                 "== get('i', shared)[0]",
}
FUTEXES = {
    "futex-private": "call('futex', shared, 128, 1)",
    "futex-limit": "call('futex', own, 128, 0, shared)",
    "futex-second": "call('futex', own, 133, 1, 1, shared, 5 << 12), get('i', shared)",
    "futex_waitv": "call('futex_waitv', futexes(put('i', 1), shared), 2)",
    "futex_waitv-list": "call('futex_waitv', futexes(own, at=shared), 1)",
    "futex_waitv-limit": "call('futex_waitv', futexes(put('i', 1)), 1, 0, shared, 1)",
    "futex_wait": "call('futex_wait', shared, 1, 1, 2)",
    "futex_wait-limit": "call('futex_wait', own, 0, 1, 2, shared, 1)",
    "futex_wake": "in_thread(lambda: call('futex', shared, 0, 0)), "
                  "becomes(lambda: call('futex_wake', shared, 1, 1, 2) in (1, 'ENOSYS'))",
    "futex_requeue": "call('futex_requeue', futexes(put('i', 1), shared), 0, 1, 1)",
}
RANGES = {
    "munmap-shared": "call('munmap', shared, 16384), is_private(private(16384, shared))",
    "munmap-part-of-shared": "call('munmap', shared, 4096), is_private(private(4096, shared))",
    "mmap-over-shared": "is_private(private(16384, shared, FIXED))",
    "mremap-over-shared": "is_private(call('mremap', private(16384), 16384, 16384, 3, shared))",
    "mprotect-shared": "call('mprotect', shared, 4096, 0), call('futex', shared, 0, 1)",
    "madvise-shared": "call('madvise', shared, 4096, 23)",
    "mincore-shared": "put('i', 1, at=shared + 4096) > 0, resident(shared, 4)",
    "mincore-locked-shared": "resident(locked_shared, 4)",
    "mincore-file": "[os.truncate(sys.argv[1] + '/holes', size) for size in (0, 16384)], resident(holes, 4)",
    "madvise-locked": "call('madvise', locked, 4096, MADV_DONTNEED), get('i', locked)",
    "munmap-locked": "call('munmap', locked, 4096), call('msync', private(4096, locked), 4096, 2)",
    "mmap-over-locked": "call('msync', private(4096, locked, FIXED), 4096, 2)",
    "msync-locked": "call('msync', locked, 4096, 2)",
    "mremap-locked": "resident(call('mremap', locked, 4096, 16384, 1), 4)",
    "mprotect-noexec": "call('mprotect', not_executable, 4096, PROT_READ | PROT_EXEC)",
    "mprotect-noexec-mapped-away": "call('mprotect', of_file('/noexec/file'), 4096, PROT_READ | PROT_EXEC)",
}
ENDS = {
    "exit-clears-tid": "put('i', 1, at=shared) > 0, "
                       "in_thread(lambda: (call('set_tid_address', shared), call('exit'))), "
                       "becomes(lambda: get('i', shared) == (0,))",
    "exit-frees-robust-mutex": "(m := robust_mutex(shared)) and in_thread(lambda: c.pthread_mutex_lock(m)), "
                               "becomes(lambda: get('I', shared)[0] & 1 << 30)",
}
CASES = {**BUFFERS, **FUTEXES, **RANGES, **ENDS}


class Caller(EvaluatingJob):
    """PROGRAM as a job of n1, which has gone to these nodes."""

    def __init__(self, lab: Lab, *nodes: str) -> None:
        super().__init__(lab, PROGRAM, DIRECTORY)
        for node in nodes:
            self.migrate(node)

    def is_away(self) -> bool:
        return "TracerPid:\t0\n" not in self.lab.read("n1", f"/proc/{self.pid}/status")


@pytest.fixture(scope="module")
def three(module_lab):
    lab = module_lab(3)
    lab.exec("n1", ["sh", "-ec", f"mkdir {DIRECTORY}; mount -t tmpfs none {DIRECTORY}; cd {DIRECTORY}; mkdir noexec; "
                    "mount -t tmpfs -o noexec none noexec; echo text >noexec/file; truncate -s 16K locked holes"])
    return lab


def is_as_at_home(lab: Lab, line: str, *nodes: str) -> None:
    with Caller(lab) as stays, Caller(lab, *nodes) as moved:
        at_home = stays(line)
        assert at_home, "the line has failed"
        assert moved(line) == at_home


@pytest.mark.parametrize("case", [
    pytest.param(case, marks=[pytest.mark.gate] if case in ("futex_waitv", "mincore-locked-shared") else [])
    for case in CASES])
def test_a_call_gives_what_it_gives_at_home(three, case):
    is_as_at_home(three, CASES[case], "n2")


@pytest.mark.parametrize("case", ["futex_waitv", "madvise-locked", "msync-locked", "mprotect-noexec"])
def test_and_so_it_does_on_the_next_node(three, case):
    is_as_at_home(three, CASES[case], "n2", "n3")


@pytest.mark.parametrize("lock", ["0", "c.mlockall(1)"], ids=["a-page", "all"])
def test_what_was_locked_is_so_again_at_home(three, lock):
    line = "[row for row in open('/proc/self/status') if 'VmLck' in row]"
    with Caller(three) as job:
        assert job(lock) == "0"
        before = job(line)
        for node in ("n2", "n3", "home"):
            three.exec("n1", ["mosmigrate", job.pid, node])
        assert job(line) == before


def test_it_unmaps_shared_memory_without_coming_home(three):
    attached = "[row.split()[6] for row in open('/proc/sysvipc/shm') if row.split()[1] == str(segment)]"
    with Caller(three, "n2") as job:
        assert job(attached) == "['1']"
        assert job(f"call('munmap', shared, 16000), {attached}") == "(0, [])"
        assert job("put('i', 5, at=private(16384, shared)) == shared") == "True"
        assert job.is_away()
        for node in "n3", "home":
            three.exec("n1", ["mosmigrate", job.pid, node])
            assert job("get('i', shared)") == "(5,)"


@pytest.mark.parametrize(("lock", "is_away"), [("0", True), ("c.mlockall(2)", False)], ids=["a-page", "the-future"])
def test_locked_memory_is_unmapped_away_unless_what_follows_it_is_locked_too(three, lock, is_away):
    """msync(2) with MS_INVALIDATE fails for locked memory."""
    unmaps = "call('munmap', locked, 4096), get('i', private(4096, locked)), put('i', 5, at=locked) == locked"
    result = "get('i', locked), call('msync', locked, 4096, 2), call('msync', around, 4096, 2)"
    with Caller(three) as stays, Caller(three) as moved:
        assert stays(lock) == moved(lock) == "0"
        moved.migrate("n2")
        assert stays(unmaps) == moved(unmaps) == "(0, (0,), True)"
        assert moved.is_away() == is_away
        for node in "n3", "home":
            moved.migrate(node)
        assert moved(result) == stays(result)


def test_the_same_calls_about_other_memory_leave_it_away(three):
    with Caller(three, "n2", "n3") as job:
        for line, value in {
            "call('madvise', around, 4096, MADV_DONTNEED), call('madvise', locked + 4096, 8192, MADV_DONTNEED)": (0, 0),
            "call('mprotect', locked, 4096, PROT_READ), call('mprotect', holes, 4096, 0)": (0, 0),
            "call('mprotect', private(), 4096, PROT_EXEC), call('munmap', private(), 4096)": (0, 0),
            "resident(put('i', 1), 1), call('msync', own, 4096, 2)": ((0, [1]), 0),
            "call('futex_waitv', futexes(own), 1), call('futex', shared, 0, 1)": ("EAGAIN", "EAGAIN"),
            "call('futex_waitv', 8, 1), call('sigaltstack', 8)": ("EFAULT", "EFAULT"),
            "private(4096, shared) != shared, call('sigaltstack', 0, own)": (True, 0),
            "c.pthread_mutex_lock(m := robust_mutex(private())), c.pthread_mutex_unlock(m)": (0, 0),
            "in_thread(int), time.sleep(0.1)": (None, None),
        }.items():
            assert job(line) == str(value)
            assert job.is_away(), line


def test_msync_of_a_shared_file_is_made_at_home(three):
    with Caller(three) as job:
        job(f"(written := call('mmap', 0, 4096, RW, MAP_SHARED, os.open('{DIRECTORY}/locked', os.O_RDWR)))")
        three.exec("n1", ["mosmigrate", job.pid, "n2"])
        assert job("call('msync', written, 4096, 4)") == "0"
        assert not job.is_away()


@pytest.mark.parametrize("end", ["call('exit_group')", "os.kill(os.getpid(), 9)"])
def test_who_ends_with_a_robust_mutex_frees_it_for_others(three, end):
    with Caller(three, "n2") as job, Caller(three) as other:
        mutex = f"c_void_p(call('shmat', {job('segment')}))"
        assert job("c.pthread_mutex_lock(robust_mutex(shared))") == "0"
        other(f"(mutex := {mutex})")
        job(end)
        job.process.wait()
        assert other("errno.errorcode[c.pthread_mutex_trylock(mutex)]") == "EOWNERDEAD"


def test_so_it_stays_at_home_while_it_holds_one(three):
    with Caller(three) as job:
        assert job("c.pthread_mutex_lock(m := robust_mutex(shared))") == "0"
        assert "it holds a robust mutex" in three.exec("n1", ["mosmigrate", job.pid, "n2"], check=False).stderr
        assert job("c.pthread_mutex_unlock(m)") == "0"
        three.exec("n1", ["mosmigrate", job.pid, "n2"])


def test_a_process_whose_stack_for_signals_is_shared_stays_at_home(three):
    with Caller(three) as job:
        assert job("call('sigaltstack', put('QiQ', shared, 0, 16384))") == "0"
        assert "rseq area in shared memory" in three.exec("n1", ["mosmigrate", job.pid, "n2"], check=False).stderr
        assert job("1 + 1") == "2"


def test_an_ignored_sigtrap_is_reported_as_ignored(three):
    with Caller(three) as job:
        assert job("c.signal(5, 1)") == "0"
        three.exec("n1", ["mosmigrate", job.pid, "n2"])
        assert job("c.signal(5, 1)") == "1"
