"""How much each program and directory may use in the soak, and how much it may still grow at the end.

The bounds of memory and descriptors are those under "Resource use" in migrated(8).
"""

from dataclasses import dataclass

MB = 1024  # in KiB, as all sizes are


@dataclass(frozen=True)
class Bound:
    most: int
    # From the third quarter of a run to the last one. None stands for a store that an hour does not fill.
    growth: int | None


def _program(memory_mb: int, descriptors: int, threads: int, memfd_mb: int) -> dict[str, Bound]:
    return {"memory_kb": Bound(memory_mb * MB, MB), "memfd_kb": Bound(memfd_mb * MB, 4 * MB),
            "descriptors": Bound(descriptors, 8), "threads": Bound(threads, 2)}


BOUNDS: dict[str, dict[str, Bound]] = {
    "migrated": _program(32, 256, 16, 32),
    "loadd": _program(16, 128, 16, 1),
    "contentd": _program(8, 64, 4, 32),
    "taskd": _program(8, 256, 64, 1),
    "task-agent": _program(32, 256, 64, 4),
    "task-host": _program(32, 512, 64, 128),
    "deputy": _program(24, 128, 16, 32),
    "guest": _program(8, 128, 4, 32),
    "process-holder": _program(8, 64, 16, 1),
    "run": {"disk_kb": Bound(8 * MB, MB)},
    "state": {"disk_kb": Bound(32 * MB, MB)},
    "history": {"disk_kb": Bound(32 * MB, None)},
    "cache": {"disk_kb": Bound(4096 * MB, None)},
    "spool": {"disk_kb": Bound(512 * MB, None)},
}
