"""mosctl check: says why nodes do not see each other, each fault in one line with what to do."""

import time

import pytest

from lab import BIN, Lab, wait_until

CONF = "/etc/drover/drover.conf"
CLOCK_AHEAD = BIN.parent / "cluster" / "clock_ahead.so"
REMEDY = "enable NTP (chrony or systemd-timesyncd): timedatectl set-ntp true"
CHANGE = "sudo mosctl add {} --address ADDRESS"
WRONG_CARD = ("n3: it is running, but does not respond at {}: check the firewalls for TCP ports 7471-7473; or, if "
              "that is the wrong address: " + CHANGE.format("n3"))


def check(lab, node="n1"):
    """The exit status, and the faults with the nodes that they are about."""
    done = lab.exec(node, ["mosctl", "check"], check=False)
    lines = done.stdout.splitlines()
    if done.returncode == 0:
        assert lines == [f"no problems found on {node} and {len(lab.nodes) - 1} other nodes"]
        return 0, []
    count = "one problem" if len(lines) == 1 else f"{len(lines)} problems"
    assert done.stderr == f"mosctl: {count} found\n", lines
    return done.returncode, lines


@pytest.fixture
def three(lab):
    made = lab(3, loadd=True)
    wait_until(lambda: check(made) == (0, []), timeout=20, what="all is well")
    return made


def start(lab, node, daemon, before=""):
    lab.exec(node, ["sh", "-c", f"{before} {daemon} </dev/null >>/var/log/drover/{daemon}.log 2>&1 &"])


def change_address(lab, node, address):
    """As the fault's own remedy says."""
    lab.exec("n1", CHANGE.format(node).replace("ADDRESS", address).split()[1:])


@pytest.mark.gate
def test_what_does_not_run_is_named_from_near_and_far(three):
    three.stop_daemon("n2")
    three.exec("n3", ["pkill", "-x", "loadd"])
    wait_until(lambda: three.exec("n3", ["pgrep", "-x", "loadd"], check=False).returncode, what="loadd has ended")
    far = ["n2: migrated is not running there: systemctl start migrated",
           "n3: loadd is not running there: systemctl start loadd"]
    assert check(three) == (1, far)
    assert three.out("n1", ["mosctl", "check", "n3"], check=False) == far[1]
    assert three.out("n1", ["mosctl", "check", "n1"]) == "no problems found on n1"
    assert three.exec("n1", ["mosctl", "check", "n9"], check=False).stderr == "mosctl: n9: not a member\n"
    # Where migrated does not run, too.
    own = "n2: migrated is not running: systemctl start migrated; journalctl -u migrated shows why it exited"
    assert check(three, "n2") == (1, [own, far[1]])
    three.kill("n3")
    began = time.monotonic()
    assert check(three) == (1, [
        far[0],
        "n3: no response from 10.77.0.3: the node or its network is down, or a firewall drops ping and TCP ports "
        "7471-7473; only if its address has changed: " + CHANGE.format("n3")])
    assert time.monotonic() - began < 6


def test_addresses_that_lead_elsewhere(three):
    change_address(three, "n2", "n2")
    change_address(three, "n3", "10.99.0.3")
    wait_until(lambda: "10.99.0.3" in three.out("n3", ["mosctl", "nodes"]), what="n3 has the new list")
    # As Debian's installer writes it, and as it is copied to other machines.
    three.exec("n1", ["sed", "-i", "s/^.* n2$/127.0.1.1 n2/", "/etc/hosts"])
    assert check(three) == (1, [
        "n2: its address n2 resolves to 127.0.1.1, which is this machine: give the name its real address in "
        "/etc/hosts",
        WRONG_CARD.format("10.99.0.3")])
    status, faults = check(three, "n3")
    assert status == 1 and faults[0] == (
        "n3: the membership list has 10.99.0.3 for this node, which other nodes cannot reach: "
        f"{CHANGE.format('n3')}")
    change_address(three, "n3", "10.77.0.3")
    change_address(three, "n2", "10.77.0.2")
    assert check(three) == (0, [])


@pytest.mark.parametrize("verdict", ["reject with icmpx admin-prohibited", "drop"])
def test_a_firewall_is_named_with_the_ports(three: Lab, verdict: str) -> None:
    """The verdicts are the defaults of firewalld and of ufw."""
    addresses = {"n2": "10.77.0.2", "n3": "2001:db8::3"}
    change_address(three, "n3", addresses["n3"])
    for node in three.nodes:
        three.exec(node, ["sh", "-ec", "echo 0 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6; "
                                       f"ip address add 2001:db8::{node[1]}/64 dev eth0 nodad"])
        three.exec(node, ["nft", "add table inet f; add chain inet f i { type filter hook input priority 0; }; "
                                 f"add rule inet f i iifname != lo tcp dport 7471-7473 {verdict}"])
    assert check(three) == (1, [f"{node}: {ip} is up, but a firewall blocks TCP ports 7471-7473: open them between "
                                f"the nodes, or run mosctl deploy --open-ports {node}"
                                for node, ip in addresses.items()])


def test_only_a_member_is_given_another_address(lab: type[Lab]) -> None:
    one = lab(1)
    before = one.read("n1", "/etc/drover/members")
    invalid = [("n1", one, f"--address: {one}: invalid address") for one in ("a/b", "10.0.0.1:7471", "10.0.0.300")]
    for node, address, why in ("n9", "n9", "n9: not a member"), *invalid:
        assert one.exec("n1", ["mosctl", "add", node, "--address", address], check=False).stderr == f"mosctl: {why}\n"
    assert one.read("n1", "/etc/drover/members") == before


