"""mosrun --hosts and mosctl borrow, through a real sshd, as a user who is root nowhere."""

import re
import signal
from collections.abc import Callable, Iterator

import pytest

from lab import Lab, wait_until
from numbered_job import PROGRAMS, NumberedJob
from personal_lab import USER, AccountsLab, PersonalLab
from terminal import Terminal

POOL = """
import multiprocessing
def count(start):
    return sum(all(n % d for d in range(2, int(n**0.5) + 1)) for n in range(start, start + 20_000))
with multiprocessing.Pool() as pool:
    print(pool._processes, sum(pool.map(count, range(2, 200_000, 20_000), chunksize=1)))
"""
FOR_EVER = f"{PROGRAMS}/burn 10000000"
ON_N2 = "mosrun -r n2 perl -e '1 until (times)[0] > 0.3'"
MakeLab = Callable[..., AccountsLab]


@pytest.fixture(scope="module")
def shared(module_lab: MakeLab) -> AccountsLab:
    return module_lab(3, kind=AccountsLab, report_cpus=2)


@pytest.fixture
def office(shared: AccountsLab, request: pytest.FixtureRequest) -> Iterator[AccountsLab]:
    """Every test is also one of what stays behind."""
    request.node.labs = [shared]
    yield shared
    shared.sh("mosctl release", check=False)
    shared.await_nothing_left()


def move_about(lab: AccountsLab) -> None:
    job = NumberedJob(lab, options=["-l"], ballast_mb=20)
    for node in ("n2", "n3", "home", "n3"):
        job.progress(5)
        lab.sh(f"mosmigrate {job.pid} {node}")
    job.progress(5)
    job.finish()


@pytest.mark.gate
def test_a_pool_counts_the_cpus_of_hosts_that_have_nothing_installed(office: AccountsLab) -> None:
    done = office.sh("mosrun --hosts n2,ann@n3 -w python3", input=POOL)
    assert (done.stdout, done.stderr) == ("6 17984\n", "")
    assert not any(map(office.leftovers, office.nodes))


@pytest.mark.gate
def test_a_process_moves_between_borrowed_hosts_with_other_uids(office: AccountsLab) -> None:
    said = office.sh("mosctl borrow n2 n3").stdout
    assert sorted(re.findall(r"^borrowed (\w+): 2 CPUs, \d+ MB free$", said, re.M)) == ["n2", "n3"]
    move_about(office)


@pytest.mark.gate
def test_all_goes_through_ssh_where_no_other_port_is_open(lab: MakeLab) -> None:
    walled = lab(3, kind=AccountsLab)
    walled.allow_only_ssh()
    assert walled.sh("mosctl borrow n2 n3").stdout.count("through the login") == 2
    move_about(walled)
    assert walled.sh("seq 3 | mosrun -r n3 --tasks=all xargs -n1 expr 2 '*'").stdout == "2\n4\n6\n"
    assert walled.shown("mosstat --last")["tasks"]["committed"] == 3
    walled.sh("mosctl release")
    walled.await_nothing_left()


def test_a_host_that_only_home_cannot_be_reached_from_is_used(lab: MakeLab) -> None:
    walled = lab(3, kind=AccountsLab)
    walled.allow_only_ssh("n1", "n3")
    assert walled.sh("mosctl borrow n2 n3").stdout.count("through the login") == 1
    move_about(walled)


def test_the_job_keeps_its_streams_and_its_exit_status(office: AccountsLab) -> None:
    done = office.sh("echo in | mosrun --hosts n2 -r n2 sh -c 'cat; echo error >&2; exit 7'", check=False)
    assert (done.stdout, done.stderr, done.returncode) == ("in\n", "error\n", 7)
    assert office.sh("exec mosrun --hosts n2 sh -c 'kill -USR1 $$'", check=False).returncode == 128 + signal.SIGUSR1


def test_the_report_of_a_job_that_has_ended_says_so(office: AccountsLab) -> None:
    assert "(sleep), 1 process\n" in office.sh("mosrun --hosts n2 --report sleep 0.3").stderr


