"""A shell under mosrun -w: each command has its own report, and the count of its own start."""

from collections.abc import Callable, Iterator

import pytest

from lab import Lab, wait_until
from sweep_lab import USER, SweepLab
from terminal import Terminal


@pytest.fixture(scope="module")
def office(module_lab: Callable[..., Lab]) -> SweepLab:
    return SweepLab(module_lab, 2, report_cpus=3)


@pytest.fixture
def terminal(office: SweepLab) -> Iterator[Terminal]:
    made = Terminal(office.lab, "env", "-C", "/tmp/w", "PS1=$(/bin/echo)$ ", "mosrun", "-w", "bash", "--norc",
                    user=USER, width=200, height=50)
    yield made
    made.close()


@pytest.mark.gate
def test_the_last_report_is_of_the_last_pipeline(terminal: Terminal) -> None:
    terminal.line("sleep 0.1; ./sim 5 | tail -1")
    terminal.expect(r"^step 5\n\$")
    terminal.line("mosps > /dev/null; mosstat --last | cat")
    terminal.expect(r"^job +\d+ \(sim\), 2 processes$")


def test_a_sweep_in_a_shell_is_reported_as_a_whole(office: SweepLab) -> None:
    script = "./sim 10 > out; yes './sim 4 > out' | head -4 > lines; mosrun -r n2 -S 2 lines; mosstat --last --json; :"
    report = office.shown(f'mosrun -w bash -c "{script}" #')
    assert report["command"] == "mosrun" and 1.5 < sum(report["cpu_s"].values()) < 2.5


@pytest.mark.gate
def test_the_count_follows_the_nodes(office: SweepLab, terminal: Terminal) -> None:
    for order, count in (("noblock", 6), ("block", 3), ("noblock", 6)):
        office.lab.exec("n2", ["mosctl", order])
        wait_until(lambda cpus=count: int(office.sh("mosnproc").stdout) == cpus, 30)
        terminal.line("echo $(nproc) $(python3 -c 'import os; print(os.cpu_count())') " + order)
        terminal.expect(rf"^{count} {count} {order}\n\$\Z")
