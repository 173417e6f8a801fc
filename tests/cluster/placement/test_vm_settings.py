"""What mosctl check, a drain and mosmon make of the settings of vmbalanced, on libvirt's test driver."""

from collections.abc import Iterator

import pytest

from lab import Lab, wait_until
from vm_balancing import SHUT_OFF, SIMULATED_HOSTS, simulate_vms, start_vmbalanced, vm_moves, vm_status

LONG_NAME = "instance-0000002a-production-database-replica-of-the-shop-eu-west-1"
DISK = "<devices><disk type='block'><source dev='/dev/vg/mail'/><target dev='hda'/></disk></devices>"
CLOSED = "qemu+unix:///system?socket=/tmp/missing"
NOT_SHARED = "its disk /dev/vg/mail is not known to be shared: see vm-shared-disk"


@pytest.fixture
def hosts() -> Iterator[Lab]:
    with Lab(2, loadd=True) as lab:
        simulate_vms(lab, {"n1": ["web1", "mail", "spare"], "n2": ["db", LONG_NAME]}, {"mail": DISK, "spare": SHUT_OFF})
        yield lab


def configure(lab: Lab, *lines: str) -> str:
    """Returns the option that names the file."""
    lab.write("n1", "/tmp/conf", "\n".join([lab.read("n1", "/etc/drover/drover.conf"), "vm-balancing = on", *lines]))
    return "--config=/tmp/conf"


@pytest.mark.gate
def test_check_finds_what_keeps_vms_from_being_balanced(hosts: Lab) -> None:
    def faults(*lines: str) -> list[str]:
        done = hosts.exec("n1", ["mosctl", configure(hosts, *lines), "check", "n1"], check=False)
        found = [line.removeprefix("n1: ") for line in done.stdout.splitlines() if line.startswith("n1: ")]
        assert done.returncode == bool(found), done
        return found

    assert faults(*SIMULATED_HOSTS, "vm = web1, db, spare") == []
    assert faults(*SIMULATED_HOSTS, "vm = *", "vm-shared-disk = /dev/vg/*") == []
    assert faults(*SIMULATED_HOSTS, "vm = *") == [f"VM mail cannot move: {NOT_SHARED}"]
    assert faults(*SIMULATED_HOSTS, "vm = web1 db, dbb") == ["vm = web1 db matches no VM", "vm = dbb matches no VM"]
    assert faults(*SIMULATED_HOSTS) == ["the option vm is not set"]
    assert faults(*SIMULATED_HOSTS, "vm = db", "vm-host = n9 test:///default") == \
        ["vm-host: n9: not a node of this cluster"]
    assert faults("vm-host = n1") == ["vmbalanced: vm-host: n1: must be a node's name and a libvirt URI"]
    assert [line.endswith("vm-balancing: requires vm-host") for line in faults("vm = *")] == [True]
    closed, = faults("vm = db", f"vm-host = n1 {CLOSED}")
    assert closed.startswith(f"vm-host: n1: root cannot open {CLOSED}: libvirt: ")
    assert faults("vm = db", f"vm-host = n2 {CLOSED}") == [], "n1 is no host, and needs no libvirt"


@pytest.mark.parametrize("names, status, said", [
    ("db, spare", 0, "VM mail stays: not named by the option vm\nVM web1 stays: not named by the option vm\n"),
    ("db, maill", 1, "mosctl: VM mail is still here: not named, and vm = maill matches no VM\n"),
    ("", 1, "mosctl: VM mail is still here: not named, and the option vm is not set\n"),
    ("db, mail", 1, f"mosctl: VM mail is still here: {NOT_SHARED}\n")], ids=["unnamed", "misspelt", "unset", "disk"])
def test_a_drain_tells_of_the_vms_that_stay(hosts: Lab, names: str, status: int, said: str) -> None:
    start_vmbalanced(hosts, configure(hosts, *SIMULATED_HOSTS, f"vm = {names}"))
    # Without --config: what counts is the daemon that runs.
    drain = hosts.exec("n1", ["mosctl", "expel"], check=False)
    assert (drain.returncode, drain.stdout + drain.stderr) == (status, said)
    assert vm_moves(hosts) == []


def test_a_drain_from_another_node_fails_on_vms_that_stay_or_are_not_known(hosts: Lab) -> None:
    hosts.exec("n2", ["sh", "-c", "printf 'vm-balancing = on\\nvm-host = n2 test:///default\\nvm = misspelt\\n' "
                                  ">>/etc/drover/drover.conf"])

    def drain() -> str:
        done = hosts.exec("n1", ["mosctl", "drain", "n2"], check=False)
        assert done.returncode == 1
        return str(done.stderr)

    wait_until(lambda: "n2: vmbalanced is not running" in drain(), timeout=30)
    hosts.popen("n2", ["vmbalanced"])
    wait_until(lambda: "n2: VM test is still here" in drain(), timeout=60, every=1)


def test_a_drain_fails_if_vmbalanced_has_not_read_the_settings(hosts: Lab) -> None:
    config = configure(hosts, *SIMULATED_HOSTS, "vm = db")
    start_vmbalanced(hosts, config, "--vm-balancing=advise")
    drain = hosts.exec("n1", ["mosctl", config, "expel"], check=False)
    assert drain.returncode == 1 and "runs with other settings" in drain.stderr


def test_mosmon_names_the_disk_and_a_long_name_hides_no_column(hosts: Lab) -> None:
    start_vmbalanced(hosts, configure(hosts, *SIMULATED_HOSTS, "vm = *"))
    wait_until(lambda: all(host["cpus"] for host in vm_status(hosts)["hosts"]), timeout=30, every=0.5)
    assert NOT_SHARED in hosts.out("n1", ["env", "COLUMNS=140", "mosmon", "--vms"])
    page = hosts.out("n1", ["env", "COLUMNS=80", "mosmon", "--vms"])
    assert "STATE" in page and f"  {LONG_NAME[:17]}~ " in page and "its disk /dev/vg/mail" in page, page
