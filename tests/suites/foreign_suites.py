"""Test suites that others wrote: how each is run, and how its verdicts are read."""

import os
import re
import shlex
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from lab import BIN

PREPARED = Path(os.environ.get("DROVER_SUITES", BIN.parent / "suites"))

# Tests that fail without Drover, too, if their process is stopped for some seconds at the wrong moment:
# they limit how long something may take.
TIMED = [
    r"(Lock|Event|Condition|Semaphore)Tests\.test_(acquire_|waitfor_)?timeout$",
    r"test_threading\.BarrierTests\.",  # each has a barrier that breaks after 2 s
    r"ThreadSignals\.test_(r?lock_acquire_interruption|interrupted_timed_acquire)$",
    r"RunFuncTestCase\.test_run_with_shell_timeout_and_capture_output$",
    r"\.test_kill_issue43884$",  # its child has to be killed within 2 s
    r"(Wait|AsCompleted|Executor)Tests?\.test_(first_|\w*timeout)",  # a sleeping task must not be done yet
    r"StressTest\.test_stress_delivery_",  # they skip themselves if a timer takes 10 ms
    r"TimeTestCase\.test_((gm|local)time_without_arg|monotonic)$",
]


@dataclass(frozen=True)
class Suite:
    command: str  # for the shell, in an empty directory, with a number in $SEED
    pattern: str = r"--- (?P<verdict>PASS|FAIL|SKIP): (?P<name>\S+).*\n"

    def verdicts(self, output: str) -> Counter[tuple[str, str]]:
        return Counter((found["name"], found["verdict"]) for found in re.finditer(self.pattern, output, re.MULTILINE))


def cpython(modules: str, wanted: str = "") -> Suite:
    runner = Path(__file__).with_name("cpython_verdicts.py")
    return Suite(f"exec /usr/bin/python3 {runner} $SEED {shlex.join([wanted, '|'.join(TIMED)])} {modules}")


def go(package: str, options: str) -> Suite:
    return Suite(f"cd $(go env GOROOT)/src/{package} && "
                 f"exec {PREPARED}/go-{Path(package).name} -test.v -test.run ^Test -test.shuffle $SEED {options}")


def perl(*tests: str) -> Suite:
    """In a copy, for they write beside themselves."""
    each = 'cd ${test%/t/*}; perl -I. -It t/${test##*/} | sed -u "s|^|$test |"'
    return Suite(f"cp -r {PREPARED}/perl/* . && for test in {' '.join(tests)}; do ({each}); done",
                 r"^(?P<name>\S+) (?P<verdict>(not )?ok \d+).*\n")


def googletest(sanitizer: str) -> Suite:
    """Many short processes: AddressSanitizer looks for leaks at each one's exit."""
    return Suite(f"for _ in $(seq 10); do setarch -R {PREPARED}/gtest-{sanitizer} || exit; done",
                 r"^\[ +(?P<verdict>OK|FAILED) +\] (?P<name>\S+) .*\n")


SUITES = {
    "cpython-threads": cpython("test_thread test_threading test_threading_local test_queue"),
    "cpython-futures": cpython("test_concurrent_futures", r"\.(ThreadPool|ProcessPoolForkExecutor|FutureTests)"),
    "cpython-asyncio": cpython(" ".join(f"test_asyncio.test_{part}" for part in [
        "futures", "locks", "queues", "streams", "subprocess", "tasks", "threads"]),
        r"^(?!.*(Py(Task|Future)|Sub[cC]lass|CSubFuture))"),  # those repeat the tests of the usual classes
    "cpython-subprocess": cpython("test_subprocess"),
    "cpython-signals": cpython("test_signal test_threadsignals"),
    "cpython-mmap": cpython("test_mmap"),
    "cpython-time": cpython("test_time test_sched test_strftime test_calendar"),
    "go-sync": go("sync", "-test.short -test.count 3"),
    "go-sort": go("sort", ""),
    "go-flate": go("compress/flate", "-test.short"),
    # Thread-Semaphore's 06_timed.t is like those in TIMED: its second thread has to be made within 3 s.
    "perl-threads": perl("dist/Thread-Queue/t/*.t", "dist/Thread-Semaphore/t/0[1-5]*.t"),
    "perl-system": perl("ext/POSIX/t/{sigaction,sigset,time,waitpid}.t", "dist/IO/t/io_{dup,pipe,sel,unix}.t",
                        "dist/Storable/t/{canonical,integer,malice,recurse,store}.t"),
    "address-sanitizer": googletest("address"),
    "undefined-sanitizer": googletest("undefined"),
}
