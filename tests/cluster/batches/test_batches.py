"""mosrun -S and the queue: many lines, left alone."""

import json
import subprocess

import pytest

from lab import wait_until
from spreading import Cluster
from terminal import Terminal

OWNER, OTHER = 1000, 1001


@pytest.fixture(scope="module")
def _three(module_lab):
    made = module_lab(3, trees=False, loadd=True, cpus=1)
    Cluster(made)
    return made


@pytest.fixture
def three(_three, request):
    request.node.labs = [_three]
    _three.exec("n1", ["sh", "-c", "rm -rf /tmp/w; mkdir -m 777 /tmp/w"])
    return _three


def batch(lab, lines, *options):
    """Starts mosrun with the lines in a file; its pid is in the file "pid"."""
    lab.write("n1", "/tmp/w/lines", "".join(f"{line}\n" for line in lines), mode="666")
    runner = lab.popen("n1", ["sh", "-c", 'cd /tmp/w; echo $$ > pid; exec mosrun "$@" lines', "sh", *options],
                       user=OWNER)
    return runner


def run(lab, lines, *options):
    runner = batch(lab, lines, *options)
    out, err = runner.communicate(timeout=120)
    return runner.returncode, out, err


def written(lab, name):
    return lab.exec("n1", ["cat", f"/tmp/w/{name}"], check=False).stdout.split()


def logged(lab):
    """{line: (host, exit value, signal)}, each of which has to be there once."""
    header, *rows = [row.split("\t") for row in lab.read("n1", "/tmp/w/log").splitlines()]
    assert header == "Seq Host Starttime JobRuntime Send Receive Exitval Signal Command".split()
    assert len({row[0] for row in rows}) == len(rows)
    return {int(row[0]): (row[1], int(row[6]), int(row[7])) for row in rows}


def queue(lab, user=OWNER):
    return json.loads(lab.out("n1", ["mosps", "-q", "--json"], user=user))


@pytest.mark.gate
def test_short_lines_pass_the_queue_quietly_and_in_order(three):
    numbers = [str(n) for n in range(300)]
    assert run(three, [f"echo {n}" for n in numbers], "-q", "-S", "8", "-k") == (0, "\n".join(numbers) + "\n", "")


@pytest.mark.gate
def test_an_interrupted_run_says_where_it_stands_and_is_resumed(three):
    lines = ["echo 1 >> ran", "echo 2 >> ran; exit 3", "echo 3 >> ran; test -e again || sleep 1000", "",
             "echo 5 >> ran"]
    runner = batch(three, lines, "-S", "1", "--joblog", "log")
    wait_until(lambda: "3" in written(three, "ran"))
    status, _, err = run(three, lines, "-S", "1", "--joblog", "log", "--resume")
    assert (status, err) == (1, "mosrun: log: in use by another mosrun\n")
    three.exec("n1", ["pkill", "-INT", "-x", "mosrun"])
    assert runner.communicate(timeout=20)[1].splitlines() == [
        "mosrun: signal 2 (Interrupt): stopping",
        "mosrun: 1 of 4 commands failed:", f"  line 2: exit status 3: {lines[1]}",
        "mosrun: 1 of 4 commands interrupted:", f"  line 3: {lines[2]}",
        "mosrun: 1 of 4 commands not started:", "  all from line 4 on"]
    assert logged(three) == {1: (":", 0, 0), 2: (":", 3, 0)}
    three.write("n1", "/tmp/w/again", "")
    assert run(three, lines, "-S", "1", "--joblog", "log", "--resume") == (0, "", "")
    assert written(three, "ran") == list("12335") and sorted(logged(three)) == [1, 2, 3, 5]
    assert run(three, lines, "-S", "1", "--joblog", "log", "--resume-failed")[0] == 1
    assert written(three, "ran") == list("123352")


def test_grouped_output_is_in_one_piece_and_of_the_last_try(three):
    lines = ["echo a1; until test -e b; do sleep 0.05; done; echo a2; echo a3 >&2",
             "echo b1; touch b", "echo try >> tries; wc -l < tries; false"]
    status, out, err = run(three, lines, "-S", "2", "--keep-order", "--retries", "3", "--joblog", "log")
    assert (status, out) == (1, "a1\na2\nb1\n3\n") and err.startswith("a3\nmosrun: 1 of 3 commands failed")
    assert logged(three)[3] == (":", 1, 0)
    waits = "echo a1; until grep -q b1 log; do sleep 0.05; done; echo a2"
    assert run(three, [waits, "echo b1"], "-S", "2", "--group", "--joblog", "log") == (0, "b1\na1\na2\n", "")


