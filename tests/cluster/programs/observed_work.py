"""Workers that do random things in the working directory, and observers who check what they can see of that.

    observed_work.py prepare SEED
    observed_work.py work SEED NUMBER    prints a record for each output that is done
    observed_work.py consume             acts on each such record at once
    observed_work.py append              shares the workers' log until the file `ended` exists
    observed_work.py collect SEED PID... afterwards; the workers with these pids were tasks

The observers print only what is wrong.
"""

import os
import random
import sys
import time
import zlib
from collections.abc import Iterator
from io import BufferedReader

WORKERS, STEPS = range(1, 9), 24
# The longest is cut into parts on its way home.
APPENDED_BYTES = [30, 4000, 9000, 300000]
PRINTED_BYTES = [30, 700, 3000, 4096]


def steps_of(seed: str, worker: int) -> list[tuple[str, str, int]]:
    """Each with the name that it makes, and a number."""
    chance = random.Random(f"{seed}.{worker}")
    kinds = ["convert", "convert", "replace", "directory", "temporary", "copy", "log", "log"]
    return [(chance.choice(kinds), f"w{worker}/{chance.randrange(10**9)}", chance.randrange(4)) for _ in range(STEPS)]


def record(label: str, size: int) -> bytes:
    """Of two lines, which only belong together by their label."""
    head = f"{label} {size}\n".encode()
    return head + (label.encode() * size)[:size - len(head) - 1] + b"\n"


def read(name: str) -> bytes:
    with open(name, "rb") as file:
        return file.read()


def write(name: str, data: bytes, flags: int = os.O_TRUNC) -> None:
    file = os.open(name, os.O_WRONLY | os.O_CREAT | flags, 0o644)
    os.write(file, data)
    os.close(file)


def input_of(name: str) -> str:
    return "in/" + name.replace("/", "-")


def modified(name: str) -> int:
    return os.stat(name).st_mtime_ns


def prepare(seed: str) -> None:
    os.mkdir("in")
    for worker in WORKERS:
        for kind, name, _ in steps_of(seed, worker):
            if kind == "convert":
                write(input_of(name), name.encode() * 2000)
    write("log", b"")
    write("began", b"")


def work(seed: str, worker: str) -> None:
    os.mkdir(f"w{worker}")
    write(last := f"w{worker}/pid", str(os.getpid()).encode())
    for kind, name, number in steps_of(seed, int(worker)):
        if kind == "convert":
            os.mkdir(f"lock{worker}")
            write(last := name, zlib.compress(read(input_of(name))))
            os.rmdir(f"lock{worker}")
            os.write(1, record(name, PRINTED_BYTES[number]))
        elif kind == "replace":
            write(f"{name}.new", b"replaced")
            os.rename(f"{name}.new", last := name)
        elif kind == "directory":
            os.mkdir(last := name)
        elif kind == "temporary":
            write(name, b"temporary")
            os.unlink(name)
        elif kind == "copy":
            write(name, last.encode())
            original = os.stat(last)
            if number:
                os.utime(name, ns=(original.st_atime_ns, original.st_mtime_ns))
            else:
                os.utime(name, (original.st_atime, original.st_mtime))
        else:
            write("log", record(name, APPENDED_BYTES[number]), os.O_APPEND)
    write(f"w{worker}/done", b"")


def records_in(stream: BufferedReader) -> Iterator[str]:
    while head := stream.readline():
        label, size = head.decode().split()
        if head + stream.readline() != record(label, int(size)):
            sys.exit(f"the record of {label} is torn")
        yield label


def consume() -> None:
    for name in records_in(open(0, "rb")):
        write(marker := f"consumed-{name.replace('/', '-')}", b"")
        if zlib.decompress(read(name)) != read(input_of(name)):
            print(f"{name} is announced, but not complete")
        if modified(marker) < modified(name):
            print(f"{name} is newer than what was made after its announcement")
        os.unlink(input_of(name))


def append() -> None:
    while not os.path.exists("ended"):
        write("log", record("home", 50), os.O_APPEND)
        time.sleep(0.002)


def collect(seed: str, *tasks: str) -> None:
    logged = list(records_in(open("log", "rb")))
    for worker in WORKERS:
        steps = steps_of(seed, worker)
        if [name for name in logged if name.startswith(f"w{worker}/")] != [s[1] for s in steps if s[0] == "log"]:
            print(f"the log has other records of worker {worker}")
        # Two calls at home may get the same tick of the clock, but those of a task keep their order.
        step_ns = 1 if read(f"w{worker}/pid").decode() in tasks else 0
        made = [f"w{worker}/pid", *(name for kind, name, _ in steps if kind in ("convert", "replace", "directory")),
                f"w{worker}/done"]
        for earlier, later in zip(made, made[1:]):
            if modified(later) < modified(earlier) + step_ns:
                print(f"{later} is not newer than {earlier}")
        if not modified("began") <= modified(made[0]) <= modified(f"w{worker}") <= modified("ended"):
            print(f"the times of worker {worker} are not between those of the start and the end")
        for kind, name, number in steps:
            if kind == "copy" and abs(modified(name) - modified(read(name).decode())) > (0 if number else 1000):
                print(f"{name} does not have the time that it has copied")
    if os.listdir("in"):
        print("some outputs were not announced")


if __name__ == "__main__":
    roles = {"prepare": prepare, "work": work, "consume": consume, "append": append, "collect": collect}
    roles[sys.argv[1]](*sys.argv[2:])
