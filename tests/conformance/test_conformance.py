"""Holds every conformance program against itself: unmoved, broken on purpose, and moved by Drover.

    pytest test_conformance.py              everything (root; brings up a lab of three nodes)
    pytest test_conformance.py -k "not moved"   without Drover, as any user

Environment: DROVER_CONFORM_CONF (lines for the nodes' drover.conf),
DROVER_BUILD_DIR (default: build), DROVER_CONFORM_ROUNDS, DROVER_CONFORM_SEED (default: 1),
DROVER_CONFORM_PARALLEL, DROVER_CONFORM_NESTED (mover.py), DROVER_TEST_PERSONAL=1 (without root).
The seed of the moments of moving is printed; results of the moved runs are
left in conformance-results.json in the build directory.
"""

import itertools
import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).resolve().parent))
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "cluster"))

from core_limit import needs_cores  # noqa: E402
from mover import run_moved  # noqa: E402
from personal_lab import IS_PERSONAL_RUN, lab_of_this_run  # noqa: E402
from program import BUILD, SOURCES, all_programs, few_programs, run_here  # noqa: E402

PROGRAMS = {program.name: program for program in all_programs()}
ROUNDS = int(os.environ.get("DROVER_CONFORM_ROUNDS", "80"))
SEED = int(os.environ.get("DROVER_CONFORM_SEED", "1"))
PARALLEL = int(os.environ.get("DROVER_CONFORM_PARALLEL", "4"))
FEWEST_PROGRAMS = 56
FEWEST_MOVES = 2
# In a personal cluster these stay at home, for their shared memory or for files that they have just written.
NEED_ROOT = {"mem_aliased", "mem_file_both", "mem_file_lease", "mem_file_map", "mem_file_private",
             "mem_file_shared_ro", "mem_forked", "mem_shared_own", "thr_file_map"}


def each_name(in_gate):
    """Runs a test with the name of each program."""
    marks = {name: [pytest.mark.gate] if name in in_gate else [] for name in sorted(PROGRAMS)}
    marks["exit_core_limit"].append(needs_cores)
    if IS_PERSONAL_RUN:
        del marks["mem_seen"]  # only root can show the memory of a process that is away to others
    return pytest.mark.parametrize("name", [pytest.param(name, marks=marks[name]) for name in marks])


each_program = each_name(in_gate=())
each_moved = each_name(in_gate=few_programs())


class Runs:
    """Runs of the selected programs, a few at once: the first test that asks starts them all."""

    def __init__(self, names, run):
        self.pool = ThreadPoolExecutor(PARALLEL)
        self.futures = {name: self.pool.submit(run, PROGRAMS[name]) for name in names}

    def __getitem__(self, name):
        return self.futures[name].result()

    def close(self):
        self.pool.shutdown(wait=True, cancel_futures=True)


def selected(request, *tests):
    """The names with which any of these tests will be run."""
    items = [item for item in request.session.items if item.fspath == request.node.fspath]
    chosen = [item for item in items if getattr(item, "originalname", "") in tests]
    return sorted({item.callspec.params["name"] for item in chosen})


@pytest.fixture(scope="module")
def native_runs(request):
    names = selected(request, test_native.__name__, test_moved.__name__)
    runs = Runs(names, lambda program: run_here(program, program.rounds(ROUNDS)))
    yield runs
    runs.close()


@pytest.fixture(scope="module")
def broken_runs(request):
    names = selected(request, test_broken.__name__)
    # Whole runs next to each other: what is broken shows in the first rounds, or at the end.
    runs = Runs(names, lambda program: (run_here(program, 12), run_here(program, 12, broken=True)))
    yield runs
    runs.close()


def run_moved_enough(lab, program, native):
    """Once more if all was well, but it had ended before it was moved as often as it has to be: the
    machine had too much else to do."""
    rounds = program.rounds(ROUNDS)
    run = run_moved(lab, program, rounds, SEED)
    well = run.outcome == native and not any(error for _, _, error in run.moves)
    if well and len(run.moves) < FEWEST_MOVES:
        run = run_moved(lab, program, rounds, SEED)
    return run


