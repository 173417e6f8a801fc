"""A process that does not repeat its calls is recovered if it leaves each stream as others know it.

See docs/internals/protection.md, "Reruns".
"""

import select
import signal
import subprocess
from collections.abc import Callable, Iterator

import pytest

from fault_cases import FaultLab
from fed_job import USER, FedJob, python
from lab import TERMINAL, Lab, wait_until
from local_requests import LOADD, Refused, ask
from racer import FILE, LOGS, NO_SNAPSHOTS, RACE, RACER, check_lost, check_recovered, on_home, racer

LOG_LINES = "[said.append(word := b'lost!\\n' if lost else b'new\\n') or os.write(log, word) for _ in range(9)] and 0"


@pytest.fixture(scope="module")
def _cluster() -> Iterator[FaultLab]:
    made = FaultLab(lease=60, protected=True)
    yield made
    made.lab.down()


@pytest.fixture
def faults(_cluster: FaultLab, request: pytest.FixtureRequest) -> FaultLab:
    request.node.labs = [_cluster.lab]
    _cluster.lab.heal()
    _cluster.prepare(NO_SNAPSHOTS)
    _cluster.lab.exec("n1", ["sh", "-c", f"rm -rf {FILE}*"])
    return _cluster


@pytest.mark.gate
@pytest.mark.parametrize("before", [LOGS, ""], ids=["opened-at-home", "opened-away"])
def test_a_file_that_nobody_has_read_is_written_anew(faults: FaultLab, before: str) -> None:
    job = racer(faults, before)
    if not before:
        job.ask(f"exec({LOGS!r}, globals())")
    job.ask(LOG_LINES)
    check_recovered(faults, job, "os.write(log, b'end')", "3")
    assert on_home(faults, FILE).read_text() == 9 * "new\n" + "end"


def test_only_what_follows_the_last_reading_is_written_anew(faults: FaultLab) -> None:
    job = racer(faults, LOGS)
    job.ask("os.write(log, b'the same\\n')")
    on_home(faults, FILE).read_text()
    job.ask(LOG_LINES)
    check_recovered(faults, job)
    assert on_home(faults, FILE).read_text() == "the same\n" + 9 * "new\n"


# What another process does before the job's lines, and after them.
USERS = {
    "reader": ("", "open(path).read()"),
    "follower": ("file = open(path)", "file.read(); file.close()"),
    "idle-reader": ("file = open(path)", ""),
    "appender": ("", "open(path, 'a').write('other')"),
    "earlier-appender": ("file = open(path, 'a')", "file.write('other'); file.flush()"),
    "mapper": ("os.truncate(path, 1); fd = os.open(path, 0); "
               "ctypes.CDLL(None).mmap(0, 99, 1, 1, fd, 0); os.close(fd)", ""),
}


@pytest.mark.parametrize("user", [pytest.param(name, marks=pytest.mark.gate) if name == "follower" else name
                                  for name in USERS])
def test_a_file_that_another_process_has_used_is_left_as_it_is(faults: FaultLab, user: str) -> None:
    job = racer(faults, LOGS)
    code = "import ctypes, os\npath = {!r}\n{}\ninput('\\n')\n{}\ninput('\\n')".format(FILE, *USERS[user])
    other = faults.lab.popen("n1", ["python3", "-uc", code], stdin=subprocess.PIPE)
    other.stdout.readline()
    job.ask(LOG_LINES)
    print(file=other.stdin, flush=True)
    other.stdout.readline()
    check_lost(faults, job)
    other.communicate("\n")
    assert on_home(faults, FILE).read_text().lstrip("\0") == 9 * "lost!\n" + "other" * ("appender" in user)


def test_a_file_whose_offset_a_child_has_shared_is_left_as_it_is(faults: FaultLab) -> None:
    job = racer(faults, LOGS)
    job.ask(LOG_LINES)
    job.ask("__import__('subprocess').run(['echo', 'child'], stdout=log).returncode")
    check_lost(faults, job)
    assert on_home(faults, FILE).read_text() == 9 * "lost!\n" + "child\n"


