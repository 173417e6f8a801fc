"""Runs the tests, section by section; tests/run calls it."""

import argparse
import os
import random
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import fuzzing
import layers
import lint
import releases
import tidy
from results import Result
from suites import FIXED_ADDRESSES, MOST_RANDOM_BITS, SIDE_BY_SIDE, python_tests, unit_tests
from workplace import BUILD, JOBS, LAB_PREFIX, LOGS, Arguments, prepare, run_logged, stems, use_ccache

SYNOPSIS = "sudo tests/run [--all | --only SECTION... | --tidy]"
USAGE = SYNOPSIS + """

Sets this machine up, builds, and runs the tests that a change has to pass: quick linters, all unit tests,
and of the cluster and conformance tests those that together touch everything that Drover can do. That
takes about ten minutes after the build, which takes as long the first time. Logs are in build/logs.

  --all               runs everything: some hours
  --only SECTION...   runs all that there is of these: {sections}
  --tidy              runs clang-tidy on the files that differ from the last release and are not known
                      to be clean; a change has to pass that, too

No test that fails is run again. The last line is "N passed, N failed", and the exit status is 0 only if
none failed.
"""

LINES_OF_A_LOG = 25


class Run:
    """A run of the tests: its sections say what they do, it counts what came of them."""

    def __init__(self) -> None:
        self.began = time.monotonic()
        self.passed = 0
        self.failed = 0

    def section(self, name: str, tests: Callable[[], Result]) -> bool:
        """Runs the tests of a section and says how they went. Whether none failed."""
        since = time.monotonic()
        result = tests()
        self.passed += len(result.passed)
        self.failed += len(result.failed)
        print(f"{name:14} {len(result.passed):5} passed, {len(result.failed)} failed"
              f"  ({time.monotonic() - since:.0f} s)")
        for test in result.failed[:20]:
            print(f"  failed: {test}")
        for test in result.skipped[:20]:
            print(f"  skipped: {test}")
        if result.failed:
            for log in result.logs:
                show_end(log)
        sys.stdout.flush()
        return not result.failed

    def check(self, name: str, command: Callable[[Path], int]) -> bool:
        """A section that is one test: a command that writes to the log that it is given."""
        def run() -> Result:
            log = LOGS / f"{name}.log"
            log.unlink(missing_ok=True)
            return Result(failed=[name], logs=[log]) if command(log) else Result(passed=[name])
        return self.section(name, run)

    def finish(self) -> int:
        seconds = int(time.monotonic() - self.began)
        print(f"logs: {LOGS}, {seconds // 60} min {seconds % 60} s")
        print(f"{self.passed} passed, {self.failed} failed", flush=True)
        return 1 if self.failed else 0


def show_end(log: Path) -> None:
    """What a log says at its end, for the reader of this one."""
    print(f"  {log}:")
    lines = log.read_text(errors="replace").splitlines() if log.exists() else []
    for line in lines[-LINES_OF_A_LOG:]:
        print(f"  | {line[:1000]}")


def command(seconds: float, *arguments: str) -> Callable[[Path], int]:
    return lambda log: run_logged(log, seconds, list(arguments))


def targets_of_gate() -> Arguments:
    few = subprocess.check_output([sys.executable, "tests/conformance/program.py"], text=True).split()
    return ["programs", "unit-tests", "cluster-programs",
            *(f"conformance_{name}" for name in {*few, *stems("tests/conformance/rseq_*.c")})]


def build(whole: bool, log: Path) -> int:
    use_ccache()
    targets = ["all"] if whole else targets_of_gate()
    return (run_logged(log, 300, ["cmake", "--preset", "release", "-DDROVER_WERROR=ON"]) or
            run_logged(log, 3600, ["cmake", "--build", "--preset", "release", "--target", *targets]))


def sanitized(preset: str, targets: Arguments) -> Callable[[Path], int]:
    """Builds these with a sanitizer."""
    return lambda log: (run_logged(log, 300, ["cmake", "--preset", preset]) or
                        run_logged(log, 3600, [*FIXED_ADDRESSES, "cmake", "--build", "--preset", preset,
                                               "--target", *targets]))


def lint_section(run: Run, _whole: bool) -> None:
    run.check("format", lint.clang_format)
    run.check("scripts", lint.scripts)
    run.check("layers", layers.check)


def tidy_section(run: Run, whole: bool) -> None:
    run.section("tidy", lambda: tidy.check(whole))


def unit_section(run: Run, _whole: bool) -> None:
    run.section("unit", lambda: unit_tests("unit", 1200, BUILD))
    run.section("model-names", lambda: python_tests("model-names", 300, ["tests/model", "-k", "code or documented"]))


