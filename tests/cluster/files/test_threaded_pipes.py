"""Writes of a process with threads to a pipe are collected only as far as they are sure to fit."""

from collections.abc import Callable

import pytest

from files.test_collected_writes import WritingJob, lines
from lab import Lab

THREADED = "threading.Thread(target=threading.Event().wait, daemon=True).start()"
# The deputy cannot enlarge it.
LARGEST_PIPE = ("r, w = os.pipe(); size = int(open('/proc/sys/fs/pipe-max-size').read());"
                "fcntl.fcntl(w, fcntl.F_SETPIPE_SZ, size)")


@pytest.fixture(scope="module")
def nodes(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(3)


def test_they_arrive_once_despite_moves_and_a_lost_node(lab: Callable[..., Lab]) -> None:
    three = lab(3)
    job = WritingJob(three, at_home=f"{THREADED}; r, w = os.pipe(); got = b''; 0")

    def begin(part: int) -> None:
        job.begin(f"got += b''.join(put([w], n, n + 500) or take(r, 4000) for n in range({part * 5000}, "
                  f"{part * 5000 + 5000}, 500)); 0")

    for part, place in enumerate(["n3", "home", "n2"]):
        begin(part)
        job.move(place)
        assert job.answer() == "0"
    begin(3)
    assert job.answer() == "0"
    job.await_collected(4900)
    begin(4)
    three.kill("n2")
    assert job.answer() == "0"
    assert job("got") == str(lines(25000).encode())


@pytest.mark.parametrize("fill", ["os.write(w, bytes(rest))", "os.write(os.dup(w), bytes(rest))",
                                  "os.sendfile(w, os.open(sys.executable, 0), 0, rest)",
                                  "[os.write(w, bytes(4096)) for _ in range(rest // 4096)]",
                                  "d = os.dup(w); [os.write(d, bytes(4096)) for _ in range(rest // 4096)]"],
                         ids=["write", "duplicate", "sendfile", "pages", "duplicate-pages"])
def test_a_thread_can_read_the_pipe_that_another_has_filled(nodes: Lab, fill: str) -> None:
    job = WritingJob(nodes, at_home=f"{THREADED}; {LARGEST_PIPE}")
    job("put([w], 0, 512)")
    job.await_collected(500)
    job.begin(f"rest = size - 4096; {fill}; writer = threading.Thread(target=put, args=([w], 0, 100));"
              "writer.start(); writer.join(0.2); take(r, size + 800)[-8:]")
    assert job.answer() == r"b'0000099\n'"
    assert job.end() == (0, "")


def test_none_are_collected_once_another_process_can_fill_the_pipe(nodes: Lab) -> None:
    job = WritingJob(nodes, at_home=f"{THREADED}; import subprocess; r, w = os.pipe(); 0")
    job("put([w], 0, 104); child = subprocess.Popen('cat', stdin=subprocess.PIPE, stdout=w); put([w], 0, 100)")
    job.move("home")
    assert (job.counts()["served"], job.counts()["answered_away"]) == (104, 100)
    assert job.end() == (0, "")
