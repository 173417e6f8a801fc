"""What a compiler that is away asks of its home, when its sources are on some file system."""

import json

from machines import Machine
from nodes import wait_for

COMPILE = ("cc1 -quiet -nostdinc -isystem usr/lib/gcc/*/*/include -isystem usr/include/x86_64-linux-gnu "
           "-isystem usr/include main.c")
MOVED = f"mosrun -l -r other {COMPILE} -o /tmp/away.s & echo $!; wait $!"


def share_of_calls_at_home(home: Machine, directory: str) -> float:
    """Of its calls on files, in the third run. `directory` has a copy of /sources, from the archive "compiler"."""
    home.run(f"cd {directory} && {COMPILE} -o /tmp/home.s", user="anna")
    for _ in range(3):
        pid = int(home.out(f"cd {directory}; {MOVED}", user="anna"))
        home.run("cmp /tmp/home.s /tmp/away.s")
    ended, = wait_for(lambda: [job for job in json.loads(home.out("mosps --json --ended")) if job["pid"] == pid],
                      "it is listed as ended")
    served, away = (sum(call[how] for call in ended["calls"].values()) for how in ("served", "answered_away"))
    print(f"{directory}: {served} of {served + away} calls at home")
    assert ended["moves"] == 1 and served + away > 500, ended
    return float(served / (served + away))
