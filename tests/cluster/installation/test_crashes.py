"""The programs are hardened, and the log of one that crashes leads to its source."""

import re
import subprocess
import threading
from pathlib import Path

import pytest

from lab import BIN, wait_until
from numbered_job import NumberedJob

ROOT = Path(__file__).resolve().parents[3]
CHECK = ROOT / "tools/install/check-hardening"
pytestmark = pytest.mark.unsanitized


def break_poll_in(pid):
    """Its next call of poll(3) or epoll_wait(3) meets an invalid instruction. Only its own copy of the page changes."""
    first = next(line for line in Path(f"/proc/{pid}/maps").read_text().splitlines() if line.endswith("/libc.so.6"))
    symbols = subprocess.check_output(["nm", "-D", first.split()[-1]], text=True)
    with open(f"/proc/{pid}/mem", "r+b", buffering=0) as memory:
        for offset in re.findall(r"^(\w+) . (?:p?poll|epoll_wait)@@", symbols, re.M):
            memory.seek(int(first.split("-")[0], 16) + int(offset, 16))
            memory.write(b"\x0f\x0b")


def documented_command():
    """The one in the manual that turns a report into lines of source."""
    command, = re.findall(r"^    # (grep .*\n.*addr2line.*)", (ROOT / "docs/operations.md").read_text(), re.M)
    return command


@pytest.mark.gate
def test_every_program_is_hardened():
    done = subprocess.run([CHECK, BIN], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_check_names_what_an_ordinary_program_lacks(tmp_path):
    flags = ["-no-pie", "-fno-stack-protector", "-Wl,-z,lazy,-z,execstack"]
    subprocess.run(["gcc", "-xc", "-", *flags, "-o", tmp_path / "plain"],
                   input="int main(void) { return 0; }", text=True, check=True, capture_output=True)
    done = subprocess.run([CHECK, tmp_path], capture_output=True, text=True)
    assert done.returncode == 1
    assert len(done.stderr.splitlines()) == 5


@pytest.mark.gate
@pytest.mark.parametrize("node, program", [("n1", "deputy"), ("n2", "guest"), ("n1", "migrated")])
def test_the_log_of_a_crash_leads_to_the_source(lab, tmp_path, node, program):
    made = lab(2)
    job = NumberedJob(made, every_ms=20)
    job.progress()
    job.migrate("n2")
    break_poll_in(min(pid for pid, _ in made.processes(node, (program,))))
    wait_until(lambda: re.search(rf"{program}: #\d+ libc.*\n", made.daemon_logs().partition(f"#1 {program}")[2]),
               what="the end of the backtrace")
    log = made.daemon_logs()
    build = re.search(r"\((.*)\) (.*)", subprocess.check_output([BIN / program, "--version"], text=True))
    assert f"crashed with SIGILL ({build[1]} {build[2]})" in log

    subprocess.run([ROOT / "tools/install/pack-symbols", tmp_path / "symbols.tar", BIN / program], check=True)
    subprocess.run(["tar", "-xf", "symbols.tar"], cwd=tmp_path, check=True)
    (tmp_path / "crash.log").write_text(log)
    shown = subprocess.run(["bash", "-c", documented_command().replace("/usr/lib/debug", str(tmp_path))],
                           cwd=tmp_path, capture_output=True, text=True).stdout
    assert re.search(r"^drover::\S+\(.* at ", shown, re.M), shown  # only the packages' build has lines, too


def test_signals_of_faults_from_outside_do_not_disturb_a_deputy(lab):
    made = lab(3)
    job = NumberedJob(made, ballast_mb=16, every_ms=1)
    job.progress()
    done = threading.Event()

    def send_signals():
        while not done.is_set():
            made.exec("n1", ["bash", "-c", "p=$(pgrep -x deputy); for i in {1..300}; do "
                                           "for s in SEGV BUS ILL FPE; do kill -$s $p; done; done"], check=False)
    sender = threading.Thread(target=send_signals)
    sender.start()
    try:
        for place in ["n2", "n3", "home"] * 6:
            job.migrate(place)
            job.progress(20)
    finally:
        done.set()
        sender.join()
    job.finish()
    assert job.error == ""
    assert "crashed" not in made.daemon_logs()
