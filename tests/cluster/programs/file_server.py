"""Serves a file by FUSE in one thread, and reads it in another for each line of its input.

The messages are those of the kernel's include/uapi/linux/fuse.h, version 7.22.
"""

import ctypes
import errno
import mmap
import os
import stat
import struct
import sys
import threading

LOOKUP, FORGET, GETATTR, OPEN, READ, STATFS, RELEASE, INIT, INTERRUPT = 1, 2, 3, 14, 15, 17, 18, 26, 36
ROOT, FILE = 1, 2
TEXT = b"served"


def attributes(node):
    mode = stat.S_IFDIR | 0o755 if node == ROOT else stat.S_IFREG | 0o644
    return struct.pack("QQ32x12xII20x", node, len(TEXT), mode, 1)


def serve(device):
    """Nothing may be cached, so every look at the file comes here."""
    while True:
        _, operation, unique, node = struct.unpack_from("IIQQ", os.read(device, 1 << 20))
        if operation in (FORGET, INTERRUPT):
            continue
        answer = {INIT: struct.pack("IIIIHHI", 7, 22, 0, 0, 0, 0, 4096),
                  LOOKUP: struct.pack("Q32x", FILE) + attributes(FILE), GETATTR: bytes(16) + attributes(node),
                  OPEN: bytes(16), READ: TEXT, STATFS: bytes(80), RELEASE: b""}.get(operation)
        error = -errno.ENOSYS if answer is None else 0
        os.write(device, struct.pack("IiQ", 16 + len(answer or b""), error, unique) + (answer or b""))


def main(directory):
    os.mkdir(directory)
    device = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={device},rootmode=40000,user_id=0,group_id=0,allow_other"
    assert ctypes.CDLL(None).mount(b"test", directory.encode(), b"fuse", 0, options.encode()) == 0
    threading.Thread(target=serve, args=[device], daemon=True).start()
    # The kernel learns that there is no FUSE_FLUSH. Else a server that is killed would wait for itself.
    os.close(os.open(f"{directory}/file", os.O_RDONLY))
    print(os.getpid(), flush=True)
    memories = []
    for line in sys.stdin:
        if line == "memfd\n":
            memfd = os.memfd_create("memory")
            os.ftruncate(memfd, 4096)
            memories.append(mmap.mmap(memfd, 4096))
        left_open = os.open(f"{directory}/file", os.O_RDONLY)
        print(os.read(left_open, 100).decode(), flush=True)


main(sys.argv[1])
