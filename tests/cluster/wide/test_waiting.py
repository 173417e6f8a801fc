"""Processes that home has no room for wait for a place, and no job hangs or fails for that."""

import json
import subprocess
import time
from collections.abc import Callable
from typing import Any

import pytest

from kept_commands import Desk
from lab import TERMINAL, UNPROTECTED, Lab, wait_until
from terminal import Terminal
from wide.test_counts import RUNTIMES, needs_runtimes

# Each worker grows to so many MB, and then does what the test puts for THEN.
WORKERS = """
import mmap, multiprocessing, os, signal, sys, time
count, size = map(int, sys.argv[1:])
barrier, flags = multiprocessing.Barrier(count), mmap.mmap(-1, 4096)
def compute(seconds):
    end = time.process_time() + seconds
    while time.process_time() < end: pass
def work(number):
    table = [bytes([number + 1]) * 1_000_000 for _ in range(size)]
    THEN
    os.write(1, b"%d\\n" % sum(part[-1] for part in table))
workers = [multiprocessing.Process(target=work, args=(n,)) for n in range(count)]
if "ENDS" in os.environ:
    os.system("for n in $(seq 60); do sleep $n >/dev/null 2>&1 & done")
for one in workers: one.start()
for one in workers: one.join()
sys.exit(any(one.exitcode for one in workers))
"""
RANKS = """
from mpi4py import MPI
rank = MPI.COMM_WORLD.rank
table = [bytes([rank + 1]) * 1_000_000 for _ in range(40 + 20 * rank)]
total = MPI.COMM_WORLD.allreduce(sum(part[-1] for part in table))
if rank == 0: print(total)
"""
UNTIL_GO = "while not os.path.exists('go'): compute(0.05)"
# Each second a process of the job ends. That may make room, so those that wait for memory go on waiting.
WITH_ENDS = "env ENDS=yes"
GO = "touch go; pkill -x sleep || true"
RECIPES = "all: $(shell seq -f t%g {count})\nt%:\n\t@perl -e '{code}' && touch $@\n"


def desk_of(lab: Callable[..., Lab], memory: str, cpus: str, **options: Any) -> Desk:
    nodes = lab(memory.count(",") + 1, loadd=True, report_cpus=cpus, memory=memory, cpus=0.5, **options)
    desk = Desk(nodes)
    wait_until(lambda: int(desk.out("mosnproc")) == sum(map(int, cpus.split(","))), what="all nodes are known")
    return desk


@pytest.fixture
def alone(lab: Callable[..., Lab]) -> Desk:
    """A home without other nodes, which has room for three workers of 100 MB."""
    return desk_of(lab, "500", "1")


@pytest.fixture
def cut_off(lab: Callable[..., Lab]) -> Desk:
    """A home of one CPU that has lost its other node."""
    desk = desk_of(lab, "600,3000", "1,8")
    desk.lab.cut("n1", "n2")
    wait_until(lambda: desk.out("mosnproc") == "1", 30, "n2 is missed", every=0.5)
    return desk


def start_workers(desk: Desk, count: int, size: int, then: str, before: str = "", **kw: Any) -> subprocess.Popen[str]:
    desk.write("workers.py", WORKERS.replace("THEN", then))
    return desk.start(f"exec mosrun {before} /usr/bin/python3 workers.py {count} {size}", **kw)


def check_sums(job: subprocess.Popen[str], count: int, size: int) -> None:
    printed, errors = job.communicate(timeout=150)
    assert (job.returncode, errors) == (0, "")
    assert sorted(map(int, printed.split())) == [size * (n + 1) for n in range(count)]


def waiting(desk: Desk, code: str = "waits_for_memory") -> list[int]:
    return [one["pid"] for one in json.loads(desk.out("mosps --json")) if one["waits_code"] == code]


def await_waiting(desk: Desk, code: str = "waits_for_memory") -> list[int]:
    return wait_until(lambda: waiting(desk, code), 30, "some wait", every=0.1)


