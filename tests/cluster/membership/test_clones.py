"""Two nodes with the keys of one, as when a virtual machine is copied."""

import json
import re

import pytest

from lab import wait_until

KEYS = "/var/lib/drover/keys"
TAKE_THEM = f"rm -r {KEYS} && base64 -d | tar -C / -xf - && sed -i s/n3/n2/ /etc/drover/drover.conf"
STOP = "pkill -x loadd; pkill -x migrated; while pgrep -x 'loadd|migrated'; do sleep 0.1; done"
START = "for one in migrated loadd; do $one </dev/null >>/var/log/drover/$one.log 2>&1 & done"


@pytest.mark.gate
def test_a_node_that_was_copied_is_fenced_until_there_is_one_of_it(lab):
    lab = lab(3, loadd=True)

    def state(node):
        shown = lab.exec("n1", ["mosmon", "--json"], check=False).stdout
        known = json.loads(shown)["nodes"] if shown else []  # n1 is not among the nodes yet
        return next((one["state"] for one in known if one["node"] == node), None)

    def wait_for(wanted):
        wait_until(lambda: state("n2") == wanted, timeout=30, what=f"n2 is {wanted}", every=0.3)

    wait_until(lambda: state("n3") == "alive", timeout=30, what="n3 is alive", every=0.3)
    wait_for("alive")
    keys = lab.exec("n2", ["sh", "-c", f"tar -C / -cf - {KEYS[1:]} | base64"]).stdout
    lab.exec("n3", ["sh", "-c", STOP])
    lab.exec("n3", ["sh", "-c", TAKE_THEM], input=keys)
    lab.exec("n3", ["sh", "-c", START])
    wait_for("fenced")

    lab.exec("n3", ["sh", "-c", STOP])
    faults = lab.exec("n1", ["mosctl", "check", "n2"], check=False).stdout
    lab.exec("n2", re.search("n2: it is fenced .* run (.*) there", faults)[1].split())
    wait_for("alive")
