"""Memory that only newer versions of CRIU know. DROVER_CRIU names another CRIU than the machine's."""

import mmap
import os
from pathlib import Path
from typing import Any

import pytest

from kept_commands import COUNTED, Desk

MAP_DROPPABLE = 8
MADV_GUARD_INSTALL = 102


@pytest.fixture
def desk(lab: Any) -> Desk:
    made = Desk(lab(1))
    if other := os.environ.get("DROVER_CRIU"):
        made.lab.exec("n1", ["sh", "-c", "cd /usr/local/sbin; cat > criu; chmod 755 criu"],
                      input=Path(other).read_bytes(), text=False)
    return made


def count_with(desk: Desk, before: str, after: str) -> None:
    counting = desk.read("count.py").replace("sys.exit", f"{after}; sys.exit")
    desk.write("count.py", f"import mmap; {before}{counting}")
    desk.start_counting()


def test_droppable_memory_is_kept_or_dropped(desk: Desk) -> None:
    try:
        mmap.mmap(-1, 4096, MAP_DROPPABLE)
    except OSError:
        pytest.skip("the kernel has no MAP_DROPPABLE")
    count_with(desk, f"m = mmap.mmap(-1, 8192, {MAP_DROPPABLE}); m[0] = 7", "assert m[0] in (0, 7); m[0] = 1")
    desk.checkpoint("--stop")
    assert desk.run("touch more go; mosrun -R ckpt && cat out").stdout == COUNTED


def test_a_guard_region_is_restored_or_named(desk: Desk) -> None:
    try:
        mmap.mmap(-1, 4096, mmap.MAP_PRIVATE).madvise(MADV_GUARD_INSTALL)
    except OSError:
        pytest.skip("the kernel has no guard regions")
    count_with(desk, f"m = mmap.mmap(-1, 8192, mmap.MAP_PRIVATE); m.madvise({MADV_GUARD_INSTALL}, 0, 4096)", "m[0]")
    if desk.lab.out("n1", ["criu", "--version"]).startswith("Version: 4.1."):
        assert desk.refused(f"mosctl checkpoint {desk.first()}").endswith("has guard regions, which need CRIU 4.2")
        return
    desk.checkpoint("--stop")
    assert desk.out("touch more go; mosrun -R ckpt; kill -l $?") == "SEGV"
