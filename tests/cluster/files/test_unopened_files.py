"""A process that gets much news has its mapped files watched by inotify, and sees their changes all the same."""

import pytest

from files.test_mapped_changes import CHANGES, at_home
from lab import Lab, wait_until
from mapping_job import MappingJob


def is_watched(lab: Lab, job: MappingJob) -> bool:
    """Whether its deputy has a watch with IN_ONESHOT."""
    deputy = lab.out("n1", ["awk", "/^TracerPid/ { print $2 }", f"/proc/{job.pid}/status"])
    return lab.exec("n1", ["grep", "-rqsE", "^inotify.* mask:8[0-9a-f]{7} ", f"/proc/{deputy}/fdinfo"],
                    check=False).returncode == 0


def talkative_with_code(lab: Lab, path: str) -> MappingJob:
    job = MappingJob(lab)
    assert job(f"a = of('{path}', protection=PROT_READ | PROT_EXEC); text(a)") == "old"
    wait_until(lambda: job("len([os.umask(0) for _ in range(300)])") and is_watched(lab, job))
    job("import time; time.sleep(0.3)")  # the search for writers follows
    assert job.where() == "n2"
    return job


@pytest.mark.parametrize("change, seen", [
    pytest.param(CHANGES["write"], "new", id="write", marks=pytest.mark.gate),
    pytest.param(CHANGES["old-times"], "new", id="old-times"),
    pytest.param("os.truncate(path, 1)", "o\0\0", id="truncate"),
    pytest.param("os.link(path, path + '2'); os.write(os.open(path + '2', os.O_WRONLY), b'new')", "new", id="link")])
def test_who_is_told_of_a_change_sees_it(nodes, request, change, seen):
    path = f"/var/tmp/code-{request.node.callspec.id}"
    nodes.write("n1", path, "old")
    writer, reader = at_home(nodes, path), talkative_with_code(nodes, path)
    writer(change)
    assert reader("text(a)") == seen


@pytest.mark.parametrize("opened", ["before", "after"])
def test_a_store_raises_no_event_and_is_seen(nodes, opened):
    path = f"/var/tmp/stored-{opened}"
    nodes.write("n1", path, "old")
    writer = at_home(nodes, path)
    maps = "w = mapped(os.open(path, os.O_RDWR), MAP_SHARED, PROT_READ | PROT_WRITE); 0"
    writer(maps if opened == "before" else "0")
    reader = talkative_with_code(nodes, path)
    writer(maps if opened == "after" else "0")
    writer("memmove(w, b'new', 3)")
    assert reader("text(a)") == "new"


def test_another_reader_does_not_bring_it_home(nodes):
    nodes.write("n1", "/var/tmp/read", "old")
    reader = talkative_with_code(nodes, "/var/tmp/read")
    assert nodes.read("n1", "/var/tmp/read") == reader("text(a)") == "old"
    assert reader.where() == "n2"
