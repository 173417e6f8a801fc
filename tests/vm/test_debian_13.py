"""The packages on Debian 13, with its own kernel, systemd on version 2 of control groups alone, AppArmor and
DKMS."""

import errno
import json
import time

import pytest

import debian_13
from nodes import Job, go_there_and_back, set_clock, wait_for

pytestmark = pytest.mark.slow

START = "systemctl enable --now migrated loadd drover-drain"
LEASE = 60  # seconds, unless drover.conf says otherwise
UNIT = "/sys/fs/cgroup/drover-guests.service"
GUESTS = f"{UNIT}/drover-guests"
SAVES = 'trap "echo saved; exit 7" TERM; echo $$; while :; do :; done'
# Once the file is there it fills so many megabytes, and says so.
GROWS = """$| = 1; print "$$\\n"; my ($file, $megabytes) = @ARGV; sleep 1 until -e $file;
push @held, "x" x (1 << 20) while $megabytes--; print "grown\\n"; sleep"""
# Sleeps for an hour by CLOCK_BOOTTIME_ALARM, and says after SIGUSR1 how that ended and how many seconds were left.
ALARM_SLEEP = """$| = 1; print "$$\\n"; $SIG{USR1} = sub {};
my $length = pack "qq", 3600, 0; my $left = pack "qq", 0, 0;
syscall 230, 9, 0, $length, $left; printf "%d %d\\n", $!, unpack "q", $left"""
# Prints its pid before and after; SIGTERM would cost it its output.
COUNTS = """$| = 1; print "$$\\n"; $SIG{TERM} = sub { unlink "out"; exit };
for (my $n = 0; !-e "go"; ++$n) { print "$n\\n"; select undef, undef, undef, 0.2 } print syscall(39), "\\n";"""
PROFILE = "profile lenient flags=(complain) {\n  /usr/** ix,\n  deny /home/anna/secret r,\n}\n"
# Once the file is there it says what it can read.
READS = """$| = 1; print "$$\\n"; sleep 1 until -e "/run/read";
print join(" ", map { open(my $file, "<", $_) ? "read" : "denied" } "/etc/passwd", "/home/anna/secret"), "\\n";
sleep"""


@pytest.fixture(scope="module")
def nodes(network):
    return joined(network, "one", "two")


def joined(network, *names):
    """Two, joined as docs/installing.md says."""
    one, two = machines = [network.installed(name, debian_13.KERNEL, debian_13.INITRD, debian_13.DISK)
                           for name in names]
    network.up(*machines)
    for machine in machines:
        machine.run("systemctl is-system-running --wait", check=False)
        set_clock(machine)
    one.run(f"mosctl init && {START}")
    invitation = one.start("mosctl invite >/root/invitation")
    line = wait_for(lambda: one.out("grep -m 1 'mosctl join' /root/invitation", check=False), "the invitation")
    two.run(f"{line} && {START}")
    assert invitation.wait(60).returncode == 0
    for machine in machines:
        wait_for(lambda: machine.run("mosctl check", check=False).returncode == 0, "all is well")
    return one, two


def test_a_job_goes_to_the_other_and_back(nodes):
    go_there_and_back(nodes[0], "two")


def test_the_module_was_built_for_its_kernel_and_is_used(nodes):
    assert json.loads(nodes[0].out("mosctl status --json"))["load_source"] == "mos_acct"


def test_the_user_at_the_seat_can_pause_the_node_and_another_login_cannot(nodes):
    _, two = nodes
    login = "systemd-run --uid=anna -p PAMName=login"
    pause = f"{login} --wait --pipe --quiet mosctl pause 2h"
    assert "only root, the user at this machine's seat" in two.run(pause, check=False).stderr
    two.run(f"{login} --unit=seated -p TTYPath=/dev/tty8 -p StandardInput=tty -E XDG_SEAT=seat0 -E XDG_VTNR=8 "
            "sleep infinity")
    session = wait_for(lambda: two.out("loginctl show-seat -P Sessions seat0"), "anna is logged in at the seat")
    two.run(f"loginctl activate {session}")
    wait_for(lambda: two.out("loginctl show-seat -P ActiveSession seat0") == session, "her session is in front")
    two.run(pause)
    assert "no guests until" in two.out("mosctl status")
    two.run(f"{login} --wait --pipe --quiet mosctl resume && systemctl stop seated")