def workers_left(desk: Desk) -> list[str]:
    return desk.run("pgrep -r R,S,D,T,t -f 'python3 worker[s]'", check=False).stdout.split()


@pytest.mark.gate
@pytest.mark.unsanitized
def test_a_pool_that_fits_only_into_the_cluster_meets_at_a_barrier(lab: Callable[..., Lab]) -> None:
    desk = desk_of(lab, "600,1500,1500", "1,4,4")
    check_sums(start_workers(desk, 8, 100, "barrier.wait()"), 8, 100)


@pytest.mark.unsanitized
def test_a_worker_is_held_while_its_move_waits_to_be_repeated(lab: Callable[..., Lab]) -> None:
    """Each first attempt takes too long. By then home has the memory for only one at a time."""
    desk = desk_of(lab, "600,1500,1500", "1,4,4", conf=[UNPROTECTED, "fault = deputy.outbound.frozen:delay=1500"])
    job = start_workers(desk, 8, 0, """for _ in range(200): table.append(bytes(1) * 1_000_000); compute(0.002)
    barrier.wait()""")
    check_sums(job, 8, 0)


@pytest.mark.slow
@pytest.mark.unsanitized
@pytest.mark.parametrize("count, size", [(8, 100), (20, 50), (3, 350)])
def test_workers_never_outrun_the_reserve(lab: Callable[..., Lab], count: int, size: int) -> None:
    """They fill memory while they are being stopped, and their moves need some too."""
    desk = desk_of(lab, "600,1500,1500", "1,4,4")
    for _ in range(8):
        check_sums(start_workers(desk, count, size, "barrier.wait()"), count, size)


@pytest.mark.gate
@pytest.mark.unsanitized
def test_without_other_nodes_workers_take_turns_and_an_interactive_command_does_not_wait(alone: Desk) -> None:
    job = start_workers(alone, 7, 80, UNTIL_GO, WITH_ENDS)
    await_waiting(alone)
    assert "waiting:memory" in alone.out("mosps")
    assert alone.out("mosrun sh -c 'seq 100000 | sort -n | tail -1'") == "100000"
    alone.run(GO)
    check_sums(job, 7, 80)


@pytest.mark.unsanitized
@pytest.mark.parametrize("then", ["barrier.wait()", "flags[number] = 1\n    while sum(flags[:count]) < count: pass"],
                         ids=["sleeping", "spinning"])
def test_workers_that_barely_fit_and_need_each_other_all_run_in_the_end(alone: Desk, then: str) -> None:
    check_sums(start_workers(alone, 5, 80, then), 5, 80)


@needs_runtimes
@pytest.mark.parametrize("memory, cpus", [("500", "1"), ("500,1500", "1,4")], ids=["alone", "with a node"])
def test_mpi_ranks_all_meet(lab: Callable[..., Lab], memory: str, cpus: str) -> None:
    """They spin while they wait for each other, and together nearly fill home."""
    desk = desk_of(lab, memory, cpus)
    desk.write("ranks.py", RANKS)
    command = "mosrun mpirun -n 4 --oversubscribe --mca btl tcp,self --mca btl_tcp_if_include lo python3 ranks.py"
    assert desk.run(f"PATH={RUNTIMES}-mpi/bin:$PATH; {command}", timeout=150).stdout == "800\n"


@pytest.mark.unsanitized
def test_workers_that_copy_their_parents_pages_leave_before_home_is_full(lab: Callable[..., Lab]) -> None:
    desk = desk_of(lab, "600,2000,2000", "2,2,2")
    loads = WORKERS.replace("workers = [", "rows = [(n, n + 1000) for n in range(1_000_000)]\nworkers = [")
    desk.write("workers.py", loads.replace("THEN", "sum(a + b for a, b in rows); barrier.wait()"))
    check_sums(desk.start("exec mosrun /usr/bin/python3 workers.py 6 1"), 6, 1)