def cluster_section(run: Run, whole: bool) -> None:
    only = "not released and " if whole else "gate and "
    options = [] if whole else ["--first-parameters"]
    run.section("cluster", lambda: python_tests(
        "cluster", 5400, ["tests/cluster", *options, *SIDE_BY_SIDE, "-m", f"{only}not alone"]))
    run.section("spreading", lambda: python_tests(
        "spreading", 1800, ["tests/cluster", *options, "-m", f"{only}alone"]))


def conformance_section(run: Run, whole: bool) -> None:
    chosen = [] if whole else ["-m", "gate"]
    # The gate always has the same seed, so that running it again is no way around a failure.
    seed = os.environ.get("DROVER_CONFORM_SEED") or str(random.randrange(1 << 32) if whole else 1)
    run.section("conformance", lambda: python_tests(
        "conformance", 3600, ["tests/conformance", *chosen], DROVER_CONFORM_SEED=seed))
    # The programs are too small to be pre-copied by default.
    run.section("pre-copied", lambda: python_tests(
        "pre-copied", 3600, ["tests/conformance", "-k", "test_moved" if whole else "test_moved and rseq"],
        DROVER_CONFORM_CONF="pre-copy-from-kb = 1", DROVER_CONFORM_SEED=seed))


def personal_section(run: Run, _whole: bool) -> None:
    """Without root. The tests that are left out start jobs as root, or need metrics."""
    tasks = [f"tests/cluster/tasks/test_task_{name}.py" for name in (
        "choice", "conflicts", "failures", "files", "histories", "interruptions", "observers", "processes", "signals")]
    faults = [f"tests/cluster/faults/test_{name}.py" for name in ("failed_moves", "recovery")]
    run.section("personal-moves", lambda: python_tests(
        "personal-moves", 3600, ["tests/conformance", "-k", "test_moved"], DROVER_TEST_PERSONAL="1"))
    run.section("personal", lambda: python_tests(
        "personal", 5400, [*tasks, *faults, *SIDE_BY_SIDE, "-m", "not installed and not alone"],
        DROVER_TEST_PERSONAL="1"))


def releases_section(run: Run, _whole: bool) -> None:
    """What each release has stored, opened by today's programs."""
    for release in releases.RELEASES:
        if run.check(f"{release}-build", partial(releases.build, release)):
            run.section(release, partial(
                python_tests, release, 3600, ["tests/cluster/installation/test_released.py"], BUILD / "bin", None,
                DROVER_RELEASED_BIN=str(releases.programs_of(release))))


def runtimes_section(run: Run, _whole: bool) -> None:
    """The newest that conda-forge has, and applications of Debian. micromamba has to be in PATH."""
    prefix = str(BUILD / "runtimes")
    packages = {"": ["python", "numpy", "nodejs", "openjdk", "r-base", "go-nocgo", "make", "ninja", "rust",
                     "r-future"], "-python": ["python=3.8"],
                "-julia": ["julia"], "-node": ["nodejs=20", "libuv=1.48"], "-mpi": ["openmpi", "mpi4py"]}
    if not run.check("programs-setup", command(1800, "tools/setup", "--with-programs")):
        return
    if all(run.check(f"runtimes{suffix}-setup",
                     command(1800, "micromamba", "create", "-qy", "-p", prefix + suffix, "-c", "conda-forge", *names))
           for suffix, names in packages.items()):
        run.section("runtimes", lambda: python_tests(
            "runtimes", 2400,
            ["tests/cluster/moves/test_current_runtimes.py", "tests/cluster/tasks/test_task_programs.py",
             "tests/cluster/wide/test_counts.py", "tests/cluster/wide/test_programs.py",
             "tests/cluster/wide/test_waiting.py::test_mpi_ranks_all_meet"],
            DROVER_RUNTIMES=prefix))


def suites_section(run: Run, _whole: bool) -> None:
    """Test suites that others wrote, under moves, cuts and node kills."""
    seed = os.environ.get("DROVER_SUITES_SEED") or str(random.randrange(1 << 32))
    if run.check("suites-setup", command(1800, "tests/suites/prepare", str(BUILD / "suites"))):
        run.section("suites", lambda: python_tests(
            "suites", 7200, ["tests/suites", "-n", str(2 * JOBS), f"--basetemp={LOGS}/suites"],
            DROVER_SUITES_SEED=seed))


def packages_section(run: Run, _whole: bool) -> None:
    """Packages of Debian, built by tasks while nodes are switched off."""
    if run.check("packages-setup", command(1800, "tests/packages/prepare", str(BUILD / "package-sources"))):
        run.section("packages", lambda: python_tests("packages", 7200, ["tests/packages", "-rP"]))


