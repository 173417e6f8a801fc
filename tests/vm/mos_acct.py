"""Asks the kernel module mos_acct in a machine, by programs/acct."""

MODULE = "/modules/mos_acct.ko"
CAP_NET_ADMIN = 12
CAP_SYS_PTRACE = 19
# Keeps both CPUs busy with processes that begin and end, and with threads that wait for each other.
CHURN = ("for _ in 1 2 3; do (while :; do /bin/true; done) & done; yes | cat >/dev/null & "
         "yes | cat >/dev/null & wait")


def read_answer(text):
    """The attributes of an answer; those of the tasks in it are under "tasks"."""
    answer = {"tasks": []}
    place = answer
    for line in text.splitlines():
        name, _, value = line.partition(" ")
        if name == "task":
            place = {}
            answer["tasks"].append(place)
        elif name == "of_all":
            answer[name] = True
        elif name in ("interval", "sequence", "other_time"):
            answer[name] = int(value)
        else:
            place[name] = value if name == "name" else int(value)
    return answer


def ask(machine, command, *, user="root", **attributes):
    words = " ".join(f"{name}={value}" for name, value in attributes.items())
    return read_answer(machine.out(f"acct ask {command} {words}", user=user))