def test_lines_from_a_pipe_start_as_they_come(three):
    runner = three.popen("n1", ["mosrun", "-S", "2", "-"], user=OWNER, stdin=subprocess.PIPE)
    for word in ("one", "two"):
        runner.stdin.write(f"echo {word}\n")
        runner.stdin.flush()
        assert runner.stdout.readline() == f"{word}\n"
    _, err = runner.communicate("echo a\0b\necho never\n", timeout=20)
    assert runner.returncode == 1 and "line 3: contains a NUL byte" in err


def test_a_reader_that_leaves_ends_the_run(three):
    script = "yes 'echo x' | mosrun -S 4 -k - | head -1"
    done = three.exec("n1", ["sh", "-c", script], user=OWNER)
    assert (done.stdout, done.stderr) == ("x\n", "")


def test_a_reader_that_has_stalled_does_not_keep_signals_away(three):
    runner = batch(three, ["head -c 1000000 /dev/zero", "sleep 1000"], "-S", "2", "--group")
    assert runner.stdout.read(1) == "\0"
    three.exec("n1", ["kill", written(three, "pid")[0]])
    assert runner.wait(timeout=20) != 0
    assert three.exec("n1", ["pgrep", "-x", "sleep"], check=False).stdout == ""


def test_a_file_may_be_overwritten_while_its_lines_run(three):
    lines = ["echo 'echo wrong' > lines", *["# " + "x" * 100] * 1000, "echo right"]
    assert run(three, lines, "-S", "1") == (0, "right\n", "")


def test_what_is_wrong_is_said_once_and_runs_nothing(three):
    for options, words in ((["-r", "n9"], "n9 is not a node"), (["-q", "-j", "n9"], "n9 is not a node"),
                           (["--resume"], "requires --joblog"),
                           (["--joblog", "lines"], "same file as the command file"),
                           (["--joblog", "/dev/full"], "No space left")):
        status, out, err = run(three, ["echo ran"] * 20, "-S", "8", *options)
        assert status != 0 and out == "" and words in err and err.count("\n") == 1, (options, err)
    status, out, err = run(three, ["echo ran"] * 20, "-S", "8", "-q", "-m", "1000000000")
    assert (status, out, err.count("no node has")) == (1, "", 1) and "20 of 20 commands not started" in err
    done = three.exec("n1", ["mosrun", "-S", "2", "/dev/zero"], user=OWNER, check=False)
    assert done.returncode == 1 and done.stderr.startswith("mosrun: /dev/zero: line 1: contains a NUL byte")


def lose_guest(lab, node):
    def is_away():
        return any(job["where"] == node and job["state"] == "away"
                   for job in json.loads(lab.out("n1", ["mosps", "--json"])))

    wait_until(is_away, timeout=30, what=f"a line is on {node}")
    guest, = (one for one in json.loads(lab.out(node, ["mosps", "--guests", "--json"])) if not one["tasks"])
    lab.exec(node, ["kill", "-KILL", guest["supervisor"]])


def test_a_line_whose_node_was_lost_is_told_from_one_that_failed(three):
    lines = ["echo 1 >> ran; kill -KILL $$", "echo 2 >> ran; test -e first || { touch first; sleep 1000; }; exit $?"]
    options = ["-S", "1", "--joblog", "log", "-l", "--protect=off"]

    def run_and_lose(*more):
        three.exec("n1", ["rm", "-f", "/tmp/w/first", "/tmp/w/ran"])
        runner = batch(three, lines, *options, *more)
        pid = wait_until(lambda: three.exec("n1", ["pgrep", "-x", "sleep"], check=False).stdout.strip())
        three.exec("n1", ["mosmigrate", pid, "n2"])
        lose_guest(three, "n2")
        return runner.communicate(timeout=60)[1]

    err = run_and_lose()
    assert "1 of 2 commands failed:\n  line 1: signal 9" in err
    assert "1 of 2 commands lost with a node:\n  line 2: n2: " in err
    assert logged(three) == {1: (":", 0, 9), 2: ("n2", -1, 0)}
    assert run(three, lines, *options, "--resume") == (0, "", "")
    assert written(three, "ran") == list("122")
    run_and_lose("--retries", "1")
    assert written(three, "ran") == list("122") and logged(three) == {1: (":", 0, 9), 2: (":", 0, 0)}


