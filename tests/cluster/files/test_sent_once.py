"""What home sends only once: contents that nodes lend each other."""

import json
import os
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from fed_job import USER, FedJob, python
from lab import Lab, wait_until

MEGABYTES = 24
DATA = "/var/tmp/data"
MAPS_FILE = python(f"""
import mmap, zlib
data = mmap.mmap(os.open("{DATA}", os.O_RDONLY), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)
for _ in sys.stdin:
    print(zlib.crc32(data))
""")


def sent_by(lab: Lab, node: str) -> float:
    """Megabytes on its link."""
    links = json.loads(lab.out(node, ["ip", "-s", "-j", "link"]))
    return float(sum(link["stats64"]["tx"]["bytes"] for link in links if link["ifname"] != "lo") / 2**20)


def mappers(lab: Lab, count: int) -> list[FedJob]:
    lab.exec("n1", ["sh", "-c", f"head -c {MEGABYTES}M /dev/urandom >{DATA}"], user=USER)
    return [FedJob(lab, MAPS_FILE, node="home") for _ in range(count)]


@pytest.mark.gate
def test_a_node_takes_contents_from_one_that_has_run_the_program(lab: Callable[..., Lab]) -> None:
    three = lab(3)
    first, second = mappers(three, 2)
    right = second.ask()
    first.migrate("n2")
    before = sent_by(three, "n1")
    second.migrate("n3")
    assert sent_by(three, "n1") - before < MEGABYTES / 2 and sent_by(three, "n2") > MEGABYTES
    assert second.ask() == right


def test_a_lender_is_waited_for_while_it_gets_the_contents_itself(lab: Callable[..., Lab]) -> None:
    three = lab(3, rate=100)
    jobs = mappers(three, 2)
    with ThreadPoolExecutor() as pool:
        first = pool.submit(jobs[0].migrate, "n2")
        wait_until(lambda: sent_by(three, "n1") > 2)
        jobs[1].migrate("n3")
        first.result()
    assert sent_by(three, "n2") > MEGABYTES and jobs[0].ask() == jobs[1].ask()


def test_a_lender_is_confined(lab: Callable[..., Lab]) -> None:
    three = lab(3, rate=100)
    first, second = mappers(three, 2)
    first.migrate("n2")
    once_filtered = "until grep -zs 'Seccomp:.2' /proc/$(pgrep -x contentd-lend)/status; do sleep 0.1; done"
    watch = three.popen("n2", ["sh", "-c", once_filtered])
    second.migrate("n3")
    status = watch.communicate(timeout=5)[0]
    first_guest_uid = 1879048192
    assert all(int(one) >= first_guest_uid for name in ("Uid:", "Gid:") for one in status.split(name)[1].split()[:4])


@pytest.mark.parametrize("trouble", ["off", "stopped", "blocked", "emptied"])
def test_home_sends_what_the_lender_does_not(lab: Callable[..., Lab], trouble: str) -> None:
    three = lab(3)
    first, second = mappers(three, 2)
    first.migrate("n2")
    right = first.ask()
    first.finish()
    if trouble == "off":
        three.kill("n2")
    elif trouble == "stopped":
        os.kill(three.processes("n2", ["contentd"])[0][0], signal.SIGSTOP)
    else:
        three.exec("n2", ["sh", "-c", "mosctl block" if trouble == "blocked" else "rm -r /var/cache/drover/*"])
    before = sent_by(three, "n1")
    three.exec("n1", ["mosmigrate", second.pid, "n3"])
    assert sent_by(three, "n1") - before > MEGABYTES and second.ask() == right