def test_bytes_of_a_duplicate_that_is_gone_are_not_cut_off(faults: FaultLab) -> None:
    job = racer(faults, f"{LOGS}; other = os.dup(log); null = os.open('/dev/null', os.O_WRONLY)")
    job.ask(LOG_LINES)
    job.ask("[(os.dup2(null, other), os.dup2(log, other), os.write(other, b'other')) for _ in range(9)] and 0")
    job.ask("os.dup2(null, other)")
    check_lost(faults, job)
    assert on_home(faults, FILE).read_text() == 9 * "lost!\n" + 9 * "other"


def test_a_file_that_is_opened_during_the_rerun_is_left_as_it_is(faults: FaultLab) -> None:
    faults.prepare(NO_SNAPSHOTS | dict.fromkeys(["n1", "n3"], "guest.replay.ended:delay=1500"))
    job = racer(faults, LOGS)
    job.ask(LOG_LINES)
    faults.kill("n2", "guest")
    wait_until(lambda: "a rerun begins" in faults.log("n1").read_text(), timeout=30)
    seen = on_home(faults, FILE).read_text()
    status, _, error = job.finish()
    assert on_home(faults, FILE).read_text() == seen
    assert (status == 0) == (seen == 9 * "new\n"), error


def test_a_file_whose_size_the_program_has_told_is_not_written_anew(faults: FaultLab) -> None:
    job = racer(faults, LOGS)
    job.ask(LOG_LINES)
    assert job.ask(f"os.stat('{FILE}').st_size") == "54"
    check_lost(faults, job)


@pytest.mark.parametrize("is_read", [False, True])
def test_a_file_that_was_deleted_unread_may_have_had_anything(faults: FaultLab, is_read: bool) -> None:
    job = racer(faults, LOGS)
    job.ask(LOG_LINES)
    job.ask("os.close(log)")
    if is_read:
        on_home(faults, FILE).read_text()
    job.ask(f"os.unlink('{FILE}')")
    (check_lost if is_read else check_recovered)(faults, job)


@pytest.mark.gate
def test_a_pipe_gets_the_same_bytes_in_any_portions(faults: FaultLab) -> None:
    job = racer(faults)
    assert job.ask("[os.write(1, part) for part in ([b'ab', b'cd'] if lost else [b'a', b'bc', b'd'])] and 0") == "abcd0"
    check_recovered(faults, job)


def test_other_bytes_in_a_pipe_end_the_process(faults: FaultLab) -> None:
    job = racer(faults)
    assert job.ask("bool(lost)") == "True"
    check_lost(faults, job)


def test_what_it_writes_ahead_of_the_lost_body_arrives_once(faults: FaultLab) -> None:
    job = racer(faults, f"os.mkfifo('{FILE}'); fifo = os.open('{FILE}', os.O_RDWR)")
    job.feed("lost or os.write(1, 99999 * b'.' + b'\\n'), os.read(fifo, 1), os.read(0, 1)\n")
    with on_home(faults, FILE).open("r+b", 0) as fifo:
        fifo.write(b"x")
        wait_until(lambda: not select.select([fifo], [], [], 0)[0])
    faults.kill("n2", "guest")
    assert job.line() == 99999 * "."
    assert job.finish("\n")[:2] == (0, "(100000, b'x', b'\\n')\n")


def test_a_terminal_may_get_anything_and_its_user_is_told(faults: FaultLab) -> None:
    job = racer(faults)
    job.ask("os.write(2, b'lost\\n' if lost else b'new\\n') and 0")
    shown = check_recovered(faults, job)
    assert shown.startswith(f"lost\nnew\ndrover: {job.pid}: some of its output may be repeated\n")


def test_no_answer_comes_before_its_request(faults: FaultLab) -> None:
    job = racer(faults)
    job.feed("(early := bool(select.select([0], [], [], 0.1)[0]), os.write(1, b'?\\n'), os.read(0, 1))[2]\n")
    assert job.line() == "?"
    job.feed("!")
    assert job.line() == "b'!'"
    job.ask(RACE)
    check_recovered(faults, job, "early")


def test_a_run_that_needs_the_answer_before_its_request_is_lost(faults: FaultLab) -> None:
    job = racer(faults)
    job.feed("[step() for step in [lambda: os.write(1, b'?\\n'), lambda: os.read(0, 1)][::1 if lost else -1]] and 0\n")
    assert job.line() == "?"
    job.feed("!")
    assert job.line() == "0"
    check_lost(faults, job)