def test_progress_is_shown_below_what_commands_print(three):
    three.write("n1", "/tmp/w/lines", "true\nfalse\nuntil test -e /tmp/w/go; do sleep 0.1; done; seq 30; "
                                      "printf half; until test -e /tmp/w/end; do sleep 0.1; done; echo way\n")
    terminal = Terminal(three, user=OWNER, height=10)
    terminal.line("mosrun -S 3 /tmp/w/lines")
    terminal.expect(r"^mosrun: 2 of 3 done, 1 running, 1 failed, 0:00:\d\d")
    three.write("n1", "/tmp/w/go", "")
    terminal.expect(r"^29\n30\nhalf\nmosrun: 2 of 3 done.*\Z")
    three.write("n1", "/tmp/w/end", "")
    terminal.expect(r"^30\nhalfway\nmosrun: 1 of 3 commands failed:\n  line 2: exit status 1: false\n\$\Z")
    terminal.close()


def test_the_cpus_that_one_can_use_are_counted(three):
    assert three.out("n1", ["mosnproc"], user=OWNER) == "3"
    three.exec("n3", ["mosctl", "block"])
    wait_until(lambda: three.out("n1", ["mosnproc"], user=OWNER) == "2", timeout=20)
    three.exec("n3", ["mosctl", "noblock"])
    assert three.out("n1", ["mosnproc", "--allow-root-jobs", "no"]) == "1"
    done = three.exec("n1", ["mosnproc", "--run-dir", "/nowhere"], check=False)
    assert done.returncode == 1 and int(done.stdout) >= 1 and "cannot reach loadd" in done.stderr


def restart_loadd(lab):
    pid = lab.out("n1", ["pgrep", "-o", "-x", "loadd"])
    lab.exec("n1", ["kill", "-KILL", pid])
    wait_until(lambda: lab.exec("n1", ["kill", "-0", pid], check=False).returncode != 0)
    lab.exec("n1", ["sh", "-c", "loadd </dev/null >>/var/log/drover/loadd.log 2>&1 &"])


def test_no_line_is_lost_or_run_twice_when_daemons_are_killed(three):
    count = 1500
    runner = batch(three, [f"echo {n} >> ran" for n in range(count)], "-q", "-S", "8", "--joblog", "log")
    for kill_loadd in (True, False, True, False):
        before = len(written(three, "ran"))
        wait_until(lambda n=before: len(written(three, "ran")) > min(n + 20, count - 1), timeout=60)
        if kill_loadd:
            restart_loadd(three)
        else:
            three.stop_daemon("n1")
            three.start_daemon("n1")
    runner.communicate(timeout=200)
    assert runner.returncode == 0
    assert sorted(map(int, written(three, "ran"))) == list(range(count)) and len(logged(three)) == count


@pytest.mark.unsanitized
def test_thousands_wait_and_all_tools_answer(three):
    count = 2000
    three.exec("n3", ["mosctl", "block"])
    wait_until(lambda: three.out("n1", ["mosnproc"], user=OWNER) == "2", timeout=20)
    script = f"for n in $(seq {count}); do mosrun -q -j n3 sh -c \"echo $n >> /tmp/w/ran\" & done; wait"
    shell = three.popen("n1", ["sh", "-c", script], user=OWNER)
    runner = batch(three, ["true"] * 5000, "-q", "-j", "n3", "-S", "1000")
    wait_until(lambda: len(queue(three)) == count + 1, timeout=120, every=0.5)
    for tool in (["mosps"], ["mosmon", "--json"], ["mosstat"], ["mosctl", "status"], ["mosbestnode"],
                 ["mosrun", "true"]):
        three.exec("n1", tool, user=OWNER)
    assert three.out("n1", ["mosrun", "-q", "echo", "my turn"], user=OTHER) == "my turn"
    assert {entry["command"] for entry in queue(three, OTHER)} == {"sh", "true"}
    restart_loadd(three)
    three.exec("n1", ["kill", written(three, "pid")[0]])
    assert "5000 of 5000 commands not started" in runner.communicate(timeout=20)[1]
    three.exec("n3", ["mosctl", "noblock"])
    shell.communicate(timeout=240)
    assert sorted(map(int, written(three, "ran"))) == list(range(1, count + 1))