@pytest.mark.gate
def test_workers_that_cannot_move_are_never_stopped_for_a_cpu(lab: Callable[..., Lab]) -> None:
    desk = desk_of(lab, "2000,2000", "1,8")
    shares = WORKERS.replace("mmap(-1, 4096)", "mmap(-1, 1 << 20)")
    desk.write("workers.py", shares.replace("THEN", "compute(0.3)"))
    job = desk.start("exec mosrun /usr/bin/python3 workers.py 6 1")
    while job.poll() is None:
        assert waiting(desk, "waits_for_cpu") == []
    check_sums(job, 6, 1)


def test_over_a_slow_link_a_worker_runs_while_its_memory_is_sent(lab: Callable[..., Lab]) -> None:
    desk = Desk(lab(2, loadd=True, report_cpus="1,4", cpus=0.5, rate=30))
    job = start_workers(desk, 3, 0, """noise = os.urandom(12 << 20)
    while not os.path.exists('go'): sum(range(5_000_000))""")
    moves = wait_until(lambda: [move for move in json.loads(desk.out("mosstat --moves --json")) if not move["error"]],
                       90, "a worker moves", every=0.5)
    desk.run(GO)
    check_sums(job, 3, 0)
    assert all(move["rounds"] > 0 for move in moves), moves


def test_a_worker_that_outwrites_the_link_is_not_stopped_for_the_transfer(lab: Callable[..., Lab]) -> None:
    desk = Desk(lab(2, loadd=True, report_cpus="1,4", cpus=0.5, rate=50))
    job = start_workers(desk, 3, 0, """noise = bytearray(os.urandom(20 << 20))
    while not os.path.exists('go'):
        for _ in range(20): noise.reverse(); noise[::4096] = os.urandom(len(noise) >> 12)""")

    def verdicts() -> str:
        pids = desk.out("pgrep -x python3 || true").split()
        return "".join(desk.run(f"mosps --why {pid} --json", check=False).stdout for pid in pids)
    wait_until(lambda: "pause_too_long" in verdicts() or " n2 " in desk.out("mosps"), 120, "a move ends", every=0.5)
    assert " n2 " not in desk.out("mosps")
    desk.run(GO)
    check_sums(job, 3, 0)


def test_a_job_that_fits_never_waits(lab: Callable[..., Lab]) -> None:
    desk = desk_of(lab, "2000,2000", "2,4")
    job = start_workers(desk, 2, 200, "compute(1)")
    while job.poll() is None:
        assert waiting(desk) + waiting(desk, "waits_for_cpu") == []
    check_sums(job, 2, 200)


@pytest.mark.gate
@pytest.mark.unsanitized
def test_small_workers_of_a_large_parent_do_not_wait_for_memory(lab: Callable[..., Lab]) -> None:
    desk = desk_of(lab, "1000", "1")
    loads = WORKERS.replace("workers = [", "data = b'x' * 400_000_000\ncompute(0.6)\nworkers = [")
    desk.write("workers.py", loads.replace("THEN", "barrier.wait(); compute(0.1)"))
    job = desk.start("exec mosrun /usr/bin/python3 workers.py 8 8")
    while job.poll() is None:
        assert waiting(desk) == []
        time.sleep(0.1)
    check_sums(job, 8, 8)


@pytest.mark.alone  # with less than its share of the CPUs, a command takes over a second and is not brief
def test_brief_commands_pass_those_that_fill_home(cut_off: Desk) -> None:
    brief = "perl -e '1 until (times)[0] + (times)[1] > 0.07'\n"  # most of that is system time
    cut_off.write("commands", "until [ -e go ]; do :; done\n" * 2 + "sleep 1\n" + brief * 8 + "touch go\n")
    cut_off.run(r"mosrun xargs -P3 -d '\n' -n 1 sh -c < commands", timeout=30)


def test_a_long_pipeline_is_not_held_up(lab: Callable[..., Lab]) -> None:
    desk = desk_of(lab, "1000,1000", "1,4")
    pipeline = "seq 300000" + " | gzip | gzip -d" * 6 + " | md5sum"
    assert desk.out(f"mosrun sh -c '{pipeline}'") == desk.out("seq 300000 | md5sum")


