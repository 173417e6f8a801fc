"""The spool gives way to those who need its disk, is shared fairly, and has what a replay needs."""

from collections.abc import Callable

import pytest

from fed_job import USER, FedJob, python
from lab import Lab, wait_until

DISK = "/home/disk"
NEARLY_FULL = "the disk of the spool is nearly full"
FULL = "the spool is full (spool-size-mb)"


def evaluating(first: str) -> list[str]:
    return python(f"import mmap\n{first}\nfor line in sys.stdin: print(eval(line))")


def holding(megabytes: int) -> list[str]:
    return evaluating(f"data = os.urandom({megabytes} << 20)")


@pytest.fixture
def small_disk(lab: Callable[..., Lab]) -> Lab:
    """The spool shares 50 MiB with the user's files."""
    two = lab(2, conf=[f"spool-dir = {DISK}/spool"])
    two.exec("n1", ["sh", "-ec", f"owner=$(stat -c %u {DISK}/spool); mount -t tmpfs -o size=50m,mode=777 disk {DISK};"
                    f"install -d -m 700 -o $owner {DISK}/spool"])
    return two


def with_large_image(small_disk: Lab) -> FedJob:
    """It counts as protected only at first: the move interrupts its read, and a second image has no room."""
    job = FedJob(small_disk, holding(30))
    assert int(small_disk.out("n1", ["du", "-sm", f"{DISK}/spool/images"]).split()[0]) >= 30
    return job


@pytest.mark.parametrize("owner, saving", [
    ("own", "[os.write(fd, bytes(15 << 20)) for _ in range(2)]"),
    ("own", "os.posix_fallocate(fd, 0, 30 << 20)"),
    ("another", "[os.write(fd, bytes(1 << 20)) for _ in range(30)]"),
], ids=["write", "fallocate", "another"])
def test_an_image_gives_way_to_a_process_that_is_away(small_disk: Lab, owner: str, saving: str) -> None:
    large = with_large_image(small_disk)
    writer = large if owner == "own" else FedJob(small_disk, holding(0))
    small_disk.stop_daemon("n1")
    writer.ask(f"(fd := os.open('{DISK}/result', os.O_WRONLY | os.O_CREAT))")
    assert writer.ask(f"({saving}, os.fstat(fd).st_size)[1]") == str(30 << 20)
    small_disk.start_daemon("n1")
    large.await_listed(where="n2", protected=False, unprotected_why=NEARLY_FULL)


def test_it_gives_way_to_a_process_that_comes_home_to_write(small_disk: Lab) -> None:
    job = with_large_image(small_disk)
    small_disk.stop_daemon("n1")
    assert job.ask(f"open('{DISK}/result', 'wb').write(data)") == str(30 << 20)


def test_it_gives_way_to_any_writer_and_comes_back(small_disk: Lab) -> None:
    job = with_large_image(small_disk)
    small_disk.exec("n1", ["sh", "-c", f"fallocate -l $(($(stat -f -c '%a * %S' {DISK}) - 1000000)) {DISK}/other"])
    job.await_listed(protected=False, unprotected_why=NEARLY_FULL)
    small_disk.exec("n1", ["rm", f"{DISK}/other"])
    job.await_listed(protected=True)


def test_the_files_of_a_deputy_that_was_killed_are_removed(small_disk: Lab) -> None:
    job = FedJob(small_disk, holding(2))
    files = ["ls", f"{DISK}/spool/images"]
    assert small_disk.out("n1", files)
    deputy = small_disk.read("n1", f"/proc/{job.pid}/status").split("TracerPid:")[1].split()[0]
    small_disk.exec("n1", ["kill", "-KILL", deputy])
    wait_until(lambda: not small_disk.out("n1", files), what="the spool is empty")


