"""Moves and recoveries, checked in all of their runs within bounds by spin; see docs/internals/protocol.md.

Each model has to pass as it is, and every mutation of it, each a mistake that a program could make,
has to be found. Its messages, states and steps are compared with those of the code. With DROVER_MODEL_ALL
in the environment more is explored than a run of all tests has the time for.
"""

import os
import re
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
MODEL = Path(__file__).with_name("protocol.pml")
RECOVERY_MODEL = MODEL.with_name("recovery.pml")
RERUN_MODEL = MODEL.with_name("rerun.pml")
BIN = Path(os.environ.get("DROVER_BIN", ROOT / "build" / "bin"))
MEMORY_MB = 3500

# What is explored: orders to move, faults, calls of the program, and what else it does.
CLEAN = {
    "a-call": dict(MOVES=2, FAULTS=1, CALLS=1, NOTES=0),
    "a-declaration": dict(MOVES=2, FAULTS=1, CALLS=0, NOTES=1),
    "three-moves": dict(MOVES=3, FAULTS=1, CALLS=0, NOTES=0),
    "two-faults": dict(MOVES=1, FAULTS=2, CALLS=1, NOTES=1),
    "kept": dict(KEEP=1, MOVES=2, FAULTS=1, CALLS=0, NOTES=0),
    "kept-and-two-faults": dict(KEEP=1, MOVES=1, FAULTS=2, CALLS=1, NOTES=1),
    "pre-copy": dict(PREPARES=1, MOVES=2, FAULTS=1, CALLS=0, NOTES=0),
}
LARGE = {
    "pre-copy-and-a-call": dict(PREPARES=1, MOVES=2, FAULTS=0, CALLS=1, NOTES=1, NEEDS=1),
    "a-disturbed-call": dict(MOVES=2, FAULTS=1, CALLS=1, NOTES=0, DISTURBANCES=1),
    "needs-home-or-exits": dict(MOVES=2, FAULTS=1, CALLS=0, NOTES=0, NEEDS=1, EXITS=1),
    "two-calls": dict(MOVES=2, FAULTS=1, CALLS=2, NOTES=0),
    "kept-and-a-call": dict(KEEP=1, MOVES=2, FAULTS=1, CALLS=1, NOTES=0),
}
LARGEST = {
    "two-moves-and-two-faults": dict(MOVES=2, FAULTS=2, CALLS=0, NOTES=0),
    "kept-two-moves-and-two-faults": dict(KEEP=1, MOVES=2, FAULTS=2, CALLS=0, NOTES=0),
    "three-moves-and-a-call": dict(MOVES=3, FAULTS=1, CALLS=1, NOTES=0),
}
if os.environ.get("DROVER_MODEL_ALL"):
    LARGE |= LARGEST

