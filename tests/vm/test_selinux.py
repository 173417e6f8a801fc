"""The self-contained archive under Debian 13 with SELinux enforcing its reference policy."""

import json
import re
import shlex

import pytest

import debian_13
from machines import Machine, Network
from nodes import Job, known_nodes, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

# In the home directory the label depends on the name, in /tmp on the creator's domain.
PLACES = "~/work ~/.ssh /tmp/work"
PREPARE = f"rm -rf {PLACES}; mkdir ~/work; cd ~/work; echo a >marked; chcon -t bin_t marked"
RESULT = f"find {PLACES} -printf '%p %Z\\n' | sort; find . -type f -exec cksum {{}} + | sort"
CREATES = "mkdir ~/.ssh /tmp/work d; seq 1000 | gzip >d/new; mv d/new d/f; ln -s f d/link; echo >/tmp/work/f"
CREATES += "; mkdir attr; echo >attr/current"
USES_LABELS = ["cp -a marked copy", "sed -i s/a/b/ marked", "echo >new; ls -lZ --time-style=+ new >list", "id >id",
               "cat /proc/self/attr/current >context", "cd /proc/$$; cat attr/current >~/work/relative",
               "read c </proc/self/task/$$/attr/current; echo $c >thread",
               "/sbin/ldconfig -X -C /tmp/work/cache"]


@pytest.fixture(scope="module")
def home(network: Network) -> Machine:
    one, two = (network.installed(name, debian_13.KERNEL, debian_13.INITRD, debian_13.SELINUX_DISK, "security=selinux")
                for name in ("one", "two"))
    network.up(one, two)
    for machine in one, two:
        machine.run("systemctl is-system-running --wait; setsebool allow_execmem on")
        assert machine.out("getenforce") == "Enforcing" and ":unconfined_t:" in machine.out("id -Z", user="anna")
    debian_13.deploy(one, two)
    return one


def result(home: Machine, launcher: str, *scripts: str) -> str:
    words = shlex.join(scripts)
    return str(home.out(f"{PREPARE}; printf '%s\\0' {words} | {launcher} xargs -0 -n1 sh -c; {RESULT}", user="anna"))


def report(home: Machine) -> dict:
    return dict(json.loads(home.out("mosstat --last --json", user="anna")))


def test_tasks_give_the_labels_of_a_plain_run(home: Machine) -> None:
    # A node with work of its own takes no tasks.
    wait_for(lambda: known_nodes(home)["two"]["load"] < 0.5, "it is idle")
    assert result(home, "mosrun --tasks=all", CREATES, *USES_LABELS) == result(home, "", CREATES, *USES_LABELS)
    tasks = report(home)["tasks"]
    assert tasks["committed"] == 1, tasks
    assert {one["cause"] for one in tasks["discards"] if "SELinux" in one["reason"]} == {"file", "process"}, tasks


def test_a_moved_job_has_its_own_context_and_labels(home: Machine) -> None:
    script = "; ".join([CREATES, *USES_LABELS])
    assert result(home, "mosrun --tasks=off -r two", script) == result(home, "", script)
    assert report(home)["moves"] > 0


def test_a_protected_job_goes_there_and_back(home: Machine) -> None:
    job = Job(home, every_ms=1000)
    for target in "two", "home", "two":
        job.move(target)
    assert job.shown()["protected"], job.shown()
    job.finish()


def test_the_boolean_that_moves_need_is_named(home: Machine) -> None:
    home.run("setsebool allow_execmem off")
    assert "allow_execmem" in home.out("mosctl status")
    advice = re.search("setsebool .*", home.run("mosctl check 2>&1", check=False).stdout)
    assert advice
    home.run(advice[0], timeout=600)
    wait_for(lambda: home.run("mosctl check", check=False).returncode == 0, "it passes")