@pytest.mark.unsanitized
def test_a_signal_reaches_the_handler_of_a_process_that_waits(alone: Desk) -> None:
    handles = "signal.signal(signal.SIGUSR1, lambda *_: open(f'got{os.getpid()}', 'w').write('yes'))\ndef compute"
    alone.write("workers.py", WORKERS.replace("THEN", UNTIL_GO).replace("def compute", handles))
    job = alone.start(f"exec mosrun {WITH_ENDS} /usr/bin/python3 workers.py 7 80")
    pid = await_waiting(alone)[-1]
    alone.run(f"kill -USR1 {pid}")
    alone.await_text(f"got{pid}", "yes")
    alone.run(GO)
    check_sums(job, 7, 80)


@pytest.mark.unsanitized
def test_workers_that_wait_outlive_their_parent_and_a_full_page_cache(alone: Desk) -> None:
    alone.run("cat /usr/lib/x86_64-linux-gnu/*.so.* 2>&1 | head -c 1G | wc -c")
    job = start_workers(alone, 7, 80, UNTIL_GO, WITH_ENDS)
    await_waiting(alone)
    alone.run("pkill -KILL -o -f '^/usr/bin/python3 workers'; " + GO)
    assert sorted(map(int, job.communicate(timeout=150)[0].split())) == [80 * (n + 1) for n in range(7)]


@pytest.mark.unsanitized
def test_timeout_ends_all(alone: Desk) -> None:
    job = start_workers(alone, 7, 80, UNTIL_GO, f"{WITH_ENDS} timeout 8")
    await_waiting(alone)
    assert job.wait(timeout=30) == 124
    wait_until(lambda: not workers_left(alone), what="all have ended")


@pytest.mark.unsanitized
def test_ctrl_z_stops_all_and_ctrl_c_ends_all(alone: Desk) -> None:
    alone.write("workers.py", WORKERS.replace("THEN", UNTIL_GO))
    terminal = Terminal(alone.lab, user=alone.user)
    terminal.line(f"cd {alone.path}; mosrun {WITH_ENDS} /usr/bin/python3 workers.py 7 80 2>/dev/null")
    await_waiting(alone)
    terminal.keys("C-z")
    terminal.expect("Stopped")
    wait_until(lambda: set(alone.out("ps -o state= -C python3").split()) == {"T"}, what="all are stopped")
    wait_until(lambda: "waiting" not in alone.out("mosps"), what="mosps calls all stopped")
    terminal.line("fg")
    wait_until(lambda: "T" not in alone.out("ps -o state= -C python3").split(), what="all go on")
    await_waiting(alone)
    terminal.keys("C-c")
    wait_until(lambda: not workers_left(alone), what="all have ended")


@pytest.mark.unsanitized
@pytest.mark.parametrize("signal", ["KILL", "STOP"])
@pytest.mark.parametrize("daemon", ["process-holder", "migrated", "loadd"])
def test_a_job_ends_although_a_daemon_dies_or_hangs(alone: Desk, daemon: str, signal: str) -> None:
    # All fit, but only by using the reserve.
    job = start_workers(alone, 5, 80, f"{UNTIL_GO}\n    barrier.wait()", WITH_ENDS)
    await_waiting(alone)
    alone.lab.exec("n1", ["pkill", f"-{signal}", "-o", "-x", daemon])
    alone.run(GO)
    check_sums(job, 5, 80)
    alone.lab.exec("n1", ["pkill", "-CONT", "-x", daemon], check=False)


@pytest.mark.unsanitized
def test_a_build_goes_on_at_homes_width_and_widens_when_the_node_returns(cut_off: Desk) -> None:
    desk = cut_off
    desk.write("Makefile", RECIPES.format(count=24, code="vec($$m, 100 << 20, 8) = 1; 1 until (times)[0] > 0.3"))
    job = desk.start("exec mosrun make -j")
    await_waiting(desk)
    desk.lab.heal()
    assert job.communicate(timeout=150) == ("", "") and job.returncode == 0
    assert wait_until(lambda: json.loads(desk.out("mosstat --last --json"))["tasks"]["cpu_s"].get("n2"))


