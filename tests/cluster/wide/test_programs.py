"""Each program that docs/programs.md lists without an asterisk sends work to another node, by the command there."""

import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from kept_commands import Desk
from lab import Lab, wait_until
from wide.test_counts import RUNTIMES, needs_runtimes

TABLE = Path(__file__).parents[3] / "docs/programs.md"
SPIN = "def spin(*_):\n    for _ in range(30): sum(range(3_000_000))\n"
FILES = {
    "burn": "#!/usr/bin/perl\nuntil ((times)[0] >= $ARGV[0]) { $x++ for 1 .. 20000 }\n",
    "Makefile": "all: a b c d e f g h\na b c d e f g h:\n\t@./burn 0.2\n",
    "build.ninja": "rule burn\n  command = ./burn 0.2\n" + "".join(f"build {name}: burn\n" for name in "abcdefgh"),
    "script": "#!/bin/sh\nfor _ in $(seq $(nproc)); do ./burn 1.5 & done; wait\n",
    "fit.py": f"import multiprocessing as m, os\n{SPIN}m.Pool().map(spin, range(os.cpu_count()))",
    "search.py": f"import joblib\n{SPIN}joblib.Parallel(-1)(joblib.delayed(spin)() for _ in range(6))",
    "test_spin.py": f"import pytest\n{SPIN}@pytest.mark.parametrize('n', range(6))\ndef test(n): spin()",
    "ranks.py": f"from mpi4py import MPI\n{SPIN}spin(), spin()\nMPI.COMM_WORLD.Barrier()",
    "threads.py": f"import threading\n{SPIN}for _ in range(2): threading.Thread(target=spin).start()",
    "query.py": "import os, sqlite3\ndb = sqlite3.connect(f'{os.getpid()}.db')\n"
                "db.execute('create table t as with recursive c(x) as (select 1 union all select x + 1 from c "
                "where x < 15000000) select sum(x) from c')",
    # R compiles nothing in a forked child, and its interpreter rewrites 30 MB all the time. Half a CPU cannot always
    # send that within the pause of an automatic move.
    "fit.R": "spin <- function(i) { x <- 0; while (proc.time()[[1]] < 6) for (n in 1:1e7) x <- x + n }\n"
             "invisible(parallel::mclapply(1:4, compiler::cmpfun(spin)))",
    "check.js": "if (process.send) for (let i = 0, x = 0; i < 1e9; i++) x = (x + i) % 7;\n"
                "else require('os').cpus().forEach(() => require('child_process').fork(__filename));",
    "Spin.java": "class Spin { public static void main(String[] a) { long x = 1;\n"
                 "for (long i = 0; i < 1000000000L; i++) x = x * 31 + i; System.out.println(x); } }",
    "scene.pov": "camera { location -3 * z } light_source { <3, 3, -3> 1 }\n"
                 "sphere { 0, 1 pigment { granite } normal { wrinkles } }",
}
CRATES = r"""printf '[workspace]\nmembers = ["a", "b", "c", "d"]\nresolver = "2"\n' > Cargo.toml
    for name in a b c d; do cargo new -q --lib --vcs none $name; seq -f 'pub fn f%g(x: u64) -> String {
        format!("{x}") }' 500 > $name/src/lib.rs; done; mosrun -w cargo build -q --offline"""
QUEUE = "> commands.txt; mosrun -q -S 99 commands.txt"
# By the beginning of the row. A program with one process leaves only a home that others crowd.
COMMANDS = {
    "make": "mosrun make -j$(mosnproc)",
    "ninja": "mosrun -w ninja",
    "cargo": CRATES,
    "xargs": "yes 0.2 | head -8 | mosrun xargs -n 1 -P $(mosnproc) ./burn",
    "GNU parallel": "mosrun -w parallel ./burn ::: $(yes 0.2 | head -8)",
    "shell scripts": "mosrun -w ./script",
    "Python": "mosrun -w /usr/bin/python3 fit.py",
    "joblib": "mosrun -w /usr/bin/python3 search.py",
    "pytest-xdist": "mosrun -w /usr/bin/python3 -m pytest -n auto",
    "R": "mosrun -w Rscript fit.R",
    "Java": f"javac Spin.java; yes java Spin | head -3 {QUEUE}",
    "Node.js": "mosrun -w node check.js",
    "Go": "timeout 60 ./burn 60 & crowd=$!; sleep 4; mosrun -b /usr/bin/python3 threads.py; kill $crowd",
    "POV-Ray": f"seq -f 'povray +Iscene.pov +O%g.png +W900 +H900 +WT2 -D' 3 {QUEUE}",
    "xz": "for n in 1 2 3; do seq 600000 > $n; mosrun -q xz -9 $n & done; wait",
    "Open MPI": "PATH=/usr/lib/drover:/usr/bin; mosrun mpirun -n 4 --oversubscribe --mca btl tcp,self python3 ranks.py",
    "SQLite": "for _ in 1 2 3; do mosrun /usr/bin/python3 query.py & done; wait",
}
NEED_MORE = {"cargo", "R", "Node.js", "POV-Ray", "Open MPI"}


@pytest.fixture(scope="module")
def nodes(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(2, loadd=True, report_cpus="1,3", cpus=0.5)


@pytest.mark.gate
def test_every_row_without_an_asterisk_has_a_command_here() -> None:
    rows = re.findall(r"^\| ([^|]*) \|", TABLE.read_text(), re.M)[2:]
    assert [re.split("[;:,]", row)[0] for row in rows if not row.endswith("*")] == list(COMMANDS)


def seconds_away(desk: Desk) -> float:
    """Of all jobs that have ended."""
    return sum(group["cpu_away_s"] for group in json.loads(desk.out("mosstat --jobs --json")))


@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.parametrize("row", [pytest.param(row, marks=needs_runtimes if row in NEED_MORE else ())
                                 for row in COMMANDS])
def test_work_goes_away(desk: Desk, row: str) -> None:
    for name, text in FILES.items():
        desk.write(name, text)
    wait_until(lambda: desk.out("mosnproc") == "4", what="all nodes are known")
    before = seconds_away(desk)
    path = f"{RUNTIMES}/bin:$PATH" if row in NEED_MORE else "$PATH"
    desk.run(f"set -e; chmod +x burn script; export HOME=$PWD PATH={path}; {COMMANDS[row]}", timeout=150)
    wait_until(lambda: seconds_away(desk) > before + 0.1, what="the history shows CPU time on n2")
