"""User Mode Linux as a job. It traces its own processes and shares its memory with them."""

import hashlib
import json
import shutil
from pathlib import Path

from lab import Lab
from machines import PATIENCE, VM
from nodes import wait_for

USER = 1000
LOADER = b"/lib64/ld-linux-x86-64.so.2"
NUMBERS = 200000
# Long enough for the balancer to act.
WORK = (f"end=$(($(date +%s) + 20)); while [ $(date +%s) -lt $end ]; do seq {NUMBERS} | gzip | gunzip | md5sum; done;"
        "poweroff -f")


def put_kernel(directory: Path) -> None:
    """It takes the loader of its own release from there: in a mount namespace it would be no plain job."""
    shutil.copytree(VM / "kernels/uml", directory, dirs_exist_ok=True)
    shutil.copy(VM / "base.cpio", directory)
    kernel = directory / "linux"
    kernel.write_bytes(kernel.read_bytes().replace(LOADER, LOADER.replace(b"/lib64", b"./////"), 1))


def test_two_run_undisturbed_beside_an_idle_node(tmp_path: Path) -> None:
    put_kernel(tmp_path)
    digest = hashlib.md5("".join(f"{n + 1}\n" for n in range(NUMBERS)).encode()).hexdigest()
    with Lab(2, loadd=True, cpus=0.5) as lab:
        lab.exec("n1", ["mkdir", "/tmp/uml"])
        lab.attach("n1", str(tmp_path), "/tmp/uml")
        wait_for(lambda: [node["state"] for node in json.loads(lab.out("n1", ["mosmon", "--json"]))["nodes"]]
                 == ["alive"] * 2, "the nodes know each other")
        jobs = [lab.popen("n1", ["setsid", "-w", "mosrun", "env", "-C", "/tmp/uml", "LD_LIBRARY_PATH=.", "TMPDIR=/tmp",
                                 "./linux", "mem=128M", "initrd=base.cpio", "uml_dir=/tmp", "con=null", "ssl=null",
                                 "con0=null,fd:1", "console=tty0", "quiet", "rdinit=/bin/sh", "--", "-c", f'"{WORK}"'],
                          user=USER) for _ in range(2)]
        for job in jobs:
            output, errors = job.communicate(timeout=PATIENCE)
            assert job.returncode == 0, output + errors
            assert {line.split()[0] for line in output.splitlines() if line.endswith("  -")} == {digest}, output
        moves = json.loads(lab.out("n1", ["mosstat", "--json", "--moves", 100]))
        assert [move for move in moves if not move["error"]] == []
