"""mosrun -S: the job log never has a command as done that has not done its work."""

import json
import subprocess
from collections.abc import Callable

import pytest

from kept_commands import COUNTED, Desk
from lab import UNPROTECTED, Lab, wait_until

RUN = "mosrun -l -S 1 --joblog log"
PIPELINE = "python3 count.py | cat > out"


@pytest.fixture(scope="module")
def nodes(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(2, conf=[UNPROTECTED])


@pytest.fixture
def desk(desk: Desk) -> Desk:
    desk.write("count.py", "import os; open('pid', 'w').write(str(os.getpid()))" + desk.read("count.py"))
    return desk


def start_away(desk: Desk, line: str, options: str = "") -> subprocess.Popen[str]:
    desk.write("lines", line + "\n")
    runner = desk.start(f"exec {RUN} {options} lines")
    desk.await_text("out", "50\n")
    desk.move(desk.read("pid"), "n2")
    return runner


def lose(desk: Desk, victim: str = "supervisor") -> None:
    """The next try runs to its end."""
    pid = int(desk.read("pid"))
    if victim == "deputy":
        desk.lab.exec("n1", ["sh", "-c", f"kill -KILL $(grep TracerPid /proc/{pid}/status | cut -f2)"])
    else:
        guest, = (one for one in json.loads(desk.lab.out("n2", ["mosps", "--guests", "--json"])) if one["pid"] == pid)
        desk.lab.exec("n2", ["kill", "-KILL", guest["supervisor"]])
    wait_until(lambda: not desk.read(f"/proc/{pid}/stat"), what="it is gone")
    desk.run("touch more go")


def logged(desk: Desk) -> list[str]:
    return desk.out("tail -n +2 log | cut -f2,7").split()


@pytest.mark.parametrize("line, options, victim", [
    pytest.param(PIPELINE, "", "supervisor", marks=pytest.mark.gate),
    (PIPELINE, "", "deputy"),
    (f"mosrun sh -c 'mosrun {PIPELINE}'; :", "", "supervisor"),
    (PIPELINE, "-C ckpt", "supervisor"),
], ids=["node", "deputy", "nested", "checkpoints"])
def test_a_line_that_has_lost_a_process_is_resumed(desk: Desk, line: str, options: str, victim: str) -> None:
    runner = start_away(desk, line, options)
    lose(desk, victim)
    assert (runner.wait(timeout=20), logged(desk)) == (1, ["n2", "-1"])
    desk.run(f"{RUN} {options} --resume lines")
    assert desk.read("out") == COUNTED


def test_a_line_that_has_lost_a_process_is_tried_again(desk: Desk) -> None:
    runner = start_away(desk, PIPELINE, "--retries 1")
    lose(desk)
    assert (runner.wait(timeout=20), logged(desk), desk.read("out")) == (0, [":", "0"], COUNTED)


@pytest.mark.parametrize("steps, host", [("lose stop start end", "n2"), ("stop start lose end", "n2"),
                                         ("stop lose end start", "n2"), ("stop kill-deputy end start", "unknown")])
def test_a_loss_is_known_across_a_restart_of_migrated(desk: Desk, steps: str, host: str) -> None:
    desk.run("mkfifo end")
    runner = start_away(desk, f"{PIPELINE}; cat end")
    for step in steps.split():
        {"lose": lambda: lose(desk), "end": lambda: desk.run(": > end"), "stop": lambda: desk.lab.stop_daemon("n1"),
         "start": lambda: desk.lab.start_daemon("n1"), "kill-deputy": lambda: lose(desk, "deputy")}[step]()
    assert (runner.wait(timeout=20), logged(desk)) == (1, [host, "-1"])


def test_a_line_that_ends_well_while_migrated_is_down_has_succeeded(desk: Desk) -> None:
    runner = start_away(desk, PIPELINE)
    desk.lab.stop_daemon("n1")
    desk.run("touch more go")
    assert runner.stderr.readline().startswith("mosrun: waiting for migrated")
    desk.lab.start_daemon("n1")
    assert (runner.wait(timeout=20), logged(desk), desk.read("out")) == (0, [":", "0"], COUNTED)


def test_an_edited_file_is_not_resumed_and_a_log_may_lack_its_newline(desk: Desk) -> None:
    desk.write("lines", "echo a\necho b\n")
    desk.run(f"{RUN} lines; truncate -s -1 log; (echo touch ran; cat lines) > edited")
    before = desk.read("log")
    assert "line 1 differs from its command in the job log" in desk.refused(f"{RUN} --resume edited")
    assert desk.read("log") == before
    assert desk.out(f"echo echo c >> lines; {RUN} --resume lines") == "c"
    assert logged(desk) == [":", "0"] * 3
    piped = desk.run(f"cat edited | {RUN} --resume -", check=False)
    assert (piped.returncode, piped.stdout) == (1, "") and "line 1 differs" in piped.stderr
    desk.run("! test -e ran")