def test_closed_streams_stay_closed(office: AccountsLab) -> None:
    script = "for fd in 0 1; do [ -e /proc/$$/fd/$fd ] || echo $fd >&2; done"
    assert office.sh(f"mosrun --hosts n2 sh -c '{script}' <&- >&-").stderr == "0\n1\n"


def test_every_signal_is_passed_on(office: AccountsLab) -> None:
    names = ["RTMIN", "WINCH", "TSTP", "CONT", "PIPE"]
    job = office.start_sh(f"""exec mosrun --hosts n2 perl -e '$| = 1; $SIG{{$_}} = sub {{ print "@_\\n" }} for @ARGV;
                              print getppid, "\\n"; sleep 1 while 1' {" ".join(names)}""")
    parent = job.stdout.readline().strip()
    for name in names:
        office.sh(f"kill -{name} {parent}")
        assert job.stdout.readline() == f"{name}\n"
    office.sh(f"kill {parent}")


def test_start_up_files_may_read_and_start_programs(office: AccountsLab) -> None:
    office.sh("mkdir -p startup; cat >startup/ssh; chmod +x startup/ssh",
              input='#!/bin/sh\nexec /usr/bin/ssh n2 "read line; sleep 300 >/dev/null 2>&1 </dev/null & exec sh"')
    assert office.sh("PATH=~/startup:$PATH mosrun --hosts n2 mosnproc").stdout == "4\n"
    office.sh("pkill -x sleep", "n2")


@pytest.mark.gate
def test_a_host_that_cannot_serve_is_named_and_the_job_runs_on_the_rest(office: AccountsLab) -> None:
    office.sh("""mkdir -p bin; cat >bin/ssh; chmod +x bin/ssh""", input="""#!/bin/sh
        case "$*" in *' closed '*) exec /usr/bin/ssh n3 "unshare -U sh";; esac; exec /usr/bin/ssh "$@" """)
    done = office.sh("PATH=~/bin:$PATH mosrun --hosts n2,closed,ssh://n3:1,n1,ann@n2 mosnproc")
    assert done.stdout == "4\n"
    for line in ("closed is left out: users may not create user namespaces", "ssh://n3:1 is left out: .*refused",
                 "n1 is left out: it is in the cluster already, as n1", "n2 is left out: .*already, as n2"):
        assert re.search(line, done.stderr), done.stderr
    assert done.stderr.count("\n") == 4


def test_a_limit_of_namespaces_comes_with_its_remedy_and_that_of_networks_does_no_harm(office: AccountsLab) -> None:
    def under(limit: str) -> str:
        office.write("n2", "/tmp/limited", f"""#!/bin/sh
            exec unshare -Ucm --keep-caps sh -c 'echo 0 >/proc/sys/user/{limit}; exec setpriv --ambient-caps=-all sh'
            """, "755")
        return "mosctl borrow --via 'ssh n2 /tmp/limited'"

    refused = office.sh(under("max_user_namespaces"), check=False)
    assert refused.returncode == 1 and "sysctl -w user.max_user_namespaces=" in refused.stderr
    office.sh(under("max_net_namespaces"))
    assert office.sh(f"{ON_N2}; echo 2 | mosrun -r n2 --tasks=all xargs expr 1 +").stdout == "3\n"
    assert office.shown("mosstat --last")["tasks"]["committed"] == 1
    assert "moved from n1 to n2" in office.daemon_logs()


@pytest.mark.parametrize("command, status, words", [
    ("mosrun --hosts=-oProxyCommand=x true", 2, "not a host"),
    ("mosrun --hosts , true", 2, "no host is named"),
    ("mosctl borrow", 1, "name hosts"),
    ("mosctl borrow --via ' '", 1, "empty command"),
    ("mosctl borrow --via no-such-program", 1, "no-such-program: not found"),
    ("mosctl release", 1, "no hosts are borrowed"),
    ("mosrun true", 1, "mosrun --hosts"),
    ("mosrun --hosts n2 -C saved true", 1, "checkpoints need root"),
    ("DROVER_DIR=/tmp mosrun --hosts n2 true", 1, "/tmp is another user's"),
    ("mkdir -p x/drover; echo lase = 1 >x/drover/drover.conf; XDG_CONFIG_HOME=~/x mosrun --hosts n2 true", 1, "line 1"),
])
def test_a_mistake_gets_its_cause(office: AccountsLab, command: str, status: int, words: str) -> None:
    done = office.sh(command, check=False)
    assert (done.returncode, done.stdout) == (status, "") and words in done.stderr, done.stderr


