"""The parent of a job on its home node: parent.py REPORT COMMAND...

Starts the command, writes "pid N" to REPORT at once and "status N" when it has ended: the wait status
as a parent at home sees it, which an exit status handed through a shell would blur.

In a pid namespace of its own, OUTER_PROC is a descriptor of the node's /proc, and N the pid there.
"""

import os
import sys


def outer_pid(pid, proc):
    """The fdinfo of a pidfd has the pid for the /proc through which it is read."""
    pidfd = os.pidfd_open(pid)
    with open(os.open(f"self/fdinfo/{pidfd}", os.O_RDONLY, dir_fd=proc), encoding="ascii") as info:
        return next(int(line.split()[1]) for line in info if line.startswith("Pid:"))


def main():
    proc = int(os.environ.pop("OUTER_PROC", -1))
    if proc >= 0:
        os.set_inheritable(proc, False)
    report, command = sys.argv[1], sys.argv[2:]
    pid = os.posix_spawnp(command[0], command, os.environ)
    with open(report, "w", encoding="ascii") as file:
        print("pid", outer_pid(pid, proc) if proc >= 0 else pid, file=file, flush=True)
        _, status = os.waitpid(pid, 0)
        print("status", os.waitstatus_to_exitcode(status), file=file, flush=True)


if __name__ == "__main__":
    main()