def test_a_guest_has_its_profile_and_its_low_weight(without_loadd):
    one, two = without_loadd
    job = Job(one)
    job.move("two")
    body = two.out("pgrep -x numbers")
    assert two.out(f"cat /proc/{body}/attr/current") == "drover-guest (unconfined)"
    assert two.out(f"cat /proc/{body}/cgroup").startswith("0::/drover-guests.service/drover-guests/")
    assert one.out("cat /proc/$(pgrep -n -x deputy)/cgroup") == "0::/drover-deputies.service/drover-deputies"
    assert two.out("systemctl show -P Delegate drover-guests drover-deputies").split() == ["yes", "yes"]
    for action in ("true", "systemctl daemon-reload", "systemctl restart migrated"):
        assert two.out(f"{action} && cat {UNIT}/cpu.weight") == "10", action
    assert one.out("cat /sys/fs/cgroup/system.slice/cpu.weight "
                   "/sys/fs/cgroup/drover-deputies.service/cpu.weight").split() == ["100", "400"]
    assert two.out(f"cat /sys/fs/cgroup$(cut -d : -f 3 /proc/{body}/cgroup)/cpu.weight") == "100"
    for machine in one, two:
        assert machine.out("ls /sys/fs/cgroup | grep drover").split() == ["drover-deputies.service",
                                                                          "drover-guests.service"]
    job.progress()
    job.finish()


@pytest.fixture
def without_loadd(nodes):
    """It would send guests home from an emulated machine that is busy with itself."""
    for machine in nodes:
        machine.run("systemctl stop loadd")
    yield nodes
    for machine in nodes:
        machine.run("systemctl start loadd")


def start_service(machine, unit, command, script, *arguments):
    """Of anna's. The script prints its pid first, which is returned."""
    machine.write(f"/home/anna/{unit}", script)
    machine.run(f"systemd-run --unit={unit} --uid=anna -p StandardOutput=file:/run/{unit}.out "
                f"{command} /home/anna/{unit} {' '.join(arguments)}")
    return wait_for(lambda: machine.out(f"head -n 1 /run/{unit}.out", check=False), f"{unit} runs")


def send_away(one, pid, node="two"):
    wait_for(lambda: one.run(f"mosmigrate {pid} {node}", check=False).returncode == 0, "it is away")


def place_of(one, pid):
    return next(job["where"] for job in json.loads(one.out("mosps --json")) if job["pid"] == int(pid))


def has_memory_limit(machine, group=GUESTS):
    return machine.out(f"cat {group}/memory.max", check=False).isdigit()


def test_another_guest_weight_outlasts_a_reload_of_systemd(without_loadd):
    one, two = without_loadd
    two.run("echo 'guest-weight = 30' >>/etc/drover/drover.conf && systemctl restart migrated")
    send_away(one, start_service(one, "weighed", "mosrun -l dash", SAVES))
    wait_for(lambda: two.out(f"cat {UNIT}/cpu.weight") == "30", "the unit has the weight")
    assert two.out(f"systemctl daemon-reload && cat {UNIT}/cpu.weight") == "30"
    two.run("sed -i '/^guest-weight/d' /etc/drover/drover.conf && systemctl restart migrated")
    one.run("systemctl stop weighed")


def test_a_job_outlives_the_units_of_its_groups(without_loadd):
    one, two = without_loadd
    job = Job(one)
    job.move("two")
    for action in ("systemctl restart $0", "systemctl stop $0 && systemctl start $0"):
        for machine, unit in ((one, "drover-deputies"), (two, "drover-guests")):
            machine.run(f"{action.replace('$0', unit)} && systemctl is-active {unit}")
        wait_for(lambda: has_memory_limit(two), "guests have their limit again")
        assert int(two.out(f"cat {UNIT}/cpu.weight")) < 100
        job.progress()
    assert job.shown()["state"] == "away"
    job.finish()


