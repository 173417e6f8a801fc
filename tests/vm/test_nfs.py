"""A home directory on NFS, in which root has no rights, and which others change behind the client's back."""

import json
from collections.abc import Callable
from typing import Any

import pytest

from nodes import found_cluster, wait_for
from warm_compile import share_of_calls_at_home

pytestmark = pytest.mark.slow

TURNS = 9
# Does by hand what rpc.mountd would: it fills the caches that nfsd asks (rpc-cache.rst in the kernel's
# documentation; nfsd(7)). The flags are root_squash, no_subtree_check and fsid, which is 0: the root of NFSv4.
SERVER = r"""set -ex
mkdir /export
mount -t tmpfs -o mode=755 tmpfs /export
mkdir -m 700 /export/anna
chown anna:anna /export/anna
mount -t nfsd nfsd /proc/fs/nfsd
echo "-3 +4" >/proc/fs/nfsd/versions
echo 10 >/proc/fs/nfsd/nfsv4gracetime
echo "tcp 2049" >/proc/fs/nfsd/portlist
echo 4 >/proc/fs/nfsd/threads
never=2147483647
echo "nfsd 127.0.0.1 $never clients" >/proc/net/rpc/auth.unix.ip/channel
echo "clients /export $never $((0x4 | 0x400 | 0x2000)) 65534 65534 0" >/proc/net/rpc/nfsd.export/channel
printf '%s\n' "clients 1 \\x00000000 $never /export" >/proc/net/rpc/nfsd.fh/channel
"""
# Only what the shell does itself, so that it stays away. To open a FIFO waits for the other side.
JOB = """
echo $$ >/tmp/pid
exec 3>>seen
while : </tmp/go; do
  read -r version <include/version.h
  [ -e stop ] && exit
  [ -e include/new.h ] && new=there || new=missing
  echo "$version $new" >&3
  read -r version <include/version.h
  : >/tmp/done
done
"""
# In turn: rewrites the file with as many bytes, replaces it, and replaces its directory.
CHANGES = """set -e
for turn in $(seq 10 LAST); do
  case $((turn % 3)) in
    0) echo $turn >include/version.h ;;
    1) echo $turn >next; mv next include/version.h ;;
    2) mkdir next; echo $turn >next/version.h; mv include old$turn; mv next include ;;
  esac
  if [ $((turn % 2)) = 0 ]; then touch include/new.h; else rm -f include/new.h; fi
  : >/tmp/go
  : </tmp/done
done
"""


@pytest.fixture(scope="module")
def home(network):
    """It is its own file server; the other node has nothing of that."""
    home, other = (network.machine(name, kernel="6.1-nfs", archives=["compiler", "checkpoints"])
                   for name in ("office", "other"))
    network.up(home, other)
    home.run(SERVER)
    # Without a cache of attributes and names, a client at home sees every change at once.
    options = "addr=127.0.0.1,clientaddr=127.0.0.1,actimeo=0,lookupcache=none"
    # Two versions make two clients. A client's own changes would not recall its delegations.
    for place, version in ("/home", "4.2"), ("/second", "4.1"):
        home.run(f"mkdir -p {place}; mount -t nfs4 -o vers={version},{options} 127.0.0.1:/ {place}")
    home.run("mkdir /cached; mount -t nfs4 -o vers=4.0,addr=127.0.0.1,clientaddr=127.0.0.1 127.0.0.1:/ /cached")
    found_cluster([home, other], with_loadd=False)
    return home


def test_root_is_squashed(home):
    assert "Permission denied" in home.run("ls /home/anna", check=False).stderr


