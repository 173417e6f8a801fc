"""A mapping is never older than what its process has learned: when the file changes, the process comes home."""

import tempfile
import time

import pytest

from lab import Lab, wait_until
from mapping_job import MappingJob
from files.test_file_model import is_ext4

ON_DISK = pytest.mark.skipif(not is_ext4("/var/tmp"), reason="/var/tmp is not on ext4")
# A store into a page of tmpfs that has been read leaves no trace in the times of the file.
CHANGES = {
    "write": "fd = os.open(path, os.O_WRONLY); os.write(fd, b'new')",
    "store": "fd = os.open(path, os.O_RDWR); w = mapped(fd, MAP_SHARED, PROT_READ | PROT_WRITE); os.close(fd);"
             "text(w); memmove(w, b'new', 3)",
    "old-times": "s = os.stat(path); fd = os.open(path, os.O_WRONLY); os.write(fd, b'new');"
                 "os.utime(path, ns=(s.st_atime_ns, s.st_mtime_ns))",
}


@pytest.fixture(scope="module")
def three():
    with tempfile.TemporaryDirectory(prefix="drover-files-", dir="/var/tmp") as disk, Lab(3) as lab:
        lab.exec("n1", ["mkdir", "/tmp/ext4"])
        lab.attach("n1", disk, "/tmp/ext4")
        yield lab


@pytest.fixture
def make(three, request):
    """Makes a file that says "old"."""
    request.node.labs = [three]

    def made(directory="/dev/shm", suffix=""):
        path = f"{directory}/{''.join(filter(str.isalnum, request.node.name))}{suffix}"
        three.write("n1", path, "old")
        time.sleep(0.03)  # within a tick of its last change, a file on a disk is watched like any other
        return path
    return made


def away_with(lab, path, flags="MAP_SHARED", mapped_on="home"):
    job = MappingJob(lab, place=mapped_on)
    assert job(f"path = '{path}'; a = of(path, {flags}); text(a)") == "old"
    job.move("n2")
    assert job.where() == "n2"
    return job


def at_home(lab, path):
    job = MappingJob(lab, place=None)
    job(f"path = '{path}'; 0")
    return job


@pytest.mark.parametrize("directory, change, flags, mapped_on", [
    pytest.param("/dev/shm", "store", "MAP_SHARED", "home", marks=pytest.mark.gate),
    ("/dev/shm", "store", "MAP_PRIVATE", "n2"),
    ("/dev/shm", "write", "MAP_PRIVATE", "n3"),
    ("/var/tmp", "store", "MAP_SHARED", "n2"),  # an overlay
    pytest.param("/tmp/ext4", "store", "MAP_PRIVATE", "n2", marks=[ON_DISK, pytest.mark.gate]),
    pytest.param("/tmp/ext4", "write", "MAP_SHARED", "n3", marks=ON_DISK),
    pytest.param("/tmp/ext4", "old-times", "MAP_SHARED", "home", marks=ON_DISK),
])
def test_who_is_told_of_a_change_sees_it(three, make, directory, change, flags, mapped_on):
    path = make(directory)
    reader = away_with(three, path, flags, mapped_on)
    at_home(three, path)(CHANGES[change])
    assert reader("text(a)") == "new"


def test_who_is_told_sees_that_code_was_rewritten(three, make):
    path = make("/var/tmp")
    reader, writer = MappingJob(three, place="home"), at_home(three, path)
    reader(f"a = mapped(os.open('{path}', os.O_RDONLY), MAP_PRIVATE, PROT_READ | PROT_EXEC); 0")
    reader.move("n2")
    assert reader("text(a)") == "old"
    writer(CHANGES["write"])
    assert reader("text(a)") == "new"


