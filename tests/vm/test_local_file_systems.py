"""ZFS, SquashFS and eCryptfs at home."""

import pytest

from machines import Machine, Network
from nodes import found_cluster, wait_for
from warm_compile import share_of_calls_at_home

pytestmark = pytest.mark.slow

MOUNTS = {
    "zfs": """for module in $(cat /zfs/order); do insmod /zfs/$module.ko; done
        truncate -s 128M /pool; zpool create -m legacy tank /pool; mount -t zfs tank $place; cp -a /sources/. $place""",
    "squashfs": "mksquashfs /sources /image -quiet; mount -t squashfs -o loop /image $place",
    # Documentation/security/keys/ecryptfs.rst in the kernel's source.
    "ecryptfs": """mkdir /tmp/lower; keyctl link @u @s; keyctl add user master 0123456789abcdef @u
        key=1000100010001000; keyctl add encrypted $key "new ecryptfs user:master 64" @u
        mount -t ecryptfs -o ecryptfs_sig=$key,ecryptfs_cipher=aes,ecryptfs_key_bytes=16 /tmp/lower $place
        cp -a /sources/. $place"""}
# For each line from a FIFO: copies a file's line to a log, and answers.
COPIES = """BEGIN { while ((getline < "/tmp/go") > 0 && $0) { close("/tmp/go"); getline < "in"; close("in")
    for (n = 0; n < 9; n++) { print > "log"; fflush("log") }
    print > "/tmp/done"; close("/tmp/done") } }"""


@pytest.fixture(scope="module")
def home(network: Network) -> Machine:
    home = network.machine("office", kernel="6.1-zfs", memory=1536, archives=["zfs", "compiler"])
    other = network.machine("other", kernel="6.1-zfs")
    network.up(home, other)
    for name, script in MOUNTS.items():
        home.run(f"set -ex; place=/mnt/{name}; mkdir -p $place; {script}")
    found_cluster([home, other], with_loadd=False)
    return home


@pytest.mark.parametrize("name", ["zfs", "ecryptfs"])
def test_a_job_that_is_away_sees_each_change_and_its_writes_are_seen(home: Machine, name: str) -> None:
    work = f"/mnt/{name}/work"
    home.run(f"rm -f /tmp/pid /tmp/go /tmp/done; mkdir -m 777 {work}")
    job = home.start(f"cd {work}; mkfifo /tmp/go /tmp/done; echo $$ >/tmp/pid; exec mosrun busybox awk '{COPIES}'",
                     user="anna")
    pid = int(wait_for(lambda: home.out("cat /tmp/pid", check=False), "the job has started"))
    wait_for(lambda: home.out(f"cat /proc/{pid}/comm") == "busybox", "it runs")
    home.run(f"mosmigrate {pid} other", user="anna")
    turns = "for turn in $(seq 9); do echo $turn >in; echo 1 >/tmp/go; echo $(cat /tmp/done; wc -l <log); done"
    assert home.out(f"cd {work}; {turns}", user="anna").splitlines() == [f"{n} {9 * n}" for n in range(1, 10)]
    assert "other" in home.out("mosps")
    home.run("echo 0 >/tmp/go", user="anna")
    assert job.wait(60).returncode == 0


@pytest.mark.parametrize("name", MOUNTS)
def test_a_warm_compile_makes_few_calls_at_home(home: Machine, name: str) -> None:
    assert share_of_calls_at_home(home, f"/mnt/{name}") <= 0.1