def test_ports_and_keys_that_are_others_than_the_list_has(three):
    three.exec("n2", ["sh", "-c", f"echo control-port = 7490 >>{CONF}; pkill -x loadd"])
    three.stop_daemon("n2", "TERM")
    start(three, "n2", "migrated")
    start(three, "n2", "loadd")
    closed = "n2: TCP port {} is closed at 10.77.0.2: open it in the firewalls"
    wait_until(lambda: check(three) == (1, [closed.format("7472 (migrated)"),
                                            "n2: loadd is not running there: systemctl start loadd"]),
               timeout=20, what="n1 sees that n2's port is closed")
    status, faults = check(three, "n2")
    assert status == 1
    assert faults[0].startswith(f"n2: control-port is 7490 in {CONF} but 7472 on the membership list: ")

    three.exec("n3", ["mv", "/var/lib/drover/keys", "/root"])
    three.exec("n3", ["mosctl", "key"])
    status, faults = check(three, "n3")
    assert status == 1 and faults == [
        "n3: its keys do not match the membership list: restore them, or run mosctl revoke n3 on the "
        "administrator's machine, then invite and join again"]


def test_a_node_is_listed_with_the_wrong_one_of_two_network_cards(three):
    three.exec("n3", ["sh", "-ec", "ip link add second type bridge; ip address add 10.88.0.3/24 dev second; "
                                   "ip link set second up"])
    change_address(three, "n3", "10.88.0.3")
    wait_until(lambda: "10.88.0.3" in three.out("n3", ["mosctl", "nodes"]), what="n3 has the new list")
    time.sleep(10)  # in which it would be taken for dead
    assert check(three) == (1, [WRONG_CARD.format("10.88.0.3")])


@pytest.mark.unsanitized
def test_clocks_that_differ(three):
    three.stop_daemon("n1", "TERM")
    # The preload is on n1 only.
    start(three, "n1", "migrated", f"CLOCK_AHEAD=3600 LD_PRELOAD={CLOCK_AHEAD}")
    far = f"n1: its clock is 3600.0 s ahead of this node's: {REMEDY}"
    wait_until(lambda: check(three, "n2") == (1, [far]), timeout=20, what="n2 says so")
    ahead = three.exec("n1", ["env", "CLOCK_AHEAD=3600", f"LD_PRELOAD={CLOCK_AHEAD}", "mosctl", "check"],
                       check=False)
    assert ahead.stdout == f"n1: its clock is 3600.0 s ahead of all other nodes: {REMEDY}\n"


@pytest.mark.unsanitized
def test_two_hundred_nodes_are_looked_at_side_by_side(three):
    three.exec("n1", ["sh", "-c", """for i in $(seq 200); do
        mosctl --state-dir /tmp/$i --node-name far$i --address 10.77.0.$((i + 9)) key >/tmp/line &&
        mosctl add "$(cat /tmp/line)" || exit 1
        done"""])
    began = time.monotonic()
    status, faults = check(three)
    assert time.monotonic() - began < 10
    assert status == 1
    assert [fault.split(":")[0] for fault in faults] == [f"far{i}" for i in range(1, 201)]


@pytest.mark.parametrize("step, says", [("guest.image.place-made", "move there"),
                                        ("migrated.target.placed", "move there"),
                                        ("guest.leave.asked", "come home from there")])
def test_a_node_on_which_moves_fail(three: Lab, step: str, says: str) -> None:
    three.exec("n2", ["sh", "-c", f"echo fault = {step}:fail >>{CONF}"])
    three.stop_daemon("n2", "TERM")
    three.start_daemon("n2")
    wait_until(lambda: three.out("n1", ["mosctl", "check"], check=False).startswith(
        f"n2: a test process could not {says}: "), timeout=30, what="n2 is known to take guests again")
    status, faults = check(three)
    assert status == 1 and len(faults) == 1 and step in faults[0]
    wait_until(lambda: three.out("n1", ["mosps", "--json"]) == "[]", what="no test process is left")


def test_a_blocked_node_is_no_problem_but_is_not_called_tested(three: Lab) -> None:
    three.exec("n2", ["mosctl", "block"])
    three.exec("n1", ["mosctl", "bring"])
    note, about_tasks, verdict = three.out("n1", ["mosctl", "check"]).splitlines()
    assert about_tasks == "note: a test task did not run on n3: this node's jobs stay at home (mosctl stay)"
    assert note.startswith("note: n2: ") and "is blocked" in note
    assert verdict == "no problems found on n1 and 2 other nodes, but 1 took no test process"


@pytest.mark.parametrize("spoil", ["touch $0", "ln -s gone $0", "mkdir $0; mount -t tmpfs -o ro none $0",
                                   "mkdir $0; mount -t tmpfs -o size=1m none $0"])
def test_an_unusable_spool(lab: type[Lab], spoil: str) -> None:
    one = lab(1)
    one.exec("n1", ["sh", "-ec", f"{spoil}; echo spool-dir = $0/spool >>{CONF}", "/tmp/disk"])
    assert check(one)[1][0].startswith("n1: /tmp/disk/spool (spool-dir) is unusable, so no job is protected: ")
