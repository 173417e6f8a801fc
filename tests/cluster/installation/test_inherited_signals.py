"""No program depends on the signals that its parent has ignored or blocked."""

import subprocess
from collections.abc import Callable

import pytest

from fed_job import USER, FedJob, shell
from lab import Lab, wait_until

ODD = ["env", "--ignore-signal", "--block-signal"]


@pytest.fixture(scope="module")
def two(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(2)


def test_moslab_waits_for_its_command(two: Lab) -> None:
    assert subprocess.run([*ODD, *two.command("n1", ["sh", "-c", "exit 3"])], timeout=20).returncode == 3


@pytest.mark.parametrize("options", ["-l", "--report", "-C /tmp/checkpoints --on-loss=restart"])
@pytest.mark.unsanitized  # a sanitizer handles SIGBUS and SIGFPE
def test_a_job_inherits_what_it_would_without_mosrun(two: Lab, options: str) -> None:
    show = ["grep", "-E", "^Sig(Ign|Blk)", "/proc/self/status"]
    plain = two.out("n1", [*ODD, *show], user=USER)
    assert two.out("n1", [*ODD, "mosrun", *options.split(), *show], user=USER) == plain


def test_the_daemons_move_jobs_and_stop(two: Lab) -> None:
    for node in two.nodes:
        two.stop_daemon(node, "TERM")
        for daemon in ("migrated", "loadd"):
            two.exec(node, ["sh", "-c", f'"$@" {daemon} </dev/null >>/var/log/drover/{daemon}.log 2>&1 &', "sh", *ODD])
        wait_until(lambda: two.exec(node, ["mosctl", "status"], check=False).returncode == 0, timeout=30, every=0.2)
    job = FedJob(two, shell("cat"))
    for node in ("home", "n2", "home"):
        two.exec("n1", [*ODD, "mosmigrate", job.pid, node], timeout=20)
    assert job.finish("alive\n")[:2] == (0, "alive\n")
    wait_until(lambda: not job.listed(), what="its end is noticed")
    two.stop_daemon("n1", "TERM")