def test_guests_from_before_the_unit_keep_their_group_until_the_last_has_gone(without_loadd):
    """As after an upgrade from a release without it."""
    one, two = without_loadd

    def groups():
        return two.out("for pid in $(pgrep -x numbers); do cut -d / -f 2 /proc/$pid/cgroup; done").split()

    def wait_until_empty(group):
        wait_for(lambda: two.out(f"find {group} -mindepth 1 -type d") == "", "no guest is left")
    wait_until_empty(GUESTS)
    two.run("systemctl stop drover-guests")
    jobs = [Job(one), Job(one)]
    jobs[0].move("two")
    two.run("systemctl restart migrated && systemctl is-active drover-guests")
    send_away(one, jobs[1].pid)
    assert groups() == ["drover-guests"] * 2
    assert has_memory_limit(two, "/sys/fs/cgroup/drover-guests")
    jobs[0].finish()
    jobs[1].move("home")
    wait_until_empty("/sys/fs/cgroup/drover-guests")
    jobs[1].move("two")
    assert groups() == ["drover-guests.service"]
    two.run("test ! -e /sys/fs/cgroup/drover-guests")
    jobs[1].finish()


def test_a_job_in_complain_mode_moves_and_is_still_denied_what_its_profile_denies(without_loadd):
    one, _ = without_loadd
    one.write("/home/anna/secret", "")
    one.run("chown anna /home/anna/secret && apparmor_parser --replace --skip-cache", data=PROFILE.encode())
    pid = start_service(one, "reads", "aa-exec -p lenient mosrun -l perl", READS)
    assert one.out(f"cat /proc/{pid}/attr/current") == "lenient (complain)"
    send_away(one, pid)
    one.run("touch /run/read")
    assert wait_for(lambda: one.out("tail -n +2 /run/reads.out"), "it has tried") == "read denied"
    assert place_of(one, pid) == "two"
    one.run("systemctl stop reads")


def test_a_sleep_that_would_wake_the_machine_goes_on_over_moves(without_loadd):
    one, _ = without_loadd
    pid = start_service(one, "wakes", "-p AmbientCapabilities=CAP_WAKE_ALARM mosrun -l perl", ALARM_SLEEP)

    def sleeps_by_alarm():
        return one.out(f"cat /proc/{pid}/syscall").startswith("230 0x9 ")
    wait_for(sleeps_by_alarm, "it sleeps")
    for _ in range(2):
        send_away(one, pid)
        wait_for(sleeps_by_alarm, "it sleeps on")
        one.run(f"mosmigrate {pid} home")
        wait_for(sleeps_by_alarm, "it sleeps on at home")
    one.run(f"kill -USR1 {pid}")
    error, left = wait_for(lambda: one.out("tail -n +2 /run/wakes.out"), "it has woken").split()
    assert int(error) == errno.EINTR and 0 < int(left) < 3600


def test_a_service_that_is_away_can_be_frozen_and_is_stopped_by_its_handler(without_loadd):
    one, two = without_loadd
    pid = start_service(one, "saves", "mosrun -l dash", SAVES)
    send_away(one, pid)

    def ticks():
        return two.out("cut -d ' ' -f 14,15 /proc/$(pgrep -x dash)/stat")
    one.run("systemctl freeze saves")
    wait_for(lambda: two.out("ps -o state= -C dash") == "t", "it stands still")
    before = ticks()
    time.sleep(LEASE + 5)
    assert ticks() == before
    one.run("systemctl thaw saves")
    wait_for(lambda: ticks() != before, "it computes again")
    assert place_of(one, pid) == "two"
    one.run("systemctl stop saves")
    assert one.out("tail -n 1 /run/saves.out") == "saved"
    assert one.out("systemctl show -p Result -p ExecMainStatus saves").split() == ["Result=exit-code",
                                                                                   "ExecMainStatus=7"]


