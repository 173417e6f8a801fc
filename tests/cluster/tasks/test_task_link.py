"""What tasks and moves send over home's link, in bytes and in round trips."""

import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from endless_task import RUNS_TO_CATCH, shown
from fed_job import FedJob, python
from files.test_sent_once import sent_by
from lab import Lab, wait_until
from task_cases import COMMITTED, WORK, TaskLab

SOURCE = "#include <map>\n#include <string>\nint f() { return std::map<std::string, int>{{\"a\", 1}}.size(); }\n"
COMPILE = "one 'exec g++ -g -c a.cpp'; cksum a.o"
# A program of 3 MB or so.
OWN = "/usr/bin/perl"


def as_task(office: TaskLab, script: str, node: str = "n2") -> tuple[str, int, float]:
    """Its output, its round trips, and the megabytes that home has sent."""
    before = sent_by(office.lab, "n1")
    for _ in range(RUNS_TO_CATCH):
        office.log.forget()
        output, errors = office.start(script, f"mosrun --tasks=all -j {node}").communicate(timeout=120)
        if outcomes := office.log.outcomes():
            break
    assert (errors, [one.state for one in outcomes]) == ("", [COMMITTED]), office.log.attempts()
    return output.strip(), int(outcomes[0].why.split()[1]), sent_by(office.lab, "n1") - before


def restart_home(office: TaskLab) -> None:
    """That leaves less than any pause does."""
    office.lab.stop_daemon("n1", "TERM")
    wait_until(lambda: not office.lab.processes("n1", ["task-agent"]), 30, "the agent has exited", 0.05)
    office.lab.start_daemon("n1")
    office.wait_for_nodes()


def with_source(office: TaskLab) -> str:
    office.clear()
    office.lab.write("n1", f"{WORK}/a.cpp", SOURCE, "666")
    return office.out("run=; " + COMPILE + "; rm a.o")


@pytest.fixture
def other_usr() -> Iterator[Path]:
    """In it OWN has its size, and another last byte."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        Path(directory).chmod(0o755)
        content = Path(OWN).read_bytes()
        copy = Path(directory) / Path(OWN).relative_to("/usr")
        copy.parent.mkdir()
        copy.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
        copy.chmod(0o755)
        yield Path(directory)


@pytest.mark.gate
def test_a_compile_takes_few_round_trips_and_bytes(lab: Callable[..., Lab]) -> None:
    office = TaskLab(lab, report_cpus="1,4")
    right = with_source(office)
    output, trips, megabytes = as_task(office, COMPILE)
    assert output == right and trips <= 100 and megabytes < 2, (trips, megabytes)
    restart_home(office)
    output, trips, megabytes = as_task(office, "echo >> a.cpp; " + COMPILE)
    assert output == right and trips <= 10 and megabytes < 0.3, (trips, megabytes)


@pytest.mark.gate
@pytest.mark.without_tsan  # contents are compressed only while the sender is faster than the link
def test_without_own_files_contents_are_compressed_and_lent(lab: Callable[..., Lab]) -> None:
    office = TaskLab(lab, 3, report_cpus="1,4,4", rate=150, conf=["use-own-files = no"])
    right = with_source(office)
    output, _, first = as_task(office, COMPILE)
    assert output == right and 5 < first < 25
    wait_until(lambda: office.lab.out("n1", ["mosbestnode", "-j", "n3"], check=False) == "n3", 30, "n3 is open", 0.2)
    output, _, second = as_task(office, COMPILE, "n3")
    assert output == right and second < first / 4 and sent_by(office.lab, "n2") > first / 2, (first, second)


def test_a_projects_files_outlast_the_channel_until_they_change(lab: Callable[..., Lab]) -> None:
    office = TaskLab(lab, report_cpus="1,4")
    office.clear()
    script = "one 'cat data small | cksum'"
    office.out("head -c 3M /dev/urandom > data; echo 1 > small")
    assert as_task(office, script)[2] > 3
    restart_home(office)
    output, _, megabytes = as_task(office, script)
    assert output == office.out(script) and megabytes < 0.3
    restart_home(office)
    office.out("touch -r data old; printf x | dd of=data conv=notrunc status=none; touch -r old data; echo 2 > small")
    output, _, megabytes = as_task(office, script)
    assert output == office.out(script) and megabytes < 1


def test_a_large_file_streams_and_results_are_compressed(lab: Callable[..., Lab]) -> None:
    office = TaskLab(lab, report_cpus="1,4", rtt=5)
    office.clear()
    as_task(office, "one 'seq 9 | cksum'")
    office.out("head -c 30M /dev/urandom > data")
    before = sent_by(office.lab, "n2")
    output, trips, _ = as_task(office, "one 'cksum < data; seq 2000000 > numbers'; cksum numbers")
    assert trips < 20 and sent_by(office.lab, "n2") - before < 5
    assert output == office.out("cksum < data; seq 2000000 > numbers; cksum numbers")


def test_a_nodes_file_that_differs_is_not_used(lab: Callable[..., Lab], other_usr: Path) -> None:
    office = TaskLab(lab, report_cpus="1,4", usr=other_usr)
    office.clear()
    right = office.out(f"cksum < {OWN}")
    assert office.lab.out("n2", ["sh", "-c", f"cksum < {OWN}"]) != right
    assert as_task(office, f"one 'cksum < {OWN}'")[0] == right
    reads = python(f"""
import mmap, zlib
data = mmap.mmap(os.open("{OWN}", os.O_RDONLY), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)
for _ in sys.stdin:
    print(zlib.crc32(data), zlib.crc32(open("{OWN}", "rb").read()))
""")
    job = FedJob(office.lab, reads, node="home")
    at_home = job.ask()
    job.migrate("n2")
    assert job.ask() == at_home


@pytest.mark.parametrize("change, least, most", [
    pytest.param(":", 0, 2, marks=pytest.mark.gate), (f"chmod o-r {OWN}", 3, 9),
    (f"mv {OWN} {OWN}.real; ln -s perl.real {OWN}", 3, 9)], ids=["equal", "not public", "link"])
def test_a_move_takes_files_that_anybody_may_read_from_the_node(
        lab: Callable[..., Lab], change: str, least: int, most: int) -> None:
    two = lab(2)
    job = FedJob(two, ["perl", "-e", '$| = 1; print "$$\\n"; print "ok\\n" while <STDIN>'], node="home")
    two.exec("n2", ["sh", "-c", change])
    job.migrate("n2")
    (move,) = shown(two, "mosstat", "--moves", 9)
    assert job.ask() == "ok" and least < move["bytes"] / 1e6 < most