@pytest.mark.gate
@pytest.mark.parametrize("end", ["pkill -KILL -o -x mosrun", "pkill -TERM -o -x mosrun", "pkill -KILL -x burn",
                                 "pkill -KILL -x borrowd; pkill -KILL -x burn"])
def test_nothing_stays_behind_a_job_that_is_killed(office: AccountsLab, end: str) -> None:
    job = office.start_sh(f"exec mosrun --hosts n2,n3 -r n2 {FOR_EVER}")
    office.await_away()
    office.sh(end)
    assert job.wait(timeout=30) > 128
    wait_until(lambda: not any(office.processes(node, ["burn", "migrated"]) for node in office.nodes), 30)
    assert "key" not in " ".join(office.leftovers("n1"))
    if "borrowd" in end:  # the next cluster removes its sockets and its log
        office.sh("mosrun --hosts n2 true")


def test_ctrl_c_ends_the_job_and_its_cluster(office: AccountsLab) -> None:
    terminal = Terminal(office, *office.as_typed("PS1='$ ' exec bash --norc -i"), user=USER)
    terminal.line(f"mosrun --hosts n2,n3 -r n2 {FOR_EVER}")
    office.await_away()
    terminal.keys("C-z")
    terminal.expect("Stopped")
    terminal.line("fg")
    terminal.expect(r"^\$ fg\n.*burn")
    terminal.keys("C-c")
    office.await_nothing_left()
    terminal.line("echo status $?")
    terminal.expect("^status 130$")
    terminal.close()


def test_ssh_may_ask_on_the_terminal(office: AccountsLab) -> None:
    office.sh("""cp .ssh/id_ed25519 locked; ssh-keygen -qp -N secret -f locked; mkdir -p asking; cat >asking/ssh
              chmod +x asking/ssh""", input='#!/bin/sh\nexec /usr/bin/ssh -oIdentitiesOnly=yes -i ~/locked "$@"')
    terminal = Terminal(office, *office.as_typed("PATH=~/asking:$PATH mosrun --hosts n2 mosnproc; sleep 60"), user=USER)
    terminal.expect("passphrase")
    terminal.line("secret")
    terminal.expect("^4$")
    terminal.close()


@pytest.mark.gate
@pytest.mark.parametrize("end", ["mosctl release n2", "mosctl release", "pkill -KILL -x ssh"])
def test_a_job_goes_on_when_its_host_is_given_back(office: AccountsLab, end: str) -> None:
    office.sh("mosctl borrow n2")
    job = NumberedJob(office, options=["-l"])
    office.sh(f"mosmigrate {job.pid} n2")
    office.sh(end)
    office.await_nothing_left("n2")
    job.progress(5)
    job.finish()


def test_a_job_is_recovered_when_a_host_behind_ssh_is_cut_off_and_that_cleans_up(lab: MakeLab) -> None:
    walled = lab(2, kind=AccountsLab, conf=["lease-seconds = 8"])
    walled.allow_only_ssh()
    walled.sh("mosctl borrow n2")
    job = NumberedJob(walled, options=["-l"])
    walled.sh(f"mosmigrate {job.pid} n2")
    job.progress(5)
    walled.cut("n1", "n2")
    walled.await_nothing_left("n2", timeout=40)
    job.progress(200, timeout=60)
    assert walled.shown("mosps")[0]["recoveries"] == 1
    job.finish()