@pytest.fixture(scope="module")
def moved_runs(request, native_runs):
    print(f"seed of the moves: DROVER_CONFORM_SEED={SEED}")
    lab = lab_of_this_run(3, conf=os.environ.get("DROVER_CONFORM_CONF", "").splitlines())
    runs = None
    try:
        names = selected(request, test_moved.__name__)
        runs = Runs(
            names, lambda program: run_moved_enough(lab, program, native_runs[program.name])
        )
        yield runs
        save_results(runs)
    finally:
        if runs:
            runs.close()
        lab.down()


def save_results(runs):
    """What the counters said, for whoever wants figures rather than verdicts."""
    results = {}
    for name, future in runs.futures.items():
        if future.done() and not future.cancelled() and not future.exception():
            run = future.result()
            results[name] = {"moves": run.moves, "seconds": run.seconds, "job": run.job}
    path = BUILD / "conformance-results.json"
    path.write_text(json.dumps({"seed": SEED, "rounds": ROUNDS, "programs": results}, indent=1))


@pytest.mark.gate
def test_every_program_is_declared():
    assert len(PROGRAMS) >= FEWEST_PROGRAMS
    stray = [path.name for path in SOURCES.glob("*.c") if f'"{path.stem}"' not in path.read_text()]
    assert not stray, f"they do not print `ok` and their own name: {stray}"


@each_program
def test_native(name, native_runs):
    """Without Drover, the program passes."""
    program, outcome = PROGRAMS[name], native_runs[name]
    assert outcome.stdout.startswith("READY\n"), outcome.stdout[-2000:]
    assert f"\nok {name}\n" in outcome.stdout, outcome.stdout[-2000:]
    assert "FAIL" not in outcome.stdout
    assert outcome.status == program.ends


@each_program
def test_broken(name, broken_runs):
    """With what it observes spoiled, the program does not pass: its checks can fail."""
    whole, broken = broken_runs[name]
    assert broken != whole, f"CONFORM_BREAK went unnoticed: {PROGRAMS[name].breaks_when}"
    assert broken.status == 1 or PROGRAMS[name].ends != 0


def first_difference(moved, native):
    """Where the moved program's output leaves that of the unmoved one, in one line."""
    pairs = itertools.zip_longest(moved.splitlines(), native.splitlines(), fillvalue="its end")
    told, expected = next(pair for pair in pairs if pair[0] != pair[1])
    return f"moved it gave {told!r}, unmoved {expected!r}"


@each_moved
def test_moved(name, native_runs, moved_runs):
    """Moved about, the program does and prints what it does and prints unmoved."""
    program, native = PROGRAMS[name], native_runs[name]
    moved = moved_runs[name]
    told = f"seed {SEED}, moves {moved.moves}, job {moved.job}, stderr {moved.errors[-2000:]}"
    if moved.outcome.stdout != native.stdout:
        pytest.fail(f"{first_difference(moved.outcome.stdout, native.stdout)}; {told}")
    assert moved.outcome.status == program.ends == native.status, told
    if IS_PERSONAL_RUN and name in NEED_ROOT:
        assert all("only an installed Drover" in error or "already" in error for _, _, error in moved.moves if error)
        return
    if not program.may_come_home:
        # A program may be on its way home by itself when it is ordered there.
        assert not [error for _, _, error in moved.moves if error], told
    assert len([error for _, _, error in moved.moves if not error]) >= FEWEST_MOVES, told
    check_counters(program, moved, told)


def check_counters(program, moved, told):
    """Equal output proves little if nothing happened away: the deputy's own counters must agree."""
    assert moved.job is not None, f"mosps does not know the job any more; {told}"
    assert moved.job["moves"] >= FEWEST_MOVES and moved.job["away_s"] > 0, told
    for call in program.calls("forwarded"):
        served, forced_home = moved.call(call)
        assert served > 0, f"{call} was never served while away; {told}"
        assert forced_home == 0, f"{call} forced {forced_home} homecomings; {told}"
    for call in program.calls("local"):
        assert moved.call(call)[1] == 0, f"{call} forced homecomings; {told}"
    for call in program.calls("comehome"):
        assert moved.call(call)[1] > 0, f"{call} was never called while away; {told}"
    for call in program.calls("either"):
        assert sum(moved.call(call)) > 0, f"{call} was never called while away; {told}"
