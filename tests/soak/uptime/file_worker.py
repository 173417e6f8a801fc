"""A process that works on a new file ten times a second, for ever. It prints each file's number and checksum."""

import itertools
import mmap
import os
import sys
import time
import zlib

PAUSE_S = 0.1
MAP_EVERY = 20


def content(number: int) -> bytes:
    return f"{number}\n".encode() * 100


def line(number: int, data: bytes) -> str:
    return f"{number} {zlib.crc32(data)}\n"


def work_on(number: int) -> bytes:
    directory = f"directory{number}"
    draft, final = f"{directory}/draft{number}", f"{directory}/final{number}"
    os.mkdir(directory)
    assert not os.path.exists(final)
    with open(draft, "wb") as output:
        output.write(content(number))
    os.rename(draft, final)
    assert os.listdir(directory) == [os.path.basename(final)]
    with open(final, "rb") as file:
        if number % MAP_EVERY == 0:
            with mmap.mmap(file.fileno(), 0, flags=mmap.MAP_PRIVATE, prot=mmap.PROT_READ) as mapped:
                data = mapped[:]
        else:
            data = file.read()
    os.unlink(final)
    os.rmdir(directory)
    return data


def main() -> None:
    for number in itertools.count():
        sys.stdout.write(line(number, work_on(number)))
        sys.stdout.flush()
        time.sleep(PAUSE_S)


if __name__ == "__main__":
    main()