PLAIN = dict(CALLS=0, NOTES=0)
# The smallest bounds within which each is found, and the property that it breaks.
MUTATIONS = {
    "RUNS_BEFORE_COMMIT": (dict(MOVES=1, FAULTS=0), "one copy"),
    "NO_WAIT_FOR_END": (dict(MOVES=1, FAULTS=1), "one copy"),
    "NO_WAIT_FOR_END_OF_HOP": (dict(MOVES=2, FAULTS=1), "one copy"),
    "CLOSED_IS_ENDED": (dict(MOVES=1, FAULTS=1), "one copy"),
    "HEARTBEAT_IN_DOUBT": (dict(MOVES=1, FAULTS=1), "one copy"),
    "LEASE_FROM_COMMIT": (dict(MOVES=1, FAULTS=1), "one copy"),
    "WAKES_UNANSWERED": (dict(MOVES=1, FAULTS=1), "one copy"),
    "RUNS_WITHOUT_LEASE": (dict(MOVES=1, FAULTS=1), "one copy"),
    "NO_EXITKILL": (dict(MOVES=1, FAULTS=1), "one copy"),
    "HOP_WITHOUT_FREEZE": (dict(MOVES=2, FAULTS=0), "one copy"),
    "RESTARTS_ON_LOSS": (dict(MOVES=1, FAULTS=1), "one copy"),
    "SERVES_IN_DOUBT": (dict(MOVES=1, FAULTS=1, CALLS=1), "exactly once"),
    "RESULT_DROPPED_AT_RECALL": (dict(MOVES=2, FAULTS=0, CALLS=1), "exactly once"),
    "ANSWER_NOT_IN_IMAGE": (dict(MOVES=2, FAULTS=0, CALLS=1), "exactly once"),
    "LEAVES_IN_CALL": (dict(MOVES=2, FAULTS=0, CALLS=1), "exactly once"),
    "EXITKILL_TOO_EARLY": (dict(MOVES=1, FAULTS=1), "no move"),
    "FAILED_HOP_IS_LOSS": (dict(MOVES=2, FAULTS=1), "no move"),
    "REFUSED_IMAGE_DISCARDS": (dict(MOVES=2, FAULTS=1), "no move"),
    "ANSWER_STAYS_DUE": (dict(MOVES=3, FAULTS=1), "settled"),
    "NOT_DECLARED_ANEW": (dict(MOVES=2, FAULTS=1, NOTES=1), "settled"),
    "CANCEL_IS_UNTOLD": (dict(PREPARES=1, MOVES=2, FAULTS=0), "settled"),
    # Of a process whose memory is kept.
    "NO_WAIT_FOR_LEASE": (dict(KEEP=1, MOVES=1, FAULTS=1), "one copy"),
    "NOT_RESET": (dict(KEEP=1, MOVES=1, FAULTS=1), "one copy"),
    "COUNTS_FROM_WHEN_IT_HEARS": (dict(KEEP=1, MOVES=1, FAULTS=1), "one copy"),
    "LEASE_RENEWED_BY_GUEST": (dict(KEEP=1, MOVES=2, FAULTS=1), "one copy"),
    "HANGS_PAST_ITS_LEASE": (dict(KEEP=1, MOVES=2, FAULTS=1), "one copy"),
    "GOES_ON_WITHOUT_LEASE": (dict(KEEP=1, MOVES=2, FAULTS=1), "one copy"),
    "EFFECT_COUNTS_AT_ITS_END": (dict(KEEP=1, MOVES=1, FAULTS=1, CALLS=1), "exactly once"),
    "GOES_BACK_PAST_AN_EFFECT": (dict(KEEP=1, MOVES=1, FAULTS=1, CALLS=1), "exactly once"),
}
# Which of the model's assertions stands for which property.
PROPERTIES = {
    "one copy": r"<=1\)",
    "exactly once": r"effects\[",
    "no move": r"blamed\[|d!=",
    "settled": r"effects\[0\]==1\)|\(said|said\)",
}

RECOVERY = dict(CALLS=2, FAULTS=2, SNAPSHOTS=1, SIGNALS=1)
# What differs from those bounds, and what spin says of the mutation.
RECOVERY_MUTATIONS: dict[str, tuple[dict[str, int], str]] = {
    "NO_BUNDLES": ({}, "effects"),
    "REPLAY_UNCHECKED": ({}, "effects"),
    "REPLAY_NOT_ABANDONED": (dict(SNAPSHOTS=0), "effects|replies"),
    "SNAPSHOT_FORGETS_CALL": ({}, "effects|replies"),
    "IMAGE_REPLACED_EARLY": ({}, "replies"),
    "ALL_RESENT": ({}, "replies"),
    "POSITION_BEGINS_ANEW": ({}, "replies"),
    "NOTHING_RESENT": (dict(SIGNALS=0), "invalidendstate"),
    "COMMIT_WITHOUT_RESET": ({}, "connected"),
}

RERUN_MUTATIONS = {
    "READERS_UNWATCHED": "seen",
    "APPENDERS_UNWATCHED": "appended|matched",
    "NO_LOOK_BEFORE_CUT": "seen|appended|matched",
    "NO_LOOK_AFTER_CUT": "seen|appended|matched",
    "PIPE_UNCHECKED": "request",
    "ANSWER_BEFORE_REQUEST": "early",
    "OLD_IMAGE_KEPT": "matched",
}

# The leases: by how many ticks home waits longer than a guest, and how late a guest may be.
LEASES = {
    "home-longer": (dict(LEASE=3, HOME_WAIT=4, DRIFT=0), True),
    "home-longer-than-drift": (dict(LEASE=3, HOME_WAIT=5, DRIFT=1), True),
    "equal": (dict(LEASE=3, HOME_WAIT=3, DRIFT=0), False),
    "swapped": (dict(LEASE=5, HOME_WAIT=3, DRIFT=0), False),
    "drift-as-large-as-the-margin": (dict(LEASE=3, HOME_WAIT=4, DRIFT=1), False),
}