@pytest.mark.parametrize("through", ["export", "second"])
def test_a_job_that_is_away_sees_each_change(home, through):
    """Its program is in the home directory, too."""
    work = f"anna/{through}"
    home.run(f"set -e; mkdir -p /home/{work}/include; cd /home/{work}; cp /bin/busybox sh; echo 00 >include/version.h;"
             "rm -f /tmp/pid /tmp/go /tmp/done; mkfifo /tmp/go /tmp/done", user="anna")
    job = home.start(f"cd /home/{work}; exec mosrun ./sh -c '{JOB}'", user="anna")
    pid = int(wait_for(lambda: home.out("cat /tmp/pid", check=False), "the job has started"))
    home.run(f"mosmigrate {pid} other", user="anna")

    home.run(f"cd /{through}/{work}; " + CHANGES.replace("LAST", str(9 + TURNS)), user="anna")

    assert home.out(f"cat /home/{work}/seen", user="anna").splitlines() == [
        f"{turn} {'missing' if turn % 2 else 'there'}" for turn in range(10, 10 + TURNS)]
    home.run(f"touch /{through}/{work}/stop; : >/tmp/go", user="anna")
    done = job.wait(60)
    assert (done.returncode, done.stderr) == (0, "")
    ended, = wait_for(lambda: [job for job in json.loads(home.out("mosps --json --ended")) if job["pid"] == pid],
                      "it is listed as ended")
    assert ended["moves"] == 1
    for call in ("openat", "read", "newfstatat", "write"):
        assert ended["calls"][call]["served"] >= TURNS and ended["calls"][call]["answered_away"] == 0, call


def test_with_the_usual_options_files_are_read_ahead_from_close_to_open(home):
    """Each turn reads 30 files, of which another client has changed one."""
    home.run("set -e; mkdir /export/anna/usual; cd /export/anna/usual; for n in $(seq 30); do echo 10 >$n.h; done;"
             "touch -d 2020-01-01 *.h; rm -f /tmp/pid /tmp/go /tmp/done; mkfifo /tmp/go /tmp/done", user="anna")
    script = """BEGIN { while ((getline < "/tmp/go") > 0 && $0) { close("/tmp/go"); sum = 0
        for (n = 1; n <= 30; n++) { getline < (n ".h"); close(n ".h"); sum += $0 }
        print sum > "/tmp/done"; close("/tmp/done") } }"""
    job = home.start(f"cd /cached/anna/usual; echo $$ >/tmp/pid; exec mosrun busybox awk '{script}'", user="anna")
    pid = int(wait_for(lambda: home.out("cat /tmp/pid", check=False), "the job has started"))
    home.run(f"mosmigrate {pid} other", user="anna")
    for turn in range(1, TURNS):
        change = f"echo 11 >/{'second' if turn % 2 else 'cached'}/anna/usual/{turn * 3}.h"
        assert home.out(f"{change}; echo 1 >/tmp/go; cat /tmp/done", user="anna") == str(300 + turn)
    # The server is out of reach for longer than a deputy may be silent.
    home.run("echo 11 >/second/anna/usual/1.h", user="anna")
    home.run("ip link set lo down")
    home.run("echo 1 >/tmp/go; sleep 12", user="anna")
    listed = json.loads(home.out("mosps --json"))
    home.run("ip link set lo up")
    assert [(one["where"], one["state"]) for one in listed] == [("other", "away")]
    assert home.out("cat /tmp/done", user="anna") == str(300 + TURNS)
    home.run("echo 0 >/tmp/go", user="anna")
    assert job.wait(60).returncode == 0
    ended, = wait_for(lambda: [job for job in json.loads(home.out("mosps --json --ended")) if job["pid"] == pid],
                      "it is listed as ended")
    assert ended["moves"] == 1
    assert ended["calls"]["openat"]["answered_away"] > ended["calls"]["openat"]["served"]


def test_a_warm_compile_makes_few_calls_at_home(home) -> None:
    home.run("cp -a /sources /cached/anna/", user="anna")
    assert share_of_calls_at_home(home, "/cached/anna/sources") <= 0.1


def test_a_guess_does_not_hide_a_file_that_another_client_makes_afterwards(home) -> None:
    """The second run is expected to open the same names as the first, in another directory."""
    script = """BEGIN { getline < "/tmp/go"; getline < "first"; print > "/tmp/done"; close("/tmp/done")
        getline < "/tmp/made"; for (n = 1; n <= 20; n++) found += (getline < ("result" n)) > 0; print found }"""
    home.run("mkdir /tmp/own; cp /bin/busybox /tmp/own/awk; rm -f /tmp/go /tmp/done; cd /tmp; mkfifo go done made",
             user="anna")
    for work in "anna/run1", "anna/run2":
        home.run(f"mkdir /cached/{work}; echo >/cached/{work}/first", user="anna")
        job = home.start(f"cd /cached/{work}; exec mosrun /tmp/own/awk '{script}'", user="anna")
        pid = wait_for(lambda: home.out("pidof awk", check=False), "it runs")
        home.run(f"mosmigrate {pid} other", user="anna")
        home.run(f"echo >/tmp/go; cat /tmp/done; for n in $(seq 20); do echo >/second/{work}/result$n; done;"
                 "echo >/tmp/made", user="anna")
        assert job.wait(60).stdout == "20\n"