def test_a_host_keeps_three_versions_of_the_programs(office: AccountsLab) -> None:
    office.sh("rm -rf .cache; for n in 1 2 3; do mkdir -p .cache/drover/programs-$n; "
              "touch -d 200$n-01-01 .cache/drover/programs-$n; done", "n2")
    office.sh("mosrun --hosts n2 true")
    kept = office.sh("ls .cache/drover", "n2").stdout.split()
    assert len(kept) == 3 and "programs-1" not in kept


def test_a_full_disk_on_a_host_is_named(office: AccountsLab) -> None:
    office.exec("n3", ["sh", "-c", "mkdir -p /home/ann/.cache; mount -t tmpfs -o size=1m none /home/ann/.cache"])
    done = office.sh("mosrun --hosts n2,n3 mosnproc")
    assert office.sh("ls .cache/drover", "n3").stdout == ""
    office.exec("n3", ["umount", "/home/ann/.cache"])
    assert done.stdout == "4\n"
    assert re.fullmatch("mosrun: n3 is left out: .*No space left on device; XDG.*\n", done.stderr)


@pytest.mark.gate
def test_other_users_can_neither_order_nor_read_it(office: AccountsLab) -> None:
    office.sh("mosctl borrow n2")
    run = f"{office.slot('n1')}/run"
    for command in (f"mosps --run-dir {run}", f"mosctl --run-dir {run} expel", f"ls {office.slot('n1')}",
                    "DROVER_DIR=/var/tmp/drover-1000 mosctl release"):
        assert office.exec("n1", ["sh", "-c", command], user=1001, check=False).returncode != 0, command
    assert "key" not in office.out("n2", ["find", "/var/tmp", "-type", "f"])


def test_the_owner_of_a_host_comes_first(office: AccountsLab) -> None:
    office.sh("mosctl borrow n2")
    office.start_sh(f"exec mosrun -l -r n2 {FOR_EVER}")
    office.await_away()
    assert office.out("n2", ["ps", "-o", "ni=", "-C", "burn"]) == "9"
    office.sh("pkill -x burn")


def test_an_installed_cluster_stays_the_default(lab: Callable[..., Lab]) -> None:
    both = lab(2, kind=AccountsLab, daemons=True)
    said = both.sh("mosctl borrow n2").stdout
    (export,) = re.findall(r"export DROVER_CONFIG=\S+", said)
    both.sh(f"{export}; {ON_N2}")
    assert "moved from" not in both.read("n1", "/var/log/drover/migrated.log")
    both.sh(ON_N2)
    assert both.read("n1", "/var/log/drover/migrated.log").count("moved from n1") == 1
    assert both.daemon_logs().count("moved from n1") == 1


@pytest.mark.gate
def test_a_job_is_recovered_after_the_loss_of_its_host(lab: MakeLab) -> None:
    borrowed = lab(2, kind=PersonalLab)
    job = NumberedJob(borrowed)
    job.migrate("n2")
    job.progress(20)
    borrowed.exec("n2", ["pkill", "-KILL", "-u", borrowed.uids["n2"]])
    wait_until(lambda: borrowed.shown("mosps")[0]["recoveries"] == 1, 60, "it is recovered", 0.2)
    job.progress(20)
    job.finish()


DIRTY_POOL = """
import os, time
for _ in range(8):
    if os.fork() == 0:
        heap = bytearray(os.urandom(20 << 20))
        while True:
            heap[::4096] = bytes([int(time.monotonic() * 100) % 256]) * (len(heap) // 4096)
os.wait()
"""


@pytest.mark.alone
def test_large_workers_leave_a_home_that_they_crowd(lab: MakeLab) -> None:
    crowded = lab(2, kind=AccountsLab, cpus=0.4)
    crowded.sh("mosctl borrow n2")
    crowded.write("n1", "/tmp/pool.py", DIRTY_POOL)
    crowded.sh("mosrun python3 /tmp/pool.py > /dev/null 2>&1 &")
    wait_until(lambda: any(job["state"] == "away" for job in crowded.shown("mosps")), 90, "a worker has left", 1)
    crowded.sh("moskillall -KILL; mosctl release")
