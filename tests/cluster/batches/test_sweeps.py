"""What the lines of a sweep reserve, their time limits and results, and how a sweep is steered."""

import time
from collections.abc import Callable

import pytest

from lab import Lab, wait_until
from sweep_lab import USER, SweepLab


@pytest.fixture(scope="module")
def shared(module_lab: Callable[..., Lab]) -> SweepLab:
    return SweepLab(module_lab, 3, cpus=0.3, report_cpus=2)


@pytest.fixture(scope="module")
def shared_with_limits(module_lab: Callable[..., Lab]) -> SweepLab:
    return SweepLab(module_lab, 3, cpus=0.3, report_cpus=2, memory=1000)


@pytest.fixture
def office(request: pytest.FixtureRequest) -> SweepLab:
    """The nodes have 1000 MB only for tests that are unsanitized: sanitized daemons take half of that."""
    shared: SweepLab = request.getfixturevalue(
        "shared_with_limits" if request.node.get_closest_marker("unsanitized") else "shared")
    request.node.labs = [shared.lab]
    shared.clear()
    return shared


def await_tasks(office: SweepLab, program: str) -> list[dict]:
    return wait_until(lambda: [job for job in office.shown("mosps") if program in job["task_programs"]], 30,
                      f"{program} runs within a task", 0.1)


@pytest.mark.gate
@pytest.mark.parametrize(("option", "lacking"), [
    pytest.param("-m 0.6G", "too little memory", marks=pytest.mark.unsanitized), ("-c 2", "too few CPUs")])
def test_reservations_hold_although_the_lines_use_nothing(office: SweepLab, option: str, lacking: str) -> None:
    office.start(["sleep 1000"] * 9, f"-q {option} -S 99")
    office.state(running=3)
    wait_until(lambda: len({job["where"] for job in office.shown("mosps") if job["command"] == "sleep"}) == 3, 30)
    time.sleep(6)  # a sleeping line stops counting as load
    state = office.state(running=3, waiting=6)
    assert lacking in state["why"] and state["why"] in office.sh("mosps --queue").stdout
    office.sh(f"mosctl cancel {state['pid']} 2")
    office.state(running=3, waiting=5, failed=1)


@pytest.mark.unsanitized
def test_another_home_keeps_out_of_reserved_memory(office: SweepLab) -> None:
    office.lab.popen("n1", ["mosrun", "-r", "n3", "-m", "600", "sleep", "1000"], user=USER)
    wait_until(lambda: [job["where"] for job in office.shown("mosps")] == ["n3"])
    office.sh("mosrun -r n3 -m 600 sleep 1", "n2")
    assert "too little memory" in office.shown("mosstat --moves", "n2")[0]["error"]
    wait_until(lambda: "too little memory" in office.sh("mosrun -b -j n3 -m 600 true", "n2").stderr)


def test_lines_know_their_number_and_their_cpus(office: SweepLab) -> None:
    assert office.run(["# none", *["echo $PARALLEL_SEQ $OMP_NUM_THREADS"] * 2], "-c 2 -k -S 2") == ("2 2\n3 2\n", "")


@pytest.mark.parametrize(("options", "words"), [
    ("-q -c 3 true", "no node has 3 CPUs"), ("-m 8X true", "such as 600 (MB) or 8G"),
    ("--priority 1 true", "requires -q"), ("--timeout 1 true", "requires -S"),
    ("--timeout soon -S 1 lines", "must be a time"), ("--results a.csv -S 1 lines", "takes a directory"),
    ("--results sim -S 1 lines", "Not a directory"), ("-w 4 true", "--wide=4")])
def test_what_is_wrong_gets_one_line(office: SweepLab, options: str, words: str) -> None:
    done = office.sh(f"echo 'echo ran' > lines; mosrun {options}", check=False)
    assert done.returncode != 0 and done.stdout == "" and words in done.stderr.splitlines()[0]


@pytest.mark.gate
def test_a_line_that_times_out_is_ended_with_all_its_processes(office: SweepLab) -> None:
    lines = ["echo before; (trap '' TERM; sleep 1000) & wait", "trap 'exit 0' TERM; sleep 1000 & wait"]
    out, err = office.run(lines, "-S 2 --group --timeout 3")
    assert out == "before\n" and "2 of 2 commands timed out" in err
    assert office.logged() == {1: (":", 0, 15), 2: (":", 0, 15)}
    assert not office.lab.processes("n1", ["sleep"])
    assert office.run(lines, "-S 2 --resume") == ("", "")


def test_a_percentage_is_of_the_lines_that_have_succeeded(office: SweepLab) -> None:
    _, err = office.run(["sleep 0.5"] * 3 + ["sleep 1000"], "-S 3 --timeout 400% --retries 2")
    assert err == "mosrun: 1 of 4 commands timed out:\n  line 4: sleep 1000\n"