def task_suites_section(run: Run, _whole: bool) -> None:
    """Test suites that others wrote, each test a task."""
    if run.check("task-suites-setup", command(3600, "tests/task_suites/prepare", str(BUILD / "task-suites"))):
        run.section("task-suites", lambda: python_tests(
            "task-suites", 6 * 3600, ["tests/task_suites", "-n", str(JOBS), f"--basetemp={LOGS}/task-suites"]))


def soak_section(run: Run, _whole: bool) -> None:
    """An hour of jobs, in which memory, descriptors and disk use have to level off."""
    minutes = float(os.environ.get("DROVER_SOAK_MINUTES", "60"))
    jobs = ["--jobs", os.environ["DROVER_SOAK_JOBS"]] if "DROVER_SOAK_JOBS" in os.environ else []
    run.check("soak", lambda log: run_logged(
        log, 120 * minutes + 900,
        ["/usr/bin/python3", "tests/soak/uptime", "--minutes", str(minutes), *jobs, "--report", f"{LOGS}/soak.json"],
        DROVER_BIN=str(BUILD / "bin"), MOSLAB_TEST_PREFIX=LAB_PREFIX))


def systems_section(run: Run, _whole: bool) -> None:
    """Drover's own packages and mosctl deploy, on throw-away systems of other releases of Debian."""
    release = releases.RELEASES[-1]
    package = str(releases.package_of(release))
    if run.check("own-packages", command(1800, "tools/package")) and \
            run.check(f"{release}-packages", partial(releases.build_packages, release)) and \
            run.check("systems-setup", command(3600, "tests/systems/prepare", str(BUILD / "systems"), package)):
        run.section("systems", lambda: python_tests(
            "systems", 3600, ["tests/systems"], RELEASED_PACKAGE=package,
            RELEASED_ARCHIVE=str(releases.archive_of(release))))


def compilers_section(run: Run, _whole: bool) -> None:
    """The compiler and libraries of Debian unstable, with the checks that Fedora and Ubuntu turn on by default."""
    fortify = "-D_FORTIFY_SOURCE=3"
    steps = {
        "build": f"CFLAGS={fortify} CXXFLAGS={fortify} cmake --preset release && cmake --build --preset release",
        "unit": f"ctest --test-dir build/tests/unit --timeout 120 --output-on-failure -j {JOBS}",
        "conformance": "DROVER_BIN=$PWD/build/bin DROVER_CONFORM_SEED=1 PYTHONPATH=tests/cluster "
                       f"MOSLAB_TEST_PREFIX={LAB_PREFIX} pytest -p no:cacheprovider tests/conformance -m gate"}
    inside = ["tests/compilers/inside", str(BUILD / "compilers/sid"), "sid", "g++", "sh", "-c"]
    for step, script in steps.items():
        if not run.check(f"sid-{step}", command(3600, *inside, script)):
            break


def model_section(run: Run, _whole: bool) -> None:
    run.section("model", lambda: python_tests("model", 3600, ["tests/model"]))


def asan_section(run: Run, _whole: bool) -> None:
    if run.check("asan-build", sanitized("asan", ["unit-tests"])):
        run.section("asan", lambda: unit_tests("asan", 3600, BUILD / "asan", FIXED_ADDRESSES))


def tsan_section(run: Run, _whole: bool) -> None:
    if run.check("tsan-build", sanitized("tsan", ["unit-tests"])):
        run.section("tsan", lambda: unit_tests("tsan", 3600, BUILD / "tsan", FIXED_ADDRESSES))


def sanitized_cluster(run: Run, preset: str, programs: Path, others: str, **environment: str) -> None:
    """The cluster tests with sanitized programs, each with its first parameters only: all those of tasks, and of
    the others those that have the marks `others`."""
    is_tsan = preset == "tsan"
    left_out = "matrix or unsanitized or alone or released" + (" or without_tsan" if is_tsan else "")

    def part(name: str, tests: Arguments, marks: str, under: Arguments) -> None:
        run.section(name, lambda: python_tests(
            name, 5400, [*tests, *SIDE_BY_SIDE, "--first-parameters", "-m",
                         f"{marks} and not ({left_out})"],
            programs, under, **environment))
    # Fixed addresses are a personality, and a program that has one does not become a task.
    with_tasks = [f"tests/cluster/{path}" for path in (
        "tasks", "personal", "batches/test_sweeps.py", "files/test_private_files.py", "membership/test_check.py",
        "membership/test_host_names.py", "wide/test_waiting.py")]
    part(f"cluster-{preset}", ["tests/cluster", *(f"--ignore={path}" for path in with_tasks)], others, FIXED_ADDRESSES)
    if is_tsan:
        # A process with that sanitizer's thread cannot make a user namespace (unshare(2)).
        with_tasks.remove("tests/cluster/personal")
    if int(Path("/proc/sys/vm/mmap_rnd_bits").read_text()) <= MOST_RANDOM_BITS:
        part(f"tasks-{preset}", with_tasks, "not slow", [])
    else:
        print(f"tasks-{preset} is left out: it needs sysctl vm.mmap_rnd_bits={MOST_RANDOM_BITS}")