def test_a_barrier_may_come_from_another_thread(faults: FaultLab) -> None:
    job = racer(faults)
    job.ask(f"os.mkdir('{FILE}') if lost else in_thread(lambda: os.mkdir('{FILE}'))")
    check_recovered(faults, job)


@pytest.mark.parametrize("instead", ["None", f"os.mkdir('{FILE}2')"])
def test_a_barrier_has_to_be_repeated(faults: FaultLab, instead: str) -> None:
    job = racer(faults)
    job.ask(f"os.mkdir('{FILE}') if lost else {instead}")
    check_lost(faults, job)
    assert not on_home(faults, FILE + "2").exists()


@pytest.mark.parametrize("more", ["", ", preexec_fn=int"], ids=["vfork", "fork"])
def test_a_program_is_started_only_once(faults: FaultLab, more: str) -> None:
    job = racer(faults)
    job.ask(RACE)
    said = job.ask(f"(said := __import__('subprocess').check_output('date +%N | tee -a {FILE}', shell=True{more}))")
    check_recovered(faults, job, "said", said)
    assert len(on_home(faults, FILE).read_text().split()) == 1


UNNOTICED = {
    "thread": "threading.Thread(target=threading.Event().wait, daemon=True).start()",
    "name": "ctypes.CDLL(None).prctl(15, b'named')",
    "probe": "open('/proc/sys/vm/overcommit_memory').close()",
    "import": "__import__('colorsys')",
    "open-file": "kept.append(open('/etc/passwd'))",
    "event-loop": "kept.append(poller := select.epoll()) or kept.append(fd := os.eventfd(1, os.EFD_NONBLOCK | "
                  "os.EFD_CLOEXEC)) or poller.register(fd) or poller.poll(1)[0]",
}
STATE = "len(os.listdir('/proc/self/task')), len(os.listdir('/proc/self/fd'))"


@pytest.mark.parametrize("call", UNNOTICED)
@pytest.mark.parametrize("who", ["lost", "not lost"])
def test_calls_that_others_cannot_see_need_not_recur(faults: FaultLab, call: str, who: str) -> None:
    """Afterwards P has the threads and descriptors of the new run."""
    job = racer(faults, f"kept = []; before = {STATE}")
    job.ask(f"[{who} and ({UNNOTICED[call]})] and 0")
    more = (0, 0) if who == "lost" else (int(call == "thread"), {"open-file": 1, "event-loop": 2}.get(call, 0))
    check_recovered(faults, job, f"tuple(now - then for now, then in zip(({STATE}), before))", str(more))


@pytest.mark.parametrize("channel", ["eventfd", "pipe"])
def test_a_channel_between_its_own_threads_has_what_the_new_run_has_put_there(faults: FaultLab, channel: str) -> None:
    make = "2 * [os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)]" if channel == "eventfd" else "os.pipe()"
    job = racer(faults, f"out, into = {make}; one = (1).to_bytes(8, 'little'); poller = select.epoll(); "
                        "poller.register(out, select.EPOLLIN)")
    job.ask("[(os.write(into, one), poller.poll(9)[0], os.read(out, 8)) for _ in range(3 if lost else 5)] and 0")
    job.ask("[os.write(into, one) for _ in range(3 if lost else 2)] and 0")
    check_recovered(faults, job, "sum(os.read(out, 99)), poller.poll(0)", "(2, [])")


@pytest.mark.parametrize("is_changed", [False, True])
def test_a_file_is_read_again_only_if_it_is_unchanged(faults: FaultLab, is_changed: bool) -> None:
    faults.lab.exec("n1", ["sh", "-c", f"seq 99 >{FILE}; sleep 0.1"])
    job = racer(faults, f"file = os.open('{FILE}', 0)")
    job.ask(RACE)
    job.ask("(got := b''.join(os.read(file, 6 if lost else 3) "
            f"for _ in range(1 if lost else {2 if is_changed else 3}))) and 0")
    if is_changed:
        on_home(faults, FILE).write_text(99 * "x")
    check_recovered(faults, job, "got + os.read(file, 1)", str(b"1\n2\n3\nx" if is_changed else b"1\n2\n3\n4\n5\n"))