# The other process makes the change and tells of it at once: no periodic look comes between.
@pytest.mark.parametrize("prepare, wait, tell", [
    pytest.param("r = os.open(path + '.fifo', os.O_RDWR)", "os.read(r, 1)",
                 "os.write(os.open(path + '.fifo', os.O_WRONLY), b'x')", id="pipe", marks=pytest.mark.gate),
    pytest.param("seen = []; signal.signal(10, lambda *_: seen.append(1))", "all(not seen for _ in iter(int, 1))",
                 "os.kill(pid, 10)", id="signal"),
    pytest.param("signal.signal(10, lambda *_: 0)", "signal.pause()", "os.kill(pid, 10)", id="signal-in-a-call"),
    pytest.param("0", "all(not os.path.exists(path + '.done') for _ in iter(int, 1))",
                 "open(path + '.done', 'w')", id="lookup"),
    pytest.param("f = mapped(os.open(path + '.flag', os.O_RDWR), MAP_SHARED, PROT_READ | PROT_WRITE)",
                 "all(c_char.from_address(f).value == b'o' for _ in iter(int, 1))",
                 "os.write(os.open(path + '.flag', os.O_WRONLY), b'x')", id="shared-memory"),
])
def test_by_whatever_means(three, make, prepare, wait, tell):
    path = make()
    three.exec("n1", ["sh", "-ec", f"mkfifo {path}.fifo; echo old >{path}.flag"])
    reader, writer = at_home(three, path), at_home(three, path)
    reader(f"import signal; {prepare}; a = of(path, MAP_SHARED); 0")
    reader.move("n2")
    assert reader(f"print('waits', flush=True); {wait}; text(a)") == "waits"
    time.sleep(0.2)
    writer(f"pid = {reader.pid}; {CHANGES['store']}; {tell}")
    assert reader.answer() == "new"


def test_who_only_looks_at_the_mapping_sees_it_too_and_the_history_says_why(three, make):
    path = make()
    reader = away_with(three, path)
    reader.begin("all(text(a) == 'old' for _ in iter(int, 1))")
    at_home(three, path)(CHANGES["store"])
    assert reader.answer() == "False"
    wait_until(lambda: "a change to a file that it has mapped" in three.out("n1", ["mosstat", "--moves", "--json"]))


def test_sqlite_reads_every_commit_through_its_mapping(three, make):
    path = make() + ".db"
    reader, writer = at_home(three, path), at_home(three, path)
    connect = "import sqlite3; db = sqlite3.connect(path, isolation_level=None)"
    writer(f"{connect}; db.execute('create table t as select 0 as n'); db.close()")
    reader(f"{connect}; db.execute('pragma mmap_size=99999').fetchall(); db.execute('select n from t').fetchall()")
    reader.move("n2")
    assert reader.mappings_of(path)
    for n in 1, 2:
        writer(f"{connect}; db.execute('update t set n = n + 1'); db.close()")
        assert reader("db.execute('select n from t').fetchall()") == f"[({n},)]"


@pytest.mark.gate
def test_a_process_sees_its_own_writes(three, make):
    job = away_with(three, make())
    add_one = "os.write(os.open(path, os.O_WRONLY), bytes([string_at(a, 1)[0] + 1]))"
    assert job(f"[{add_one} for _ in range(10)]; open(path).read()") == "yld"


def test_and_those_of_a_child_that_gets_its_descriptor(three, make):
    job = at_home(three, make())
    job("import subprocess; fd = os.open(path, os.O_RDWR); a = of(path); 0")
    job.move("n2")
    child = "import mmap; m = mmap.mmap(0, 0); m[0]; m[:3] = b'new'"
    assert job(f"subprocess.run([sys.executable, '-c', {child!r}], stdin=fd); text(a)") == "new"


@pytest.mark.parametrize("flags", ["MAP_PRIVATE", "MAP_SHARED"])
def test_a_process_stays_while_its_file_is_open_for_writing(three, make, flags):
    path = make()
    writer, reader = at_home(three, path), at_home(three, path)
    writer("fd = os.open(path, os.O_WRONLY); 0")
    reader(f"of(path, {flags})")
    refused = three.exec("n1", ["mosmigrate", reader.pid, "n2"], check=False)
    assert refused.returncode == 1 and f"it has mapped {path}, which may be open for writing" in refused.stderr
    writer("os.close(fd)")
    reader.move("n2")


