"""A process that is away forks: it stays if the child executes a program, and else forks at home, once."""

import subprocess

import pytest

from lab import wait_until
from mapping_job import MappingJob, calls_at_end, calls_of_ended, forced_home

# launch() forks, and its child evaluates an expression before its exec.
LAUNCH = """import signal, time; exec('''
def launch(command, first='0'):
    if (pid := os.fork()) == 0:
        eval(first)
        os.execl('/bin/sh', 'sh', '-c', command)
    return pid
def status(pid):
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
''', globals()); 0""".replace("\n", "\\n")
SHOW = "ls /proc/self/fd; umask; pwd; exec grep -hE '^(TracerPid|Sig(Blk|Ign|Cgt)):' /proc/self/status"


@pytest.fixture(scope="module")
def three(module_lab):
    return module_lab(3)


def start(lab, **how):
    job = MappingJob(lab, **how)
    job(LAUNCH)
    return job


def children(job):
    return job.lab.exec("n1", ["pgrep", "-P", job.pid], check=False).stdout.split()


@pytest.mark.gate
def test_perl_runs_commands_without_coming_home(three):
    script = """$| = 1; print "$$\\n"; <STDIN>;
        print system("sh", "-c", "exit 3") >> 8, " ", `echo out`;
        open(my $to, "|-", "cat"); print $to "piped\\n"; close $to;
        <STDIN>"""
    perl = three.popen("n1", ["mosrun", "perl", "-e", script], stdin=subprocess.PIPE, bufsize=1)
    pid = perl.stdout.readline().strip()
    three.exec("n1", ["mosmigrate", pid, "n2"])
    perl.stdin.write("\n")
    assert [perl.stdout.readline() for _ in range(2)] == ["3 out\n", "piped\n"]
    perl.communicate("\n", timeout=20)
    calls = calls_of_ended(three, pid)
    assert calls["clone"] == (3, 0) and not forced_home(calls)


def test_the_child_prepares_its_program_as_at_home_and_its_parent_notices_nothing(three):
    job = start(three, place="home")
    job("memory = bytearray(b'parent' * 100000); signal.signal(signal.SIGHUP, signal.SIG_IGN); 0")
    first = ("os.dup2(os.open('/dev/null', os.O_RDONLY), 7), os.dup2(w, 1), os.chdir('/usr'), os.umask(0o71), "
             "os.setsid(), signal.signal(signal.SIGHUP, signal.SIG_DFL), signal.signal(signal.SIGUSR1, signal.SIG_IGN),"
             "signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2]), memory.reverse(), bytearray(1 << 20)")
    job(f"show, first = {SHOW!r}, {first!r}; 0")
    ask = ("r, w = os.pipe(); code = status(launch(show, first)); os.close(w); text = open(r).read().split(); "
           "code, text, memory[:6], os.getcwd(), os.getsid(0), signal.pthread_sigmask(0, [])")
    at_home = job(ask)
    job.move("n2")
    assert job(ask) == at_home and "'0071', '/usr', 'TracerPid:', '0'" in at_home
    assert not forced_home(calls_at_end(job))


def test_the_child_has_the_pid_that_its_parent_is_told(three):
    job = start(three)
    job("signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD]); 0")
    job("r, w = os.pipe(); first = 'os.dup2(w, 1), os.putenv(\"IDS\", f\"{os.getpid()} {os.getppid()}\")'; 0")
    child = job("pid = launch('echo $IDS $$', first); status(pid); pid")
    assert job("signal.sigtimedwait([signal.SIGCHLD], 10).si_pid") == child
    assert job("os.read(r, 99).decode().strip()") == f"{child} {job.pid} {child}"
    assert job.where() == "n2"


def test_the_parent_alone_can_put_the_child_into_a_group(three):
    job = start(three)
    job("r, w = os.pipe(); show = 'cut -d\" \" -f5 /proc/self/stat | cat'; 0")
    child = job("pid = launch(show, 'os.dup2(w, 1)'); os.close(w); os.setpgid(pid, pid); pid")
    assert job("int(os.read(r, 99)), status(pid)") == f"({child}, 0)"
    assert job.where() == "n2"


def test_the_child_of_a_parent_that_makes_no_further_call_runs(three):
    job = start(three)
    job.begin("launch('echo runs'); any(iter(int, 1))")
    assert job.answer() == "runs"
    three.exec("n1", ["kill", job.pid])


@pytest.mark.parametrize("first", [
    "os._exit(7)",
    "os.read(r, 1)",  # waits for its parent
    "[0 for _ in iter(lambda: os.access(flag, 0), True)]",  # the same, by calls that it may make
    "sum(range(30_000_000))",
    "os.kill(os.getppid(), signal.SIGCHLD)",
    "c.execl(b'/nonexistent', None), os._exit(7)",
], ids=["exits", "reads", "polls", "computes", "signals", "exec-fails"])
def test_a_child_that_does_more_is_made_at_home_and_only_there(three, first):
    job = start(three)
    job("flag = f'/var/tmp/flag.{os.getpid()}'; r, w = os.pipe(); 0")
    job("signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD]); 0")
    child = job(f"pid = launch('exit 7', {first!r}); pid")
    assert job.where() == "home" and children(job) == [child]
    assert job("os.write(w, b'x'); open(flag, 'w').close(); status(pid)") == "7"
    assert job("signal.sigtimedwait([signal.SIGCHLD], 0).si_pid") == child
    assert forced_home(calls_at_end(job)) == {"clone"}


def test_what_a_child_writes_is_written_once(three):
    job = start(three)
    job("r, w = os.pipe(); shared = mmap(-1, 4096); 0")
    job.move("home")
    for first in "os.write(w, b'once')", "shared.write_byte(shared[0] + 1)":
        job.move("n2")
        assert job(f"status(launch('exit 7', {first!r}))") == "7"
    assert job("os.read(r, 99), shared[0]") == "(b'once', 1)"


def test_a_child_that_crashes_does_so_once(three):
    job = start(three)
    assert job("resource.setrlimit(resource.RLIMIT_CORE, (0, 0)); status(launch('', 'string_at(8)'))") == "-11"
    assert children(job) == []


def test_each_command_runs_once_whatever_moves_and_signals_come(three):
    job = start(three)
    job("log = f'/var/tmp/log.{os.getpid()}'; done = []; signal.signal(signal.SIGTERM, lambda *_: done.append(0)); 0")
    job("other = threading.Thread(target=lambda: [time.sleep(0.001) for _ in iter(lambda: bool(done), True)]); 0")
    job.begin("other.start(); codes = [status(launch(f'echo {n} >>{log}')) "
              "for n, _ in enumerate(iter(lambda: bool(done), True))]; "
              "any(codes), open(log).read().split() == [str(n) for n in range(len(codes))]")
    for place in ["home", "n2", "n3"] * 12:
        wait_until(lambda: three.exec("n1", ["mosmigrate", job.pid, place], check=False).returncode == 0
                   or job.where() == place)
        three.exec("n1", ["sh", "-c", f"kill -STOP {job.pid}; kill -CONT {job.pid}"])
    three.exec("n1", ["kill", "-TERM", job.pid])
    assert job.answer() == "(False, True)"
    assert children(job) == []
    assert calls_at_end(job)["clone"][0] > 12
