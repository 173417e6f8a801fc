"""A pool of threads reads files and compresses them. The results are printed in order."""

import lzma
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path


def packed_size(name: str) -> str:
    return f"{name} {len(lzma.compress(Path(name).read_bytes(), preset=2))}"


with ThreadPoolExecutor(4) as pool:
    for line in pool.map(packed_size, sys.argv[1:]):
        print(line, flush=True)