def test_a_library_is_mapped_away(home) -> None:
    home.run("mkdir /cached/anna/lib; cp -p /usr/lib/x86_64-linux-gnu/libm.so.6 /cached/anna/lib", user="anna")
    home.run("mkfifo /tmp/held", user="anna")
    # The loader waits in the open of the first, which is no library, until the process has moved.
    job = home.start("exec mosrun -l -r other /lib64/ld-linux-x86-64.so.2 "
                     "--preload '/tmp/held /cached/anna/lib/libm.so.6' /usr/local/bin/numbers >/tmp/numbers",
                     user="anna")
    away, = wait_for(lambda: [one for one in json.loads(home.out("mosps --json")) if one["state"] == "away"], "it left")
    home.run(": >/tmp/held", user="anna")
    wait_for(lambda: home.out("head -n 1 /tmp/numbers"), "it prints")
    assert "/cached/anna/lib/libm.so.6" in home.out(f"cat /proc/{away['pid']}/maps")
    assert [(one["where"], one["moves"]) for one in json.loads(home.out("mosps --json"))] == [("other", 1)]
    home.run(f"kill {away['pid']}")
    job.wait(60)


def await_watched(home: Any, directory: str) -> None:
    """In all three mounts. Emulated, that takes longer than a checkpoint waits."""
    inode = int(home.out(f"stat -c %i {directory}", user="anna"))
    count = f"cat /proc/[0-9]*/fdinfo/* | grep -o ' ino:{inode:x} sdev:[^ ]*' | sort -u | wc -l"
    wait_for(lambda: int(home.out(count)) >= 3, f"{directory} is watched")


def start_with_checkpoint(home: Any, work: str, changes: str, *changed: str,
                          before: Callable[[], Any] = lambda: None) -> tuple[Any, str]:
    """A job that has made `changes` since its checkpoint, and its pid. It ends once there is a file go2.
    `before`: what another process does between the checkpoint and the changes."""
    script = f"pause() {{ echo $$ >at$1; until [ -e go$1 ]; do sleep 1; done; }}; pause 1; {changes}; pause 2"
    job = home.start(f"cd {work}; exec setsid mosrun -C ckpt -A 0 sh -ec '{script}' </dev/null >log 2>&1",
                     user="anna")
    pid = wait_for(lambda: home.out(f"cat {work}/at1", user="anna", check=False), "the job has started")
    checkpoint = f"mosctl checkpoint --json {pid}"
    assert not json.loads(home.out(checkpoint, user="anna", timeout=120)).get("warning")
    for directory in changed:
        await_watched(home, directory)
    if changed:
        home.run(checkpoint, user="anna")  # one at which the first search is over
    before()
    home.run(f"touch {work}/go1", user="anna")
    wait_for(lambda: home.out(f"cat {work}/at2", user="anna", check=False), "it has made its changes")
    return job, pid


def restart_after_kill(home: Any, job: Any, pid: str, work: str) -> Any:
    home.run(f"kill -9 {pid}")
    job.wait(60)
    return home.run(f"cd {work}; touch go2; setsid mosrun -R ckpt", user="anna", check=False)


def test_directories_can_be_removed_beside_a_job_with_checkpoints(home: Any) -> None:
    work = "/cached/anna/beside"
    home.run(f"mkdir {work}", user="anna")
    job, _ = start_with_checkpoint(home, work, "tempdirs >failed")
    assert home.out(f"cd {work}; cat failed; tempdirs; touch go2", user="anna").split() == ["0", "0"]
    assert job.wait(60).returncode == 0


def test_a_restart_undoes_the_jobs_changes_and_leaves_those_of_others(home: Any) -> None:
    work = "/cached/anna/restart"
    home.run("mkdir -p /export/data/far; chown anna /export/data/far")
    home.run(f"mkdir {work}; cd {work}; echo 1 | tee rows in task", user="anna")
    job, pid = start_with_checkpoint(home, work, "cat in >>rows; rm in; mv task taken; echo 2 >>new; "
                                     "mkdir /cached/data/far/lock; echo 3 >>/cached/data/far/rows",
                                     work, "/cached/data/far")
    home.run(f"cd {work}; echo 4 >theirs; kill -9 {pid}", user="anna")
    job.wait(60)
    home.run(f"cd {work}; touch go2; setsid mosrun -R ckpt", user="anna", timeout=120)
    assert home.out(f"cd {work}; cat rows taken new /cached/data/far/rows theirs", user="anna").split() == \
        ["1", "1", "1", "2", "3", "4"]