def test_a_user_who_has_filled_it_makes_room_for_another(lab: Callable[..., Lab]) -> None:
    three = lab(3, conf=["spool-size-mb = 40"])
    large = three.popen("n1", ["mosrun", "-l", *python("data = os.urandom(24 << 20); print(); time.sleep(600)")],
                        user=USER + 1)
    pid = int(large.stdout.readline())
    large.stdout.readline()
    three.exec("n1", ["mosmigrate", pid, "n3"])
    assert FULL not in three.out("n1", ["mosps", "--why", pid])
    job = FedJob(three, holding(8))
    assert job.listed()["protected"]
    wait_until(lambda: FULL in three.out("n1", ["mosps", "--why", pid]), what="the large one is unprotected")
    three.kill("n2")
    assert job.finish("len(data)\n")[:2] == (0, f"{8 << 20}\n")


@pytest.mark.parametrize("where, megabytes", [("home", 1), ("away", 20)])
def test_a_mapped_file_may_change_after_the_loss(lab: Callable[..., Lab], where: str, megabytes: int) -> None:
    two = lab(2)
    two.exec("n1", ["sh", "-c", f"(printf old; head -c {megabytes}M /dev/urandom) >/home/table"])
    mapping = "len(table := mmap.mmap(os.open('/home/table', os.O_RDONLY), 0, access=mmap.ACCESS_READ))"
    job = FedJob(two, evaluating(mapping if where == "home" else ""))
    if where == "away":
        job.ask(mapping)
    assert job.ask("(seen := table[:3].decode())") == "old"
    job.await_snapshot()
    assert job.listed()["where"] == "n2"
    two.stop_daemon("n1")  # so that the replay comes after the change
    two.kill("n2")
    two.exec("n1", ["sh", "-c", "printf new 1<>/home/table"])
    two.start_daemon("n1")
    assert job.finish("seen + table[:3].decode()\n")[:2] == (0, "oldnew\n")


@pytest.mark.parametrize("path, protection", [("/opt/table", "mmap.PROT_READ"), ("/usr/lib/table", "mmap.PROT_READ"),
                                              ("/home/code", "mmap.PROT_READ | mmap.PROT_EXEC")],
                         ids=["installed", "system", "code"])
def test_so_may_one_whose_copy_is_shared(lab: Callable[..., Lab], path: str, protection: str) -> None:
    two = lab(2)
    two.exec("n1", ["sh", "-c", f"(printf old; head -c 3M /dev/urandom) >{path}"])
    mapping = f"table = mmap.mmap(os.open('{path}', os.O_RDONLY), 0, mmap.MAP_PRIVATE, {protection})"
    jobs = [FedJob(two, evaluating(mapping)) for _ in range(2)]
    for job in jobs:
        assert job.ask("(seen := table[:3].decode())") == "old"
        job.await_snapshot()
    two.stop_daemon("n1")
    two.kill("n2")
    two.exec("n1", ["sh", "-c", f"printf new 1<>{path}"])
    two.start_daemon("n1")
    for job in jobs:
        assert job.finish("seen + table[:3].decode()\n")[:2] == (0, "oldnew\n")


def test_it_is_not_called_protected_with_an_installed_file_that_is_too_large(lab: Callable[..., Lab]) -> None:
    two = lab(2, conf=["spool-size-mb = 40"])
    two.exec("n1", ["truncate", "-s", "3M", "/opt/table"])
    job = FedJob(two, evaluating("table = mmap.mmap(os.open('/opt/table', 0), 0, access=mmap.ACCESS_READ)"))
    job.await_listed(unprotected_why="it has mapped /opt/table, which may change and is too large to copy")


def test_it_is_not_called_protected_without_a_copy_of_its_mapped_file(lab: Callable[..., Lab]) -> None:
    two = lab(2, conf=["spool-size-mb = 20"])
    two.exec("n1", ["truncate", "-s", "20M", "/home/table"])
    job = FedJob(two, evaluating("table = mmap.mmap(os.open('/home/table', 0), 0, access=mmap.ACCESS_READ)"))
    job.await_listed(protected=False, unprotected_why=FULL)