# What the model must be able to do, or that it finds nothing would mean nothing.
REACHED = ("OUTBOUND", "HOMECOMING", "HOP", "COMMIT_UNDONE", "HOP_UNDONE", "IMAGE_REFUSED", "LOSS",
           "LEASE_ENDED", "MOVED_FROM_LOST_SOURCE")
REACHED_KEPT = ("WENT_BACK", "WENT_BACK_AT_ONCE")

# Of the code's messages, those that this model leaves out (README.md, "What is not modelled").
NOT_MODELLED = {
    "kHello", "kClockAsk", "kClockTell", "kClockDone",
    "kIdentity", "kOfferContent", "kWantContent", "kContent", "kLayout", "kPages", "kState",
    "kMask", "kMaskSet", "kSignal", "kFatal", "kThreads", "kLimits", "kStop",
    "kContinue", "kCpuUsed", "kCpuWatch", "kSchedule",
    "kAskMemory", "kMemory", "kMemoryWritten", "kAccess", "kAccessed",
    "kAskContent", "kMappedContent", "kUnmapped",
    "kAnsweredAway", "kAnswers", "kAskRead", "kCatchUp", "kRead", "kOutputNotes", "kPollIsEmpty",
    "kWrites", "kAskCredit", "kCredit", "kReturnCredit", "kRecallCredit",
    "kAskSemaphore", "kSemaphore", "kAddToSemaphore", "kTokenTaken", "kSettleToken",
    "kNewFile", "kCloseNewFile",
    "kHeldPages", "kRound", "kSamePages", "kProgress",
    "kChildCall", "kChildReply", "kChildState",
    "kLender", "kBorrow",
    "kOfferBase", "kBaseHeld", "kFromBase", "kBasePages", "kComingContent",
    # recovery.pml has these.
    "kProtect", "kJournal", "kTakeSnapshot", "kSnapshotBegin", "kSnapshotEnd", "kAskStored", "kStored",
    # rerun.pml has what a rerun does, without its messages.
    "kTryCall", "kTryAccess", "kRerunEnd", "kAskToWrite", "kMayWrite",
}

# The deputy's state for each of the model's, which also has the steps within one turn of its loop.
DEPUTY_STATES = {
    **dict.fromkeys(("dConnected", "dFrozen", "dAgree", "dCommit", "dEndBody"), "outbound"),
    **dict.fromkeys(("dTakeImage", "dRebuild"), "receiving"),
    **dict.fromkeys(("dHopOpen", "dPreCopyHop"), "preparing a hop"),
    **dict.fromkeys(("dAwaitHop", "dCommitHop", "dHopEndBody"), "awaiting the target"),
    "dServe": "serving", "dPreCopyHome": "preparing to come home", "dAwaitAnswer": "undoing a move",
    "dBodyLost": "remote process lost", "dNone": "home", "dOver": "ended", "dLost": "lost",
    "dRecover": "recovering",
}
TRANSITIONS_NOT_MODELLED = {
    # P executes another program.
    "serving -> home", "preparing to come home -> home", "preparing a hop -> home",
    "awaiting the target -> home", "undoing a move -> home", "recovering -> home",
    # P cannot be stopped, or not be restored from its kept memory.
    "remote process lost -> lost",
}


class Exploration:
    """What spin is to walk through: the model within bounds, as it is or with a mutation."""

    def __init__(self, bounds, mutation=None, optimize="-O0", cycles=False, model=MODEL):
        self.model = model
        self.macros = [f"-D{name}={value}" for name, value in bounds.items()]
        self.macros += [f"-D{mutation}"] if mutation else []
        self.optimize = optimize
        self.cycles = cycles

    def run(self, directory):
        """Until something is violated or all states have been seen."""
        text = subprocess.run(["spin", *self.macros, "-a", self.model], cwd=directory, text=True,
                              capture_output=True, timeout=60)
        assert text.returncode == 0 and "rror" not in text.stdout, text.stdout
        kind = "-DNP" if self.cycles else "-DSAFETY"
        # At -O0, gcc otherwise compares with each case of the verifier's switch in turn, and that is ten times slower.
        subprocess.run(["gcc", self.optimize, "-fjump-tables", "-w", kind, "-DNOREDUCE", f"-DMEMLIM={MEMORY_MB}",
                        *(["-DCOLLAPSE"] if self.optimize != "-O0" else []),
                        "-o", "pan", "pan.c"], cwd=directory, check=True, timeout=600)
        options = ["-n", "-m1000000", "-w22"] + (["-l"] if self.cycles else [])
        return Outcome(subprocess.run(["./pan", *options], cwd=directory, text=True,
                                      capture_output=True, timeout=1500).stdout)


