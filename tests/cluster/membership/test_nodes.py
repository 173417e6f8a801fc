"""What a person sees of nodes and jobs: mosctl nodes, and mosmon's page of jobs."""

import json
import re

import pytest

from lab import Lab, wait_until
from numbered_job import NumberedJob
from terminal import Terminal

OWNER = 1000


@pytest.fixture(scope="module")
def two(module_lab):
    return module_lab(2, trees=False, loadd=True)


def line_of(lab, node):
    """The cells of a node's line of mosctl nodes, by their heads."""
    heads, *lines = lab.out("n1", ["mosctl", "nodes"], user=OWNER).splitlines()
    cells = next(re.split(r"  +", line) for line in lines if line.startswith(node + " "))
    return dict(zip(heads.split(), cells))


@pytest.mark.gate
def test_mosmon_has_a_page_of_jobs(two):
    two.exec("n1", ["mosctl", "stay"])
    job = NumberedJob(two, user=OWNER)
    job.migrate("n2", user=OWNER)
    printed = two.out("n1", ["mosmon", "--once", "--jobs"], user=OWNER).splitlines()
    assert re.fullmatch(r"    PID USER +WHERE SINCE    CPU TIME COMMAND +WHY THERE", printed[1])
    assert re.match(rf" +{job.pid} \S+ +n2 +\d\d:\d\d:\d\d +0:\d\d numbers +user request$", printed[2])

    screen = Terminal(two, "sh", "-c", "mosmon; echo status $?; sleep 100", user=OWNER)
    screen.expect(r"^n2 ")
    screen.keys("p")
    screen.expect(rf"^ +{job.pid} .* n2 .* user request$")
    screen.keys("/")
    screen.type("nothing")
    screen.expect(r'^no job matches "nothing"$')
    screen.keys("Escape")
    screen.expect(rf"^ +{job.pid} ")
    job.migrate("home", user=OWNER)
    screen.expect(rf"^ +{job.pid} .* n1 .* user request$")
    screen.keys("Tab")
    screen.expect(r"^n2 ")
    screen.keys("F10")
    screen.expect(r"^status 0$")
    job.finish()


def test_mosctl_nodes_shows_the_version_of_each_node(two: Lab) -> None:
    version = two.out("n2", ["loadd", "--version"]).split()[-1]
    wait_until(lambda: line_of(two, "n2")["STATE"] == "up", what="n2 is up")
    assert [line_of(two, node)["VERSION"] for node in ("n1", "n2")] == [version, version]
    nodes = json.loads(two.out("n1", ["mosctl", "--json", "nodes"]))["nodes"]
    assert [node["version"] for node in nodes] == [version, version]
    build, = re.findall(r"@([0-9a-f]{8})\)", two.out("n2", ["loadd", "--version"]))
    assert [node["build"] for node in nodes] == [build, line_of(two, "n2")["BUILD"]] == [build, build]


@pytest.mark.gate
def test_mosctl_nodes_says_who_is_up(two):
    wait_until(lambda: line_of(two, "n2")["STATE"] == "up", what="n2 is up")
    up = line_of(two, "n2")
    assert re.fullmatch(r"now|\d s ago", up["HEARD"]) and re.fullmatch(r"\d+\.\d\d", up["LOAD"])
    assert line_of(two, "n1")["HEARD"] == "now"
    two.kill("n2")
    wait_until(lambda: line_of(two, "n2")["STATE"] == "down", timeout=60, what="n2 is down")
    down = line_of(two, "n2")
    assert re.fullmatch(r"\d+ s ago", down["HEARD"]) and down["LOAD"] == "-"
    nodes = json.loads(two.out("n1", ["mosctl", "--json", "nodes"]))["nodes"]
    assert [(node["state"], node["health"]) for node in nodes] == [("member", "up"), ("member", "down")]

    # The list is there without loadd, too.
    two.exec("n1", ["pkill", "-x", "loadd"])
    wait_until(lambda: two.exec("n1", ["pgrep", "-x", "loadd"], check=False).returncode != 0,
               what="loadd has ended")
    done = two.exec("n1", ["mosctl", "nodes"])
    assert re.search(r"^n2 .* member ", done.stdout, re.M)
    assert line_of(two, "n2")["VERSION"] == "?"
    assert done.stderr.startswith("mosctl: cannot determine which nodes are up: cannot reach loadd")
