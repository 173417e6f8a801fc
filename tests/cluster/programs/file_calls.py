"""Makes file calls in the working directory, and prints what each returns.

    file_calls.py random SEED COUNT [CALL...]    random calls, other than those named
    file_calls.py atomic PAUSE STEP...           steps as in "put,a,7", each of which takes effect at once
"""

import errno
import mmap
import os
import stat
import sys
import time
import zlib

NAMES = ["a", "b", "c", "d", "e", "d/a", "d/b", "d/e", "e/a", "d/e/a", "d/../a"]
SIZES = [0, 1, 7, 100, 4095, 4096, 4097, 70000, 200000]
OLD = 1000000  # times before this were set by a call


def answer(call, *arguments) -> str:
    try:
        return str(call(*arguments))
    except OSError as error:
        return errno.errorcode[error.errno]


def described(status: os.stat_result) -> tuple:
    if stat.S_ISDIR(status.st_mode):
        return (stat.filemode(status.st_mode),)
    return stat.filemode(status.st_mode), status.st_size, status.st_nlink, min(status.st_mtime, OLD)


def get(name: str) -> bytes:
    with open(name, "rb", buffering=0) as file:
        return file.read(1 << 22)


def write(name: str, mode: str, data: bytes) -> None:
    with open(name, mode, buffering=0) as file:
        file.write(data)


def store_through_mapping(descriptor: int, byte: int) -> None:
    status = os.fstat(descriptor)
    if stat.S_ISREG(status.st_mode) and status.st_size:
        with mmap.mmap(descriptor, 0) as mapping:
            mapping[len(mapping) // 2] = byte
        os.utime(descriptor)  # when a store changes the time is unspecified


def open_as(descriptor: int, name: str, flags: int) -> None:
    opened = os.open(name, flags, 0o666)
    if stat.S_ISREG(os.fstat(opened).st_mode):
        os.dup2(opened, descriptor)
    os.close(opened)


def random_calls(seed: str, count: str, *left_out: str) -> None:
    import random  # slow to load, and the atomic steps are many
    chance = random.Random(seed)
    descriptors, modes = [10, 11, 12], [0o755, 0o700, 0o777, 0o750, 0o644, 0o500]
    flags = [access | more for access in (os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_RDWR) for more in (
        0, os.O_CREAT, os.O_CREAT | os.O_EXCL, os.O_CREAT | os.O_APPEND, os.O_APPEND, os.O_TRUNC, os.O_NOFOLLOW)]
    calls = {
        "open": (open_as, descriptors, NAMES, flags),
        "create": (open_as, descriptors, NAMES, [os.O_RDWR | os.O_CREAT]),
        "close": (os.close, descriptors),
        "put": (lambda name, mode, size: write(name, mode, chance.randbytes(size)), NAMES, ["wb", "ab"], SIZES),
        "get": (lambda name: zlib.crc32(get(name)), NAMES),
        "write": (lambda to, size: os.write(to, chance.randbytes(size)), descriptors, SIZES),
        "pwrite": (lambda to, size, at: os.pwrite(to, chance.randbytes(size), at), descriptors, SIZES, SIZES),
        "read": (lambda source, size: zlib.crc32(os.read(source, size)), descriptors, SIZES),
        "lseek": (os.lseek, descriptors, SIZES, [os.SEEK_SET, os.SEEK_CUR, os.SEEK_END]),
        "ftruncate": (os.ftruncate, descriptors, SIZES),
        "fallocate": (os.posix_fallocate, descriptors, SIZES, SIZES),
        "fsync": (os.fsync, descriptors),
        "mmap": (store_through_mapping, descriptors, range(256)),
        "fstat": (lambda descriptor: described(os.fstat(descriptor)), descriptors),
        "stat": (lambda name: described(os.stat(name)), NAMES),
        "lstat": (lambda name: described(os.lstat(name)), NAMES),
        "access": (os.access, NAMES, [os.R_OK, os.W_OK, os.X_OK]),
        "list": (lambda name: sorted(os.listdir(name)), [".", "d", "e", "d/e"]),
        "chmod": (os.chmod, NAMES + descriptors, modes),
        "utime": (lambda name, when: os.utime(name, (when, when)), NAMES + descriptors, SIZES),
        "mkdir": (os.mkdir, ["d", "e", "d/e"]),
        "rmdir": (os.rmdir, NAMES),
        "unlink": (os.unlink, NAMES),
        "rename": (os.rename, NAMES, NAMES),
        "link": (os.link, NAMES, NAMES),
        "symlink": (os.symlink, ["a", "d", "e/a"], ["b", "c", "d/b"]),
        "readlink": (os.readlink, NAMES),
    }
    for name in chance.choices([name for name in calls if name not in left_out], k=int(count)):
        call, *choices = calls[name]
        arguments = [chance.choice(among) for among in choices]
        print(name, *arguments, "=", answer(call, *arguments))


def put(name: str, value: str) -> None:
    write(f"new{value}", "wb", value.encode())
    os.rename(f"new{value}", name)


def atomic_steps(pause: str, *steps: str) -> None:
    calls = {"put": put, "get": lambda name: get(name).decode(), "rename": os.rename, "unlink": os.unlink,
             "append": lambda name, value: write(name, "ab", value.encode()), "mkdir": os.mkdir, "rmdir": os.rmdir,
             "exists": os.path.exists}
    for step in steps:
        if float(pause):
            time.sleep(float(pause))
        name, *arguments = step.split(",")
        print(answer(calls[name], *arguments))


if __name__ == "__main__":
    {"random": random_calls, "atomic": atomic_steps}[sys.argv[1]](*sys.argv[2:])