def test_each_signal_comes_once_and_ends_the_call_that_it_has_ended(faults: FaultLab) -> None:
    job = racer(faults, "got = []; signal.signal(signal.SIGUSR1, lambda *_: got.append(1))")
    job.ask(RACE)
    job.feed("[signal.pause() or print(len(got)) for _ in range(3)] and 0\n")
    for count in "123":
        wait_until(lambda: faults.lab.read("n1", f"/proc/{job.pid}/syscall").startswith("34 ")
                   and job.listed()["calls"].get("write", {}).get("served"))
        faults.lab.exec("n1", ["kill", "-USR1", job.pid])
        assert job.line() == count
    assert job.line() == "0"
    check_recovered(faults, job, "len(got)", "3")


def test_a_single_thread_that_logs_the_time_is_recovered(faults: FaultLab) -> None:
    job = FedJob(faults.lab, python(f"""
{LOGS}
input()
sum(time.time() for _ in range(50000))
for _ in range(9):
    said.append(b"%d\\n" % time.monotonic_ns())
    os.write(log, said[-1])
print("logged")
input()
print(open("{FILE}", "rb").read() == b"".join(said))"""))
    assert job.ask() == "logged"
    check_recovered(faults, job, "", "True")


@pytest.mark.parametrize("moment", ["a rerun begins", "a rerun has caught up"])
def test_a_second_loss_is_survived(faults: FaultLab, moment: str) -> None:
    faults.prepare(NO_SNAPSHOTS | dict.fromkeys(["n1", "n3"], "guest.replay.ended:delay=1500"))
    job = racer(faults, LOGS)
    job.ask(LOG_LINES)
    faults.kill("n2", "guest")
    wait_until(lambda: moment in faults.log("n1").read_text(), timeout=30)

    def has_lost_another_body() -> bool:
        for node in faults.lab.nodes:
            faults.kill(node, "guest")
        return "replay interrupted" in faults.log("n1").read_text()
    wait_until(has_lost_another_body, every=0.5)
    assert job.finish("os.write(log, b'end')\n")[:2] == (0, "3\n")
    assert on_home(faults, FILE).read_text() == 9 * "new\n" + "end"


def test_an_interrupt_during_the_rerun_ends_the_process_and_leaves_its_file(faults: FaultLab) -> None:
    faults.prepare(NO_SNAPSHOTS | dict.fromkeys(["n1", "n3"], "guest.replay.ended:delay=30000"))
    job = racer(faults, f"{LOGS}; signal.signal(signal.SIGINT, signal.SIG_DFL)")
    job.ask(LOG_LINES)
    faults.kill("n2", "guest")
    wait_until(lambda: "a rerun begins" in faults.log("n1").read_text(), timeout=30)
    faults.lab.exec("n1", ["kill", "-INT", job.pid])
    assert job.finish()[0] in (-signal.SIGINT, 128 + signal.SIGINT)
    assert on_home(faults, FILE).read_text() == 9 * "lost!\n"


def test_a_handler_runs_once_for_a_signal_during_the_rerun(faults: FaultLab) -> None:
    faults.prepare(NO_SNAPSHOTS | dict.fromkeys(["n1", "n3"], "guest.replay.ended:delay=1500"))
    job = racer(faults, f"{LOGS}; signal.signal(signal.SIGINT, lambda *_: print('handled', bool(lost)))")
    job.ask(LOG_LINES)
    faults.kill("n2", "guest")
    wait_until(lambda: "a rerun begins" in faults.log("n1").read_text(), timeout=30)
    faults.lab.exec("n1", ["kill", "-INT", job.pid])
    assert job.line() == "handled False"
    assert job.finish()[:2] == (0, "")


def test_a_node_that_returns_during_the_rerun_finds_the_process_as_it_was(faults: FaultLab) -> None:
    faults.prepare(NO_SNAPSHOTS | dict.fromkeys(["n1", "n3"], "guest.replay.ended:delay=30000"))
    job = racer(faults, f"{LOGS}; kept = []; before = {STATE}")
    job.ask(LOG_LINES)
    job.ask(f"[lost or ({UNNOTICED['thread']}, {UNNOTICED['open-file']})] and 0")
    faults.lab.cut("n1", "n2")
    wait_until(lambda: len(list(on_home(faults, f"/proc/{job.pid}/task").iterdir())) == 3, timeout=40)
    faults.lab.heal()
    assert job.ask(f"bool(lost), ({STATE}) == before") == "(True, True)"
    assert job.finish()[0] == 0 and on_home(faults, FILE).read_text() == 9 * "lost!\n"


