"""What home pays for the large files of a program, and what its process does meanwhile."""

import contextlib
import fcntl
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from fed_job import USER, FedJob, python, shell
from lab import Lab, wait_until
from local_requests import LOADD, ask

MEGABYTE = 1 << 20
# Maps as a library the file that each line names.
LOADS = """import ctypes, mmap
mapped = []
{}
for line in sys.stdin:
    mapped.append(mmap.mmap(os.open(line.strip(), os.O_RDONLY), 0, mmap.MAP_PRIVATE, mmap.PROT_READ | mmap.PROT_EXEC))
    print(len(mapped))
"""
OBSTACLES = {
    "it uses io_uring": "ring = mmap.mmap(ctypes.CDLL(None).syscall(425, 8, ctypes.create_string_buffer(120)), 64)",
    "its threads do not share their files": """from concurrent.futures import ThreadPoolExecutor
pool = ThreadPoolExecutor(); pool.submit(ctypes.CDLL(None).unshare, 0x400).result()"""}


def loader(lab: Lab, path: str, before: str = "") -> FedJob:
    job = FedJob(lab, python(LOADS.format(before)), node="home")
    assert job.ask(path) == "1"
    return job


def library(lab: Lab, megabytes: int) -> str:
    lab.exec("n1", ["truncate", "-s", f"{megabytes}M", f"/var/tmp/{megabytes}"], user=USER)
    return f"/var/tmp/{megabytes}"


def cached_sizes(lab: Lab) -> set[int]:
    return set(map(int, lab.out("n2", ["find", "/var/cache/drover", "-type", "f", "-printf", "%s "]).split()))


def read_by_deputies(lab: Lab) -> int:
    return sum(int(Path(f"/proc/{one[0]}/io").read_text().split()[1]) for one in lab.processes("n1", ["deputy"]))


def peak_of(job: FedJob) -> int:
    """What is hashed through its mappings does not count as read, but becomes resident."""
    return int(re.findall(r"VmHWM:\s*(\d+)", job.lab.read("n1", f"/proc/{job.pid}/status"))[0]) << 10