def test_a_guest_that_grows_is_sent_home_and_the_nodes_own_work_lives(without_loadd):
    one, two = without_loadd
    start_service(two, "own", "perl", GROWS, "/", "400")
    wait_for(lambda: "grown" in two.out("cat /run/own.out"), "the node's own work has grown")
    pid = start_service(one, "grows", "mosrun -l perl", GROWS, "/run/grow", "450")
    send_away(one, pid)
    assert two.out("cat /proc/$(pgrep -o -x guest)/oom_score_adj") == "1000"
    assert int(two.out(f"systemctl daemon-reload && cat {GUESTS}/memory.max")) < 600 << 20
    one.run("touch /run/grow")
    wait_for(lambda: "grown" in one.out("cat /run/grows.out"), "the job has grown")
    assert place_of(one, pid) != "two"
    assert "must leave: it uses" in two.out("journalctl -u migrated")
    two.run("systemctl is-active own && systemctl stop own")
    one.run("systemctl stop grows")


@pytest.mark.timeout(900)  # two emulated boots and a shutdown, of up to two minutes each
def test_a_job_in_a_session_is_checkpointed_at_shutdown_and_restarted_under_yama(network):
    one, other = joined(network, "five", "six")
    restrict = "echo 1 >/proc/sys/kernel/yama/ptrace_scope"
    session = "systemd-run --uid=anna -p PAMName=login --working-directory=/home/anna"
    other.run("systemctl stop loadd")
    one.write("/home/anna/counts", COUNTS)
    # Not as the main process, which systemd would end with the service, wherever it is.
    one.run(f"{restrict}; {session} sh -c 'mosrun -l -C ckpt perl counts >out & wait'")
    pid = wait_for(lambda: one.out("head -n 1 /home/anna/out", check=False), "it runs")
    assert "/session-" in one.out(f"cat /proc/{pid}/cgroup")
    send_away(one, pid, other.name)
    boot = one.out("cat /proc/sys/kernel/random/boot_id")
    one.start("systemctl reboot")
    wait_for(lambda: b"reboot: Restarting system" in one.console.read_bytes(), "it has shut down")
    one.wait_until_up()
    assert one.out("cat /proc/sys/kernel/random/boot_id") != boot
    one.run("systemctl is-system-running --wait", check=False)
    set_clock(one)
    assert one.run("ls -d /home/anna/ckpt/checkpoint-*", check=False).returncode == 0, \
        one.out("journalctl -b -1 -n 80")

    one.run(f"{restrict}; {session} sh -c 'mosrun -l -R ckpt 2>said; echo $? >status'")
    restarted = wait_for(lambda: [job["pid"] for job in json.loads(one.out("mosps --json"))], "it is a job")[0]
    send_away(one, restarted, other.name)
    one.run(f"setpriv --reuid=anna --regid=anna --init-groups mosctl checkpoint {restarted}")
    assert one.out(f"grep CapPrm /proc/{restarted}/status").split()[1] == "0" * 16
    one.run("touch /home/anna/go")
    assert wait_for(lambda: one.out("cat /home/anna/status", check=False), "it has ended") == "0"
    first, *counted, last = one.out("cat /home/anna/out").split()
    assert (first, counted, last) == (pid, [str(n) for n in range(len(counted))], pid)


def test_a_node_that_is_shut_down_sends_its_guest_home_first(nodes):
    one, two = nodes
    job = Job(one)
    job.move("two")
    two.start("systemctl poweroff")
    wait_for(lambda: not two.alive(), "it is off")
    assert job.shown()["state"] == "home"
    job.progress()
    job.finish()


@pytest.mark.timeout(900)  # two emulated boots and a shutdown, of up to two minutes each
def test_a_job_that_is_away_when_its_home_is_shut_down_has_time_to_save(network):
    """Its service is in no order with Drover's or the network's."""
    one, other = joined(network, "three", "four")
    report = "-p 'ExecStopPost=+sh -c \"tail -n 1 /run/last.out >/dev/kmsg\"'"
    other.run("systemctl stop loadd")
    one.run("dmesg -n 8")
    send_away(one, start_service(one, "last", f"{report} mosrun -l dash", SAVES), other.name)
    one.start("systemctl poweroff")
    wait_for(lambda: not one.alive(), "it is off")
    assert "] saved" in one.console.read_text(errors="replace")
