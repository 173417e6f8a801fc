"""What the init of a sandbox has of the guest that it is a copy of. The process is a copy of init in turn."""

import json
import subprocess

import pytest

# Prints how often a text is in the writable memory of a guest and in that of its init.
COUNT = """
import sys
def count(pid, text):
    found = 0
    with open(f"/proc/{pid}/maps") as maps, open(f"/proc/{pid}/mem", "rb", 0) as memory:
        for line in maps:
            start, end = (int(address, 16) for address in line.split()[0].split("-"))
            if line.split()[1].startswith("rw") and end - start < 1 << 30:
                memory.seek(start)
                found += memory.read(end - start).count(text.encode())
    return found
guest, text = sys.argv[1:]
(init,) = open(f"/proc/{guest}/task/{guest}/children").read().split()
print(count(guest, text), count(init, text))
"""


@pytest.mark.gate
def test_init_has_nothing_of_the_order_that_has_brought_the_key(module_lab):
    """The key is known to no test. The id of the job comes in the same message, and is said first in the channel."""
    lab = module_lab(3)
    job = lab.popen("n1", ["mosrun", "sh", "-c", "echo $$; read line"], stdin=subprocess.PIPE)
    pid = job.stdout.readline().strip()
    (listed,) = json.loads(lab.out("n1", ["mosps", "--json"]))
    for node in ("n2", "n3"):
        lab.exec("n1", ["mosmigrate", pid, node])
        guest = lab.out(node, ["pgrep", "-ox", "guest"])
        in_guest, in_init = map(int, lab.out(node, ["/usr/bin/python3", "-c", COUNT, guest, listed["job"]]).split())
        assert in_guest > 0
        assert in_init == 0
    job.communicate("\n")