@pytest.mark.parametrize("name", ["out", "out/{#}", "out/{#}/"])
def test_results_are_those_of_gnu_parallel(office: SweepLab, name: str) -> None:
    lines = [r"echo a/b\\c $PARALLEL_SEQ; echo e >&2", "echo " + "x" * 300, "false"]
    listing = "find out -type f | sort | while read -r f; do echo \"$f: $(cat \"$f\")\"; done; rm -r out"
    out, _ = office.run(lines, f"-S 1 --results '{name}'")
    ours = office.sh(listing).stdout
    assert out == office.sh(f"HOME=$PWD parallel -k --results '{name}' < lines", check=False).stdout
    assert ours == office.sh(listing).stdout


def test_equal_lines_keep_their_own_results(office: SweepLab) -> None:
    office.run(["printenv PARALLEL_SEQ"] * 3, "-S 3 --results out")
    assert office.sh("cat out/1/*/stdout | sort").stdout == "1\n2\n3\n"


@pytest.mark.gate
def test_running_and_waiting_lines_are_canceled_and_logged(office: SweepLab) -> None:
    runner = office.start(["sleep 1000", "echo 2", "echo 3", "echo 4", "echo 5"], "-S 1 --retries 3")
    state = office.state(running=1, waiting=4)
    assert state["why"] == "-S allows 1 at a time"
    cancel = f"mosctl cancel {state['pid']}"
    assert "only its owner" in office.sh(f"{cancel} 1", user=USER + 1, check=False).stderr
    assert "line 6 neither waits nor runs" in office.sh(f"{cancel} 6", check=False).stderr
    office.sh(f"{cancel} 3-4,1")
    out, err = runner.communicate(timeout=60)
    assert (runner.returncode, out) == (1, "2\n5\n") and "3 of 5 commands canceled" in err
    assert [signal for _, (_, _, signal) in sorted(office.logged().items())] == [15, 0, 15, 15, 0]
    assert "not a running mosrun -S" in office.sh(f"{cancel} 1", check=False).stderr


def test_a_line_that_is_killed_in_the_queue_is_logged(office: SweepLab) -> None:
    office.start(["sleep 1000"] * 3 + ["./sim 1"], "-q -c 2 -S 9")
    wait_until(lambda: [entry["command"] for entry in office.shown("mosps --queue")] == ["./sim 1"], 30)
    office.sh("moskillall sim")
    office.state(running=3, failed=1)
    assert office.logged() == {4: (":", 0, 15)}


def test_a_cancel_that_has_failed_has_no_later_effect(office: SweepLab) -> None:
    runner = office.start(["until test -e go; do sleep 0.1; done", "echo ran"], "-S 1")
    pid = office.state(running=1)["pid"]
    office.sh(f"kill -STOP {pid}; timeout 1 mosctl cancel {pid} 2; kill -CONT {pid}; touch go")
    assert runner.communicate(timeout=60) == ("ran\n", "")


@pytest.mark.unsanitized
def test_an_urgent_job_passes_the_sweep(office: SweepLab) -> None:
    office.start(["sleep 1000"] * 9, "-q -m 600 -S 99")
    pid = office.state(running=3)["pid"]
    urgent = office.lab.popen("n1", ["mosrun", "-q", "-m", "600", "--priority", "1", "echo", "first"], user=USER)
    wait_until(lambda: [entry["priority"] for entry in office.shown("mosps --queue")] == [1, 0])
    office.sh(f"mosctl cancel {pid} 1")
    assert urgent.communicate(timeout=60)[0] == "first\n"


@pytest.mark.parametrize("tasks", ["off", "auto"])
def test_the_log_names_the_node_of_each_line(office: SweepLab, tasks: str) -> None:
    office.run(["./sim 5 > out"], f"-S 1 -r n2 --tasks={tasks}")
    assert office.logged() == {1: ("n2", 0, 0)}


@pytest.mark.gate
def test_a_program_within_a_task_is_shown_and_killed(office: SweepLab) -> None:
    runner = office.start(["./sim 15 > out; echo sim: $?"], "-S 1 -r n2 --tasks=all")
    task, = await_tasks(office, "sim")
    assert task["command"] == "sim" and "[sim] sh -c" in office.sh("mosps").stdout
    # The node may take its first sample during the exec, when the program has its name but no pages yet.
    wait_until(lambda: any(job["pid"] == task["pid"] and job["cpu_away_s"] > 0 and job["rss_bytes"] > 0
                           for job in office.shown("mosps")))
    office.sh("moskillall sim")
    assert runner.communicate(timeout=60)[0] == "sim: 143\n"


@pytest.mark.alone
def test_long_lines_have_their_logs_soon_after_a_pilot_run(office: SweepLab) -> None:
    office.run([f"./sim 9 > {n}.log" for n in range(2)], "-S 2 -r n2")
    office.sh("rm *.log")
    office.start([f"./sim 9999 > {n}.log" for n in range(12)], "-q -S 99")
    wait_until(lambda: len(office.files("*.log")) >= 6, 40, "all lines that run have a log", 0.5)
    assert [one["cause"] for one in office.shown("mosstat --last")["tasks"]["discards"]] == ["time"]
    office.state(running=6)