def test_a_file_that_is_read_replaced_or_removed_brings_nobody_home(three, make):
    path = make()
    job = away_with(three, path)
    three.exec("n1", ["sh", "-ec", f"cat {path}; echo new >{path}.new; mv {path}.new {path}"])
    assert job("text(a, of(path))") == "old new"
    three.exec("n1", ["rm", path])
    assert (job("text(a)"), job.where()) == ("old", "n2")


@ON_DISK
def test_new_files_on_a_disk_are_mapped_by_the_thousand(three):
    three.exec("n1", ["sh", "-ec", "mkdir /tmp/ext4/objects; cd /tmp/ext4/objects; seq 5000 | xargs touch; sleep 0.1"])
    job = MappingJob(three)
    assert job("sum(unmap(of(f'/tmp/ext4/objects/{n + 1}')) for n in range(5000))") == "0"
    assert job.where() == "n2"


def test_a_process_that_cannot_come_home_does_not_go_on_with_the_old_file(fault_lab):
    fault_lab.prepare({"n1": "deputy.home.pages-taken:fail"})
    lab = fault_lab.lab
    lab.write("n1", "/dev/shm/file", "old")
    job = away_with(lab, "/dev/shm/file")
    assert job("print('waits', flush=True); os.read(0, 1), text(a)") == "waits"
    at_home(lab, "/dev/shm/file")(f"{CHANGES['write']}; os.write(os.open('/proc/{job.pid}/fd/0', os.O_WRONLY), b'x')")
    wait_until(lambda: lab.daemon_logs().count(f"job {job.pid} (python3): could not move") > 1,
               what="a second homecoming has failed")
    # Its node can be drained all the same, between two attempts to bring it home.
    wait_until(lambda: lab.exec("n1", ["mosmigrate", job.pid, "n3"], check=False).returncode == 0, what="it hops")
    failed = lab.daemon_logs().count("could not move")
    wait_until(lambda: lab.daemon_logs().count("could not move") > failed + 1, what="two more have failed")
    lab.exec("n1", ["kill", job.pid])
    assert job.answer() == ""


@ON_DISK
@pytest.mark.slow
def test_files_that_have_settled(three, make):
    stored, collected = make("/tmp/ext4", "stored"), make("/tmp/ext4", "collected")
    writer = at_home(three, stored)
    writer("w = mapped(os.open(path, os.O_RDWR), MAP_SHARED, PROT_READ | PROT_WRITE); memmove(w, b'old', 3)")
    own = MappingJob(three)
    own(f"fd = os.open('{collected}', os.O_WRONLY); [os.pwrite(fd, b'old', 0) for _ in range(20)]")
    time.sleep(61)
    reader = away_with(three, stored)
    writer("memmove(w, b'new', 3)")
    assert reader("text(a)") == "new"
    assert own(f"a = of('{collected}'); os.pwrite(fd, b'new', 0); text(a)") == "new"


@pytest.mark.parametrize("directory", ["/dev/shm", pytest.param("/tmp/ext4", marks=ON_DISK)])
def test_a_writer_that_comes_after_many_readers_is_seen_by_all(three, make, directory):
    path = make(directory)
    looking, told = (away_with(three, path) for _ in range(2))
    other = at_home(three, path)
    for _ in range(6):
        other("open(path).close()")
        assert [looking("text(a)"), told("text(a)")] == ["old", "old"]
    assert [looking.where(), told.where()] == ["n2", "n2"]
    other(CHANGES["store"])
    assert told("text(a)") == "new"
    wait_until(lambda: looking.where() == "home", what="who gets no news comes home")