# Two threads take turns to print the time, which no replay knows, with so many seconds between all lines.
PRINTERS = """
import threading
turns = threading.Semaphore(1), threading.Semaphore(0)
def work(own):
    for number in range({lines}):
        turns[own].acquire()
        time.sleep({pause})
        os.write(1, b"%d %d\\n" % (own, max(time.monotonic_ns() for _ in range({readings}))))
        turns[1 - own].release()
input()
for own in 0, 1:
    threading.Thread(target=work, args=(own,)).start()
sys.stdin.read()"""


def move_automatically(lab: Lab, pid: int) -> None:
    ask(lab, "n1", f"migrate_job {{ pid: {pid} target: 'n2' reason: 'test' }}", user=LOADD)


def start_at_home(lab: Lab, code: str, *options: str) -> tuple[subprocess.Popen[str], int]:
    process = lab.popen("n1", ["mosrun", *options, *python(code)], user=USER, stdin=subprocess.PIPE, stderr=TERMINAL)
    pid = int(process.stdout.readline())
    wait_until(lambda: lab.read("n1", f"/proc/{pid}/syscall").startswith("0 "))
    return process, pid


def why(lab: Lab, pid: int) -> str:
    return lab.out("n1", ["mosps", "--why", pid])


@pytest.mark.gate
def test_threads_that_race_for_a_pipe_too_often_stay_home_unless_the_user_names_a_node(faults: FaultLab) -> None:
    faults.prepare({})
    process, pid = start_at_home(faults.lab, PRINTERS.format(lines=300, pause=0.005, readings=1))
    move_automatically(faults.lab, pid)
    print(file=process.stdin, flush=True)
    wait_until(lambda: "--protect=off" in why(faults.lab, pid), timeout=30)
    assert "several of its threads write to one pipe" in why(faults.lab, pid)
    assert len([process.stdout.readline() for _ in range(600)][-1].split()) == 2
    with pytest.raises(Refused, match="--protect=off"):
        move_automatically(faults.lab, pid)
    faults.lab.exec("n1", ["mosmigrate", pid, "n2"])
    assert process.communicate()[0] == "" and process.returncode == 0


def test_without_protection_they_stay_away(faults: FaultLab) -> None:
    process, pid = start_at_home(faults.lab, PRINTERS.format(lines=300, pause=0.005, readings=1), "--protect=off")
    move_automatically(faults.lab, pid)
    print(file=process.stdin, flush=True)
    assert all(process.stdout.readline() for _ in range(600))
    assert faults.processes("n2", ["python3"])
    process.communicate()


def test_threads_that_seldom_race_for_a_pipe_survive_by_snapshots(faults: FaultLab) -> None:
    faults.prepare({})
    process, pid = start_at_home(faults.lab, PRINTERS.format(lines=3, pause=1, readings=20000))
    move_automatically(faults.lab, pid)
    print(file=process.stdin, flush=True)
    lines = [process.stdout.readline() for _ in range(5)]
    faults.kill("n2", "guest")
    lines += process.communicate(timeout=60)[0].splitlines()
    assert process.returncode == 0 and [line[0] for line in lines] == list("010101")


def test_a_worker_whose_other_threads_only_wait_stays_away(faults: FaultLab) -> None:
    faults.prepare({})
    process, pid = start_at_home(faults.lab, RACER.format(before=""))
    move_automatically(faults.lab, pid)
    print("[print(sum(range(20000))) for _ in range(2000)] and 'done'", file=process.stdin, flush=True)
    assert "done\n" in process.stdout
    assert faults.processes("n2", ["python3"]) and "--protect=off" not in why(faults.lab, pid)
    process.communicate()


def test_a_process_that_cannot_be_stored_does_not_leave_by_itself(lab: Callable[..., Lab]) -> None:
    two = lab(2, conf=["spool-size-mb = 1"])
    process, pid = start_at_home(two, "kept = os.urandom(8 << 20); input()")
    with pytest.raises(Refused, match="--protect=off.*the spool is full"):
        move_automatically(two, pid)
    assert "--protect=off" in why(two, pid)
    process.communicate("\n")
    assert process.returncode == 0