def cluster_asan_section(run: Run, _whole: bool) -> None:
    """Not the moves at every step, which take too long and want more memory than there is. A deputy cannot look for
    leaks: it may not be traced (it is not dumpable), and LeakSanitizer traces. A mosrun that forbids cores
    would forbid them to its program as well."""
    if run.check("cluster-asan-build", sanitized("asan", ["programs", "cluster-programs"])):
        sanitized_cluster(run, "asan", BUILD / "asan/bin", "not slow", ASAN_OPTIONS="detect_leaks=0:disable_coredump=0")


def cluster_tsan_section(run: Run, _whole: bool) -> None:
    """A lab fails its test if a node has logged a race. Two programs cannot be sanitized. The sanitizer starts a
    thread after each fork, with which moslab cannot enter a mount namespace (setns(2)). A body is a fork of guest, and
    the shadow memory lies where its pre-copied pages wait; the unit tests run that program's code."""
    if not run.check("cluster-tsan-build", sanitized("tsan", ["programs"])):
        return
    programs = BUILD / "tsan-bin"
    shutil.rmtree(programs, ignore_errors=True)
    shutil.copytree(BUILD / "tsan/bin", programs, symlinks=True, copy_function=os.link)
    for name in "moslab", "guest":
        (programs / name).unlink()
        os.link(BUILD / "bin" / name, programs / name)
    sanitized_cluster(run, "tsan", programs, "gate", TSAN_OPTIONS="disable_coredump=0")


def fuzz_section(run: Run, _whole: bool) -> None:
    if run.check("fuzz-build", fuzzing.build):
        run.section("fuzz", fuzzing.fuzz)


def vm_section(run: Run, _whole: bool) -> None:
    if run.check("vm-setup", command(1200, "tools/setup", "--with-vms")) and \
            run.check("vm-images", command(3600, "tests/vm/images")):
        run.section("vm", lambda: python_tests("vm", 14400, ["tests/vm"]))


SECTIONS: dict[str, Callable[[Run, bool], None]] = {
    "lint": lint_section,
    "tidy": tidy_section,
    "unit": unit_section,
    "cluster": cluster_section,
    "conformance": conformance_section,
    "personal": personal_section,
    "releases": releases_section,
    "runtimes": runtimes_section,
    "suites": suites_section,
    "packages": packages_section,
    "task-suites": task_suites_section,
    "soak": soak_section,
    "systems": systems_section,
    "compilers": compilers_section,
    "model": model_section,
    "asan": asan_section,
    "tsan": tsan_section,
    "fuzz": fuzz_section,
    "cluster-asan": cluster_asan_section,
    "cluster-tsan": cluster_tsan_section,
    "vm": vm_section,
}
GATE = ["lint", "unit", "cluster", "conformance"]


def take_labs_down(log: Path) -> int:
    """Takes down what labs this run has left up; that there were some is a failure."""
    with log.open("a") as output:
        left = [lab.name for lab in Path("/run/moslab").glob(f"{LAB_PREFIX}-*")]
        for lab in left:
            print(f"lab {lab} was left up", file=output, flush=True)
            run_logged(log, 120, [str(BUILD / "bin/moslab"), "down", "--name", lab])
    return len(left)


def chosen_sections(arguments: Arguments) -> tuple[list[str], bool]:
    """The sections that are to run, and whether all of their tests are."""
    parser = argparse.ArgumentParser("run", usage=SYNOPSIS, add_help=False)
    what = parser.add_mutually_exclusive_group()
    what.add_argument("--all", action="store_true")
    what.add_argument("--only", nargs="+", choices=SECTIONS, metavar="SECTION")
    what.add_argument("--tidy", action="store_true")
    what.add_argument("-h", "--help", action="store_true")
    options = parser.parse_args(arguments)
    if options.help:
        print(USAGE.format(sections=", ".join(SECTIONS)), end="")
        sys.exit(0)
    if options.tidy:
        return ["tidy"], False
    if options.only:
        return options.only, True
    return (list(SECTIONS), True) if options.all else (GATE, False)


def main() -> int:
    sections, whole = chosen_sections(sys.argv[1:])
    if os.geteuid() != 0:
        print("run: it brings labs up: run it as root", file=sys.stderr)
        return 1
    prepare()
    run = Run()
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(130))
    try:
        if run.check("setup", command(1800, "tools/setup")) and run.check("build", partial(build, whole)):
            for name in sections:
                SECTIONS[name](run, whole)
    finally:
        run.check("leftovers", take_labs_down)
    return run.finish()


if __name__ == "__main__":
    sys.exit(main())
