"""Programs whose home has another kernel than the nodes that they are moved to, as it seems to these:
preload/other_vdso. With kernels that are others indeed: tests/vm/test_kernels.py."""

import pytest

from numbered_job import PROGRAMS, NumberedJob, Progress


def start(lab, program):
    return NumberedJob(lab, f"LD_PRELOAD={PROGRAMS / 'other_vdso.so'}", PROGRAMS / program,
                       program="/usr/bin/env", user=1000, every_ms=50, lines=Progress())


@pytest.mark.gate
@pytest.mark.parametrize("program", ["clocks", "hammer"])
def test_a_program_takes_its_vdso_along(lab, program):
    made = lab(3)
    job = start(made, program)
    job.progress(2)
    for target in ["n2", "home", "n2", "n3", "home", "n3", "n2", "home"]:
        job.migrate(target)
        if target != "home":
            body = made.exec(target, ["pgrep", "-x", program]).stdout.split()[0]
            assert "[vdso]" not in made.exec(target, ["cat", f"/proc/{body}/maps"]).stdout
        job.progress(2, timeout=30)
    job.finish(timeout=60)