class Outcome:
    def __init__(self, output):
        self.output = output
        found = re.search(r"errors: (\d+)", output)
        short = ("max search depth too small", "-DMEMLIM", "out of memory")
        self.complete = found is not None and not any(words in output for words in short)
        self.errors = int(found[1]) if found else -1
        violated = re.search(r"pan:1: (.*) \(at depth", output)
        self.words = violated[1].replace(" ", "") if violated else ""


# Every test's exploration. They are made two at a time.
EXPLORATIONS = {
    **{("clean", name): Exploration(bounds) for name, bounds in CLEAN.items()},
    **{("large", name): Exploration(bounds, optimize="-O1") for name, bounds in LARGE.items()},
    **{("mutation", name): Exploration(PLAIN | bounds, name)
       for name, (bounds, _) in MUTATIONS.items()},
    **{("lease", name): Exploration(PLAIN | dict(MOVES=1, FAULTS=1) | bounds)
       for name, (bounds, _) in LEASES.items()},
    **{("reached", name): Exploration(PLAIN | dict(MOVES=2, FAULTS=1, REACH=name))
       for name in REACHED},
    **{("reached", name): Exploration(PLAIN | dict(KEEP=1, MOVES=1, FAULTS=1, REACH=name))
       for name in REACHED_KEPT},
    ("transitions", "deputy"): Exploration(
        PLAIN | dict(TRANSITIONS=1, PREPARES=1, MOVES=2, FAULTS=1)),
    ("ends", "all"): Exploration(PLAIN | dict(MOVES=2, FAULTS=1), cycles=True),
    ("ends", "kept"): Exploration(PLAIN | dict(KEEP=1, MOVES=2, FAULTS=1), cycles=True),
    ("clean", "recovery"): Exploration(RECOVERY, model=RECOVERY_MODEL),
    ("ends", "recovery"): Exploration(RECOVERY, cycles=True, model=RECOVERY_MODEL),
    ("reached", "second-recovery"): Exploration(RECOVERY | dict(REACH=1), model=RECOVERY_MODEL),
    **{("recovery-mutation", name): Exploration(RECOVERY | bounds, name, model=RECOVERY_MODEL)
       for name, (bounds, _) in RECOVERY_MUTATIONS.items()},
    ("clean", "rerun"): Exploration({}, model=RERUN_MODEL),
    ("reached", "file-written-anew"): Exploration(dict(REACH=1), model=RERUN_MODEL),
    **{("rerun-mutation", name): Exploration({}, name, model=RERUN_MODEL) for name in RERUN_MUTATIONS},
}


@pytest.fixture(scope="module")
def explored(request, tmp_path_factory):
    wanted = [item.callspec.params["which"] for item in request.session.items
              if item.module is request.module and hasattr(item, "callspec")]
    pool = ThreadPoolExecutor(2)
    runs = {which: pool.submit(EXPLORATIONS[which].run, tmp_path_factory.mktemp(which[1]))
            for which in wanted}

    def outcome(which):
        seen = runs[which].result()
        print(seen.output)
        assert seen.complete
        return seen

    yield outcome
    pool.shutdown(cancel_futures=True)


def all_of(kind):
    names = [which for which in EXPLORATIONS if which[0] == kind]
    return pytest.mark.parametrize("which", names, ids=[name for _, name in names])


@all_of("clean")
def test_nothing_is_violated(explored, which):
    assert explored(which).errors == 0


@pytest.mark.slow
@pytest.mark.timeout(1800)
@all_of("large")
def test_nothing_is_violated_in_many_more_states(explored, which):
    assert explored(which).errors == 0


@pytest.mark.slow
@all_of("ends")
def test_every_run_ends(explored, which):
    """So a look at where runs end is a look at all of them."""
    assert explored(which).errors == 0


@all_of("mutation")
def test_a_mutation_is_found(explored, which):
    seen = explored(which)
    assert seen.errors == 1
    assert re.search(PROPERTIES[MUTATIONS[which[1]][1]], seen.words), seen.words