@pytest.mark.parametrize("name", ["new", "replaced"])
def test_a_restart_does_not_repeat_a_change_in_a_directory_that_the_server_has_made(home: Any, name: str) -> None:
    """It is refused, unless a repeated search has found the directory in time."""
    work, spool = f"/cached/anna/{name}", f"anna/spool-{name}"
    rows = f"/home/{spool}/{name}/rows"
    home.run(f"mkdir {work} /home/{spool} /home/{spool}/replaced", user="anna")
    job, pid = start_with_checkpoint(home, work, f"echo 1 >>{rows}", work, f"/home/{spool}/replaced",
                                     before=lambda: home.run(f"cd /export/{spool} && rmdir replaced && mkdir {name}",
                                                             user="anna"))
    done = restart_after_kill(home, job, pid, work)
    assert home.out(f"cat {rows}", user="anna") == "1"
    assert done.returncode == 0 or f"/{spool}/{name}/rows was not watched and has changed" in done.stderr


def test_a_restart_names_a_directory_that_the_server_has_renamed_away_and_back(home: Any) -> None:
    work, spool = "/cached/anna/back", "anna/spool-back"
    home.run(f"mkdir {work} /home/{spool} /home/{spool}/here", user="anna")
    job, pid = start_with_checkpoint(home, work, f"echo 1 >>/home/{spool}/away/rows", work,
                                     f"/home/{spool}/here",
                                     before=lambda: home.run(f"cd /export/{spool} && mv here away"))
    wait_for(lambda: home.out(f"grep -l {work}/at2 {work}/ckpt/checkpoint.changes/*", user="anna", check=False),
             "the watcher has caught up")
    home.run(f"mv /export/{spool}/away /export/{spool}/here")
    done = restart_after_kill(home, job, pid, work)
    assert done.returncode == 1 and f"/{spool}/here was changed by the job under another name" in done.stderr


def test_a_rename_at_home_does_not_hide_a_change_in_a_directory_that_the_server_has_made(home: Any) -> None:
    work, spool = "/cached/anna/hidden", "anna/spool-hidden"
    rows = f"/home/{spool}/new/rows"
    home.run(f"mkdir {work} /home/{spool}", user="anna")
    job, pid = start_with_checkpoint(home, work, f"echo 1 >>{rows}", work, f"/home/{spool}",
                                     before=lambda: home.run(f"mkdir /export/{spool}/new", user="anna"))
    home.run(f"cd /home/{spool}; mv new away; mv away new", user="anna")
    done = restart_after_kill(home, job, pid, work)
    assert home.out(f"cat {rows}", user="anna") == "1"
    assert done.returncode == 0 or f"/{spool}/new/rows was not watched and has changed" in done.stderr


def test_a_server_whose_clock_lags_hides_no_change(home: Any, network: Any) -> None:
    filer = network.machine("filer", kernel="6.1-nfs")
    network.up(filer)
    filer.run(SERVER.replace("127.0.0.1", home.address))
    filer.run(f"date -s @{int(home.out('date +%s')) - 3600}")
    filer.run("mkdir /export/anna/spool", user="anna")
    home.run(f"mkdir /lagging; mount -t nfs4 -o vers=4.2,addr={filer.address},clientaddr={home.address} "
             f"{filer.address}:/ /lagging")
    work, rows = "/tmp/lagging", "/lagging/anna/spool/new/rows"
    home.run(f"mkdir {work}", user="anna")
    job, pid = start_with_checkpoint(home, work, f"echo 1 >>{rows}", "/lagging/anna/spool",
                                     before=lambda: filer.run("mkdir /export/anna/spool/new", user="anna"))
    done = restart_after_kill(home, job, pid, work)
    assert home.out(f"cat {rows}", user="anna") == "1"
    assert done.returncode == 0 or "/spool/new/rows was not watched and has changed" in done.stderr