def test_recipes_that_wait_for_each_other_all_start(cut_off: Desk) -> None:
    meet = "open F, q(>), q(began$@); select undef, undef, undef, 0.01 until (() = glob q(began*)) == 8"
    cut_off.write("Makefile", RECIPES.format(count=8, code=meet))
    cut_off.run("mosrun make -j")


@pytest.mark.parametrize("meet", [
    "open F, qq(>here-$ARGV[0]); $x++ until (() = glob q(here-*)) == 6",
    "open F, qq(>here-$ARGV[0]); for $peer (1 .. 6) { $x++ until -e qq(here-$peer) }",
    "open F, q(>>all); syswrite F, 1; do { open G, q(all); $all = <G> } until length $all == 6",
], ids=["listing", "lookup", "log"])
def test_commands_that_spin_for_each_other_do_not_stay_tasks(lab: Callable[..., Lab], meet: str) -> None:
    desk = desk_of(lab, "2000,2000", "1,8")
    desk.run(f"touch all; seq 6 | mosrun xargs -P6 -n1 perl -e '{meet}'", timeout=100)
    reasons = [one["reason"] for one in json.loads(desk.out("mosstat --last --json"))["tasks"]["discards"]]
    assert any(reason.startswith("it keeps looking at") for reason in reasons), reasons
    assert not any("CPU time" in reason for reason in reasons), reasons


def test_a_job_that_has_spread_is_not_told_of_the_option(lab: Callable[..., Lab]) -> None:
    desk = Desk(lab(2, loadd=True, report_cpus="2,8"))
    # A worker that waited for slow forwarded calls, as those of compute() are, would not count as busy.
    job = start_workers(desk, 4, 1, "while not os.path.exists('go'): sum(range(5_000_000))")
    pids = wait_until(lambda: len(all := desk.out("pgrep -x python3 || true").split()) == 5 and all)
    for pid in pids[2:]:
        wait_until(lambda pid=pid: desk.run(f"mosmigrate {pid} n2", check=False).returncode == 0)

    def elapsed_s() -> float:
        return json.loads(desk.out("mosstat --last --json"))["elapsed_s"]
    # The report names a loss after its longest phase, so the job has to stay spread for longer than it was at home.
    enough_s = max(10, 3 * elapsed_s())
    wait_until(lambda: elapsed_s() > enough_s, 2 * enough_s, every=0.5)
    desk.run("touch go")
    job.wait(timeout=20)
    assert "home_width" not in [loss["code"] for loss in json.loads(desk.out("mosstat --last --json"))["unused"]]


def test_a_job_that_is_only_as_wide_as_home_is_told_of_the_option(lab: Callable[..., Lab]) -> None:
    nodes = lab(2, loadd=True, report_cpus="2,8")
    desk = Desk(nodes)
    job = start_workers(desk, 2, 1, UNTIL_GO, stderr=TERMINAL)
    assert job.stderr is not None and "mosrun --wide" in job.stderr.readline()
    desk.run("touch go")
    job.wait(timeout=20)
    loss = json.loads(desk.out("mosstat --last --json"))["unused"][0]
    assert loss["code"] == "home_width" and "--wide" in loss["advice"]


def test_a_wide_job_that_is_only_as_wide_as_home_is_told_the_remedy(lab: Callable[..., Lab]) -> None:
    desk = Desk(lab(2, loadd=True, report_cpus="2,8"))
    job = start_workers(desk, 2, 1, UNTIL_GO, "-w")

    def largest_loss() -> dict[str, str]:
        report = json.loads(desk.run("mosstat --last --json", check=False).stdout or "{}")
        return (report.get("unused") or [{}])[0]
    wait_until(lambda: largest_loss().get("code") == "counts_home", 30, every=0.5)
    assert "wide-programs" in largest_loss()["advice"]
    desk.run(GO)
    job.wait(timeout=20)