@all_of("recovery-mutation")
def test_a_mutation_of_recovery_is_found(
        explored: Callable[[tuple[str, str]], Outcome], which: tuple[str, str]) -> None:
    seen = explored(which)
    assert seen.errors == 1
    assert re.search(RECOVERY_MUTATIONS[which[1]][1], seen.words), seen.words


@all_of("rerun-mutation")
def test_a_mutation_of_a_rerun_is_found(
        explored: Callable[[tuple[str, str]], Outcome], which: tuple[str, str]) -> None:
    seen = explored(which)
    assert seen.errors == 1
    assert re.search(RERUN_MUTATIONS[which[1]], seen.words), seen.words


@all_of("lease")
def test_home_waits_for_longer_than_any_guest_runs(explored, which):
    seen = explored(which)
    if LEASES[which[1]][1]:
        assert seen.errors == 0
    else:
        assert re.search(PROPERTIES["one copy"], seen.words), seen.words


@pytest.mark.slow
@all_of("reached")
def test_the_model_comes_to(explored, which):
    seen = explored(which)
    assert seen.errors == 1 and "!=" in seen.words, seen.words


def model_list(name: str, model: Path = MODEL) -> list[str]:
    declared = re.findall(rf"mtype:{name} = {{(.*?)}}", model.read_text(), re.S)[0]
    return re.findall(r"\w+", declared)


def model_set(name):
    return set(model_list(name))


def enumerators(name: str) -> set[str]:
    header = (ROOT / "remote-syscall/body_messages.h").read_text()
    body = re.findall(rf"enum class {name}\b[^{{]*{{(.*?)}};", header, re.S)[0]
    return set(re.findall(r"^\s*(k\w+)", re.sub(r"//.*", "", body), re.M))


def test_messages_are_those_of_the_code() -> None:
    """A new one is either modelled, or left out on purpose."""
    assert model_set("frame") | NOT_MODELLED == enumerators("FrameType")
    assert not model_set("frame") & NOT_MODELLED
    assert model_set("call_end") | {"kInterrupted", "kGoHome", "kAnswered", "kDoneAndHeld"} == enumerators("CallEnd")


def listed_by_deputy(what: str) -> list[str]:
    return subprocess.check_output([BIN / "deputy", f"--list-{what}"], text=True).splitlines()


def transitions_of(model: Path, seen: Outcome) -> set[str]:
    assert seen.complete and seen.errors == 0
    numbered = dict(enumerate(reversed(model_list("deputy", model)), 1))  # as spin does
    changes = {(DEPUTY_STATES[numbered[int(old)]], DEPUTY_STATES[numbered[int(new)]])
               for old, new in re.findall(r"^transition (\d+) (\d+)$", seen.output, re.M)}
    # The next move from home has another deputy.
    return {f"{old} -> {new}" for old, new in changes if old not in (new, "home")}


def deputy_states() -> set[str]:
    return {*model_list("deputy"), *model_list("deputy", RECOVERY_MODEL)}


@all_of("transitions")
def test_states_and_transitions_are_those_of_the_code(
        explored: Callable[[tuple[str, str]], Outcome], which: tuple[str, str], tmp_path: Path) -> None:
    assert set(DEPUTY_STATES) | {"dDead"} == deputy_states()
    recovery = Exploration(RECOVERY | dict(SNAPSHOTS=0), model=RECOVERY_MODEL).run(tmp_path)
    of_model = transitions_of(MODEL, explored(which)) | transitions_of(RECOVERY_MODEL, recovery)
    assert of_model | TRANSITIONS_NOT_MODELLED == set(listed_by_deputy("transitions"))
    assert not of_model & TRANSITIONS_NOT_MODELLED


def test_steps_are_those_of_the_code():
    known = {point for point in listed_by_deputy("fault-points") if not point.startswith("agent.")}  # those of tasks
    steps = re.findall(r"step ((?:[a-z]+\.[a-z.-]+(?:, )?)+)", MODEL.read_text() + RECOVERY_MODEL.read_text())
    assert {name for line in steps for name in line.split(", ")} == known


def test_every_state_is_documented():
    rows = re.findall(r"^\| `(\w+)` \| [^|]* \| [^|]* \|$", (ROOT / "docs/internals/protocol.md").read_text(), re.M)
    states = model_set("home") | deputy_states() | model_set("guest") | model_set("body")
    assert set(rows) == states
