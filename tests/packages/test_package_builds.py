"""Real packages build bit for bit as without Drover, and their tests say the same, while nodes are switched off."""

import re
import subprocess
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass

import pytest

from lab import BIN, Lab
from task_cases import COMMITTED, FAILED, TREE, USER, TaskLab, assert_same

SOURCES = BIN.parent / "package-sources"
SECONDS = 3000


@dataclass(frozen=True)
class Package:
    configure: str  # runs once, without Drover
    build: str
    test: str
    verdict: str  # matches each in what the tests print
    records: str  # files with times or pids, in which two plain builds differ too
    launcher: str = "mosrun"


PACKAGES = {
    "popt": Package("cp -a /srv/. .; ./configure --disable-nls", "make -j6", "make -j6 check",
                    r"^(?:PASS|FAIL|SKIP|ERROR): .*", ""),
    "cjson": Package("cmake /srv -DCMAKE_BUILD_TYPE=Release -DENABLE_CUSTOM_COMPILER_FLAGS=off", "make -j6",
                     "ctest -j6", r"Test +#\d+: \S+ [.* ]+\w+", ""),
    "fribidi": Package("meson setup -Ddocs=false . /srv", "ninja -j6", "meson test --num-processes 6 -t 10",
                       r"^ *\d+/\d+ (\S+ +[A-Z]+)", ".ninja_log .ninja_deps"),
    # By default this crate's few compiles go home, where a CPU is free, before a node has loaded rustc.
    "semver": Package("""cp -a /srv/. .; mkdir .cargo; printf '%s\\n' 'source.crates-io.replace-with = "debian"' \
                          'source.debian.directory = "/usr/share/cargo/registry"' > .cargo/config.toml""",
                      "cargo build --offline --release -j6 --lib --tests", "cargo test --offline --release --tests",
                      r"^test \S+ \.\.\. \w+", "target/.rustc_info.json", "mosrun --tasks=all"),
    # It has no tests that run without booting it.
    "linux": Package("make -C /srv O=$PWD tinyconfig",
                     "make -j6 KBUILD_BUILD_TIMESTAMP=2020-01-01 KBUILD_BUILD_VERSION=1", "", "", ""),
}
COMPILERS = ["cc1", "rustc"]


def switch_nodes_off(lab: TaskLab, job: Future[str]) -> int:
    """Until the job ends, each time a node that compiles, and ever more rarely. Returns how often."""
    kills = 0
    while not wait([job], timeout=0.1).done:
        if sum(one.state == COMMITTED for one in lab.log.attempts()) < 3 ** kills:
            continue
        if node := next((node for node in lab.lab.nodes[1:] if lab.lab.processes(node, COMPILERS)), None):
            lab.lab.kill(node)
            lab.lab.start(node)
            kills += 1
    return kills


def build(lab: TaskLab, package: Package, launcher: str) -> list[str]:
    """The files that are built, and the verdicts of the tests."""
    def run(script: str, check: bool = True) -> str:
        done = lab.lab.exec("n1", lab.command(script, launcher), user=USER, stderr=subprocess.STDOUT, check=False,
                            timeout=SECONDS, errors="replace")
        assert not check or done.returncode == 0, done.stdout[-4000:]
        return done.stdout

    lab.clear("cp -a /home/configured/. .")
    with ThreadPoolExecutor() as threads:
        job = threads.submit(run, f"$run {package.build}")
        kills = switch_nodes_off(lab, job) if launcher else 0
        job.result()
    if launcher:
        print(f"{kills} nodes switched off;", dict(Counter(one.state + one.why[:60] for one in lab.log.attempts())))
        assert kills
    records = {f"./{name}" for name in package.records.split()}
    files = [line for line in run(TREE.replace("cksum", "sha256sum")).splitlines() if records.isdisjoint(line.split())]
    verdicts = re.findall(package.verdict, run(f"$run {package.test}", check=False), re.M) if package.test else []
    assert verdicts or not package.test
    print(f"{len(files)} lines about files, {len(verdicts)} verdicts")
    return files + sorted(verdicts)


@pytest.mark.timeout(2 * SECONDS)
@pytest.mark.parametrize("name", PACKAGES)
def test_a_package_builds_the_same(name: str) -> None:
    package = PACKAGES[name]
    lab = TaskLab(Lab, 3, rtt=0.3, report_cpus="1,2,2")
    with lab.lab:
        lab.lab.attach("n1", str(SOURCES / name), "/srv")
        lab.clear()
        lab.lab.exec("n1", lab.command(f"set -e; {package.configure}", ""), user=USER, timeout=SECONDS)
        lab.lab.exec("n1", lab.command("cp -a . /home/configured", ""))
        plain = build(lab, package, "")
        lab.wait_for_nodes()
        assert_same(build(lab, package, package.launcher), plain, lab.log)
        assert FAILED not in {one.state for one in lab.log.attempts()}