def digest_tables(lab: Lab) -> list[Path]:
    tables = []
    for fd in Path(f"/proc/{lab.processes('n1', ['migrated'])[0][0]}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            tables += [fd] if "/digests-" in os.readlink(fd) else []
    return tables


@contextlib.contextmanager
def another_deputy_hashing(lab: Lab, start: int = 0) -> Iterator[None]:
    """Holds the locks that it would. Those behind the table's end are the turns to pre-copy."""
    first = FedJob(lab, shell("cat"), node="home")  # the table is made for the first deputy
    lab.exec("n1", ["mosmigrate", first.pid, "n2"], check=False)
    first.finish()
    with digest_tables(lab)[0].open("r+b") as table:
        fcntl.lockf(table, fcntl.LOCK_EX, 0, start)
        yield


def await_hashing(lab: Lab, path: str) -> None:
    """A deputy watches a file from before it is read."""
    listing = ["sh", "-c", "for pid in $(pgrep -x deputy); do ls -l /proc/$pid/fd; done; true"]
    wait_until(lambda: path in lab.out("n1", listing))


@pytest.mark.gate
@pytest.mark.parametrize("words", OBSTACLES)
def test_an_obstacle_is_found_before_any_file_is_sent(nodes: Lab, words: str) -> None:
    job = loader(nodes, library(nodes, 3), OBSTACLES[words])
    refusal = nodes.exec("n1", ["mosmigrate", job.pid, "n2"], check=False).stderr
    assert words in refusal and "try again" not in refusal
    assert 3 * MEGABYTE not in cached_sizes(nodes)


@pytest.mark.slow
def test_the_node_waits_for_as_long_as_home_hashes(lab: type[Lab]) -> None:
    two = lab(2)
    job = loader(two, path := library(two, 100))
    with another_deputy_hashing(two):
        move = two.popen("n1", ["mosmigrate", job.pid, "n2"])
        await_hashing(two, path)
        time.sleep(22)
        assert move.poll() is None and peak_of(job) < 100 * MEGABYTE
    assert move.wait() == 0 and job.finish() == (0, "", "")


def test_a_large_program_runs_on_from_its_exec_until_the_node_has_its_files(lab: type[Lab]) -> None:
    two = lab(2)
    job = two.popen("n1", ["mosrun", *python(LOADS.format(""))], user=USER, stdin=subprocess.PIPE)
    pid = int(job.stdout.readline())
    print(first := library(two, 64), file=job.stdin, flush=True)
    assert job.stdout.readline() == "1\n"
    with ThreadPoolExecutor() as pool:
        with another_deputy_hashing(two):
            move = pool.submit(ask, two, "n1", f"migrate_job {{ pid: {pid} target: 'n2' at_exec: true }}", LOADD)
            await_hashing(two, first)
            assert re.search(r"TracerPid:\s0", two.read("n1", f"/proc/{pid}/status"))
        assert "migrated" in move.result()
    assert job.communicate("") == ("", "") and job.returncode == 0


def test_the_first_automatic_move_of_a_large_program_waits_until_it_has_started(lab: type[Lab]) -> None:
    two = lab(2)
    starts = LOADS.format("").replace("    print(len(mapped))", """    print(len(mapped))
    while time.process_time() < 0.8: pass
    print(ctypes.CDLL(None).mlock(ctypes.create_string_buffer(1), 1))
    while time.process_time() < 1.1: pass""")
    job = two.popen("n1", ["mosrun", *python(starts)], user=USER, stdin=subprocess.PIPE)
    pid = int(job.stdout.readline())
    print(library(two, 50), file=job.stdin, flush=True)
    assert job.stdout.readline() == "1\n"
    assert "migrated" in ask(two, "n1", f"migrate_job {{ pid: {pid} target: 'n2' at_once: true }}", LOADD)
    assert job.communicate("") == ("0\n", "")
    assert "mlock" not in two.out("n1", ["mosstat", "--moves", 10])


def test_an_automatic_move_waits_for_its_turn_to_pre_copy_and_one_by_hand_does_not(lab: type[Lab]) -> None:
    two = lab(2, conf=["pre-copy-from-kb = 1"])
    job = two.popen("n1", ["mosrun", *python("input()")], user=USER, stdin=subprocess.PIPE)
    pid = int(job.stdout.readline())
    with ThreadPoolExecutor() as pool:
        with another_deputy_hashing(two, start=1 << 30):
            move = pool.submit(ask, two, "n1", f"migrate_job {{ pid: {pid} target: 'n2' }}", LOADD)
            await_hashing(two, "python3")
            assert FedJob(two, python("input()")).finish("\n") == (0, "", "")
            assert not move.done()
        assert move.result()["migrated"]
    assert job.communicate("\n") == ("", "")


def test_what_is_mapped_during_the_hashing_is_sent_before_the_pause(lab: type[Lab]) -> None:
    two = lab(2, conf=["fault = deputy.outbound.contents-sent:fail"])
    job = loader(two, first := library(two, 32))
    second = library(two, 5)
    with another_deputy_hashing(two):
        move = two.popen("n1", ["mosmigrate", job.pid, "n2"])
        await_hashing(two, first)
        job.ask(second)
        time.sleep(0.1)
    assert "contents-sent" in move.communicate()[1]
    wait_until(lambda: 5 * MEGABYTE in cached_sizes(two))


def test_digests_outlast_a_restart_of_migrated(lab: type[Lab]) -> None:
    two = lab(2)
    compiler = two.out("n1", ["gcc", "-print-prog-name=cc1"])

    def read_for_a_move() -> int:
        job = FedJob(two, shell(f"{compiler} -quiet -o /dev/null"), "--protect=off", node="home")
        job.migrate("n2")
        read = read_by_deputies(two)
        job.finish()
        return read

    assert read_for_a_move() > os.path.getsize(compiler)
    two.stop_daemon("n1", "TERM")
    two.start_daemon("n1")
    assert read_for_a_move() < os.path.getsize(compiler) / 2


def test_a_node_takes_its_own_files_while_home_hashes_others(lab: type[Lab]) -> None:
    two = lab(2)
    for node in two.nodes:
        two.exec(node, ["truncate", "-s", "500K", "/usr/lib/table"])
    # They are hashed by their addresses, so the last one first. For the large one home waits for minutes.
    job = loader(two, library(two, 900))
    job.ask("/usr/lib/table")
    job.ask(library(two, 1))
    with another_deputy_hashing(two):
        two.popen("n1", ["mosmigrate", job.pid, "n2"])
        wait_until(lambda: 500 << 10 in cached_sizes(two), 40, every=0.2)


@pytest.mark.slow
def test_on_an_overlay_a_file_is_hashed_once_if_only_roots_group_may_write_it(lab: type[Lab]) -> None:
    size = 32 * MEGABYTE
    with tempfile.TemporaryDirectory(dir="/opt") as directory:
        os.chmod(directory, 0o755)
        for group in 0, USER:
            Path(f"{directory}/{group}").write_bytes(os.urandom(size))
            os.chown(f"{directory}/{group}", 0, group)
            os.chmod(f"{directory}/{group}", 0o775)
        time.sleep(61)
        two = lab(2, mask=[directory])
        for group in 0, USER:
            first, second = (loader(two, f"{directory}/{group}") for _ in range(2))
            first.migrate("n2")
            first.await_listed(protected=True)
            before = read_by_deputies(two)
            second.migrate("n2")
            assert (max(peak_of(second), read_by_deputies(two) - before) < size) == (group == 0)
