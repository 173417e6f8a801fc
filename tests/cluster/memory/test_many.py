"""Whatever a process may have many of costs a move linear time, or keeps it at home untouched.

The lease is the shortest, so a deputy or supervisor that is busy for 9 s without a word is killed."""

import resource
from collections.abc import Iterator

import pytest

from fault_cases import FaultLab
from fed_job import USER, FedJob, python
from numbered_job import PROGRAMS

# The kernel's default for vm.max_map_count is 65530.
HOARDS = {
    "areas": "buffers=21000 pieces=21000",
    "offsets": "offsets=12000",
    "files": "files=8000",
    "shared": "shared=60000",
    "forked": "buffers=15000 pieces=15000 children=1",
    "threads": "buffers=25000 sleepers=500",
    "descriptors": "descriptors=15000 shared=1000",
    "timers": "timers=3000 sleepers=300",
    "signals": "signals=4000 timers=2000",
}


@pytest.fixture(scope="module")
def _cluster() -> Iterator[FaultLab]:
    # A supervisor has a descriptor for each mapped part of a file. Its unit raises the limit; a lab inherits ours.
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    made = FaultLab(protected=True)
    yield made
    made.lab.down()
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


@pytest.fixture
def faults(_cluster: FaultLab, request: pytest.FixtureRequest) -> FaultLab:
    request.node.labs = [_cluster.lab]
    _cluster.prepare({})
    return _cluster


def start(faults: FaultLab, hoard: str, *options: str, node: str = "n2") -> FedJob:
    return FedJob(faults.lab, [f"{PROGRAMS}/many", *hoard.split()], *options, node=node)


def check_tour(faults: FaultLab, job: FedJob, places: tuple[str, ...]) -> None:
    for place in places:
        assert job.ask() == "ok"
        job.migrate(place)
    assert job.finish("\n") == (0, "ok\n", "")
    assert "not respond" not in faults.lab.daemon_logs()


@pytest.mark.gate
@pytest.mark.without_tsan  # a move can take over a minute
def test_a_process_with_tens_of_thousands_of_areas_leaves_and_comes_home(faults: FaultLab) -> None:
    check_tour(faults, start(faults, "buffers=12000 pieces=12000"), ("home",))


@pytest.mark.parametrize("name", HOARDS)
def test_it_leaves_hops_and_comes_home(faults: FaultLab, name: str) -> None:
    check_tour(faults, start(faults, HOARDS[name]), ("n3", "home"))


# Each of 100 threads has a timer on its own CPU clock. For each line, the program makes so many calls at home.
TIMED_THREADS = python("""
import ctypes, struct, threading
c, ready, (r, w) = ctypes.CDLL(None), threading.Barrier(101), os.pipe()
def wait_with_timer():
    timer = ctypes.c_void_p()
    assert c.timer_create(time.CLOCK_THREAD_CPUTIME_ID, None, ctypes.byref(timer)) == 0
    assert c.timer_settime(timer, 0, struct.pack("4q", 0, 0, 999, 0), None) == 0
    ready.wait()
    threading.Event().wait()
for _ in range(100):
    threading.Thread(target=wait_with_timer, daemon=True).start()
ready.wait()
for line in sys.stdin:
    os.write(w, bytes(int(line)))
    print(sum(len(os.read(r, 1)) for _ in range(int(line))))
""")


def test_a_call_does_not_read_the_clock_of_each_thread_with_a_timer(faults: FaultLab) -> None:
    def reads() -> list[int]:
        return [int(faults.lab.out(node, ["sh", "-c", f"sed -n 's/^syscr: //p' /proc/$(pgrep -ox {name})/io"]))
                for node, name in (("n1", "deputy"), ("n2", "guest"))]

    calls, threads, job = 500, 100, FedJob(faults.lab, TIMED_THREADS, node="home")
    assert job.ask("1") == "1"
    job.migrate("n2")
    assert job.ask("1") == "1"
    before = reads()
    assert job.ask(str(calls)) == str(calls)
    # To read one clock takes at least two reads.
    assert all(calls <= now - old < calls * threads / 2 for now, old in zip(reads(), before)), (before, reads())
    assert job.finish() == (0, "", "")


def test_the_threads_of_a_new_program_are_not_examined_in_pairs(faults: FaultLab) -> None:
    job = start(faults, "sleepers=500")
    reads = faults.lab.out("n1", ["sh", "-c", "sed -n 's/^syscr: //p' /proc/$(pgrep -nx deputy)/io"])
    assert int(reads) < 500 * 500
    check_tour(faults, job, ("home",))


@pytest.mark.parametrize("hoard, options", [
    pytest.param(HOARDS["areas"], ["--keep-memory"], id="kept"),
    pytest.param(f"{HOARDS['areas']} limit=1", [], id="limited"),
])
def test_so_it_does_by_the_other_ways(faults: FaultLab, hoard: str, options: list[str]) -> None:
    check_tour(faults, start(faults, hoard, *options), ("home",))


@pytest.mark.unsanitized  # A sanitized recovery of so many mappings can outlast await_listed().
@pytest.mark.parametrize("name", ["files", "offsets", "areas"])
def test_it_is_recovered_from_a_snapshot(faults: FaultLab, name: str) -> None:
    job = start(faults, f"{HOARDS[name]} sleepers=1")
    assert job.ask() == "ok"
    job.await_snapshot()
    faults.kill("n2", "guest")
    job.await_listed(state="home", recoveries=1)
    assert job.finish("\n") == (0, "ok\n", f"drover: {job.pid}: n2 is lost; the process was recovered on n1\n")


@pytest.mark.parametrize("hoard, reason", [
    pytest.param("buffers=32700", "it has too many memory mappings", id="areas"),
    pytest.param("sleepers=512", "it has too many threads", id="threads"),
    pytest.param("signals=9000 timers=1", "it has too many pending signals", id="signals"),
])
def test_with_too_many_it_stays_and_is_never_stopped(faults: FaultLab, hoard: str, reason: str) -> None:
    job = start(faults, hoard, node="home")
    switches = ["grep", "^voluntary_ctxt_switches", f"/proc/{job.pid}/status"]
    before = faults.lab.out("n1", switches)
    assert reason in faults.lab.exec("n1", ["mosmigrate", job.pid, "n2"], user=USER, check=False).stderr
    assert faults.lab.out("n1", switches) == before
    assert job.finish("\n") == (0, "ok\n", "")
