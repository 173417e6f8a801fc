"""Docker's containers, with its default seccomp filter and AppArmor profile, as adopted jobs."""

import json

import pytest

from machines import Machine, Network
from nodes import found_cluster, wait_for

pytestmark = pytest.mark.slow

DAEMON = """set -ex
mount -t securityfs none /sys/kernel/security
mkdir -p /var/lib/docker /image/bin /shared /etc/apparmor
touch /etc/apparmor/parser.conf
mount -t tmpfs none /var/lib/docker
cp /bin/busybox /image/bin
dockerd --iptables=false --bridge=none </dev/null >/var/log/drover/dockerd.log 2>&1 &
"""
RUN = "docker run -d --network none --user 1000 -v /shared:/shared -v /sys/kernel/security:/sys/kernel/security"
# Only the profile denies the first file, and only the filter a new user namespace.
WORK = """until [ -e /shared/stop ]; do n=0; while [ $n -lt 20000 ]; do n=$((n + 1)); done; done
read -r line </sys/kernel/security/lsm; echo $$ $?; exec busybox unshare -U true"""


@pytest.fixture(scope="module")
def home(network: Network) -> Machine:
    home = network.machine("office", kernel="6.1-docker", memory=2048, archives=["docker"])
    other = network.machine("other", kernel="6.1-docker")
    network.up(home, other)
    home.run(DAEMON)
    wait_for(lambda: home.run("docker version", check=False).returncode == 0, "Docker runs")
    home.run("tar -C /image -c . | docker import - busybox")
    found_cluster([home, other], conf=["adopt = user=anna cpu=1", "allow-profiles = docker-default"])
    return home


def test_a_container_moves_by_itself_and_stays_confined(home: Machine) -> None:
    containers = [home.out(f"{RUN} busybox busybox sh -c '{WORK}'") for _ in range(2)]
    away = wait_for(lambda: [job for job in json.loads(home.out("mosps --json")) if job["state"] == "away"],
                    "one has left")[0]
    home.run(f"mosctl lock {away['pid']}")
    assert home.out(f"cat /proc/{away['pid']}/attr/current") == "docker-default (enforce)"
    home.run("touch /shared/stop")
    for container in containers:
        assert home.out(f"docker wait {container}") == "1"
        logs = home.run(f"docker logs {container}")
        assert logs.stdout == "1 1\n"
        assert "lsm: Permission denied" in logs.stderr and "Operation not permitted" in logs.stderr
