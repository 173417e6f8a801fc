"""Programs that people run, checkpointed while they are away and then cut short: they give what
unbroken runs give."""

import shutil

import pytest

from kept_commands import Desk
from lab import TERMINAL, UNPROTECTED, wait_until
from spreading import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.alone]

POOL = """
import hashlib, multiprocessing
def work(seed):
    return hashlib.pbkdf2_hmac("sha256", b"%d" % seed, b"salt", 1_500_000).hex()
with multiprocessing.Pool(3) as pool:
    for digest in pool.imap(work, range(36)):
        print(digest, flush=True)
"""
R = """
set.seed(1)
for (round in 1:60) cat(round, sum(sort(runif(1e6))[1:1000]), "\\n")
"""
JAVA = """
import java.math.BigInteger;
public class Work {
  public static void main(String[] arguments) {
    BigInteger exponent = BigInteger.TEN.pow(3000), modulus = exponent.setBit(0);
    for (int round = 0; round < 40; ++round)
      System.out.println(BigInteger.valueOf(3 + round).modPow(exponent, modulus).hashCode());
  }
}
"""
MAKEFILE = """
objects = $(patsubst %.c,%.o,$(wildcard *.c))
result: $(objects)
\t$(CC) -shared -o $@ $^
%.o: %.c
\t$(CC) -O2 -fPIC -c -o $@ $<
"""
SOURCES = """
for unit in range(16):
    with open(f"unit{unit}.c", "w") as file:
        for n in range(250):
            print(f"int f{unit}_{n}(int* p, int k) {{ int s = {n};", file=file)
            print(f"  for (int i = 0; i < k; ++i) s = s * {n + unit} + p[i] % (i + {n + 1}); return s; }}", file=file)
"""
# The program, the files that it needs, what makes the others, and the command that writes "result".
PROGRAMS = {
    "xz": ({}, "seq 2500000 > input", "xz -T2 --block-size=2MiB -c input > result"),
    "python3": ({"pool.py": POOL}, "", "python3 pool.py > result"),
    "Rscript": ({"work.R": R}, "", "Rscript work.R > result"),
    "java": ({"Work.java": JAVA}, "javac Work.java", "java -Xmx64m Work > result"),
    "ffmpeg": ({}, "", "ffmpeg -nostdin -v error -f lavfi -i testsrc2=s=640x360:d=60 -threads 2 -f mp4 result"),
    "make": ({"Makefile": MAKEFILE, "sources.py": SOURCES}, "python3 sources.py", "make -s -j8"),
}
_unbroken = {}


def prepared(lab, program):
    files, preparation, _ = PROGRAMS[program]
    desk = Desk(lab)
    for name, text in files.items():
        desk.write(name, text)
    desk.run(preparation or ":")
    return desk


def unbroken(lab, program):
    if program not in _unbroken:
        _unbroken[program] = prepared(lab, program).run(f"{PROGRAMS[program][2]}; sha256sum result", timeout=200).stdout
    return _unbroken[program]


@pytest.mark.parametrize("killed", ["n2", "n1"])
@pytest.mark.parametrize("program", PROGRAMS)
def test_the_result_is_that_of_an_unbroken_run(lab, program, killed):
    if not shutil.which(program):
        pytest.skip(f"{program} is not installed")
    nodes = Cluster(lab(2, loadd=True, conf=["lease-seconds = 10", UNPROTECTED])).lab
    expected = unbroken(nodes, program)
    desk = prepared(nodes, program)
    job = desk.start(f"exec mosrun -l -r n2 -C ckpt --on-loss=restart {PROGRAMS[program][2]}", stderr=TERMINAL)

    def computes_away():
        return any(one["state"] == "away" and one["cpu_away_s"] > 0.1 for one in desk.processes())
    wait_until(computes_away, timeout=60, every=0.1, what="it computes on n2")
    desk.checkpoint()
    wait_until(computes_away, timeout=60, every=0.1, what="it is back there")
    nodes.kill(killed)
    if killed == "n1":
        nodes.start("n1")
        wait_until(lambda: nodes.status()["n1"]["daemon"], what="migrated answers")
        job = desk.start("exec mosrun -b -R ckpt")
    said = job.communicate(timeout=200)[1]
    assert job.returncode == 0 and "restarting" in said, said
    assert desk.run("sha256sum result").stdout == expected
