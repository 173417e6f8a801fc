"""What new C libraries and runtimes do. Those of conda-forge are tested if DROVER_RUNTIMES names their prefix."""

import os

import pytest

from fed_job import USER, FedJob, python
from lab import Lab, wait_until

RUNTIMES = os.environ.get("DROVER_RUNTIMES", "")
GUARDS = """import ctypes, mmap
memory = mmap.mmap(-1, 8192, mmap.MAP_PRIVATE)
pipe = os.pipe()[1]
def attempt(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return error.errno
for line in sys.stdin:
    print(attempt(memory.madvise, 102, 0, 4096) if line.strip() else attempt(os.write, pipe, memory))
"""
# Each prints its pid, and then the sum of the numbers on its input so far.
SUMS = {
    "python": ("sum.py", "python -u sum.py", """import numpy, os, sys
print(os.getpid()); seen = []
for line in sys.stdin: seen.append(int(line)); print(numpy.sum(seen))"""),
    "node": ("sum.js", "node sum.js", """const fs = require('fs'), line = Buffer.alloc(99); let sum = 0;
setTimeout(() => { console.log(`${process.pid}`);
  for (let n; n = fs.readSync(0, line);) console.log(`${sum += +line.toString('ascii', 0, n)}`);
  require('child_process').exec('exit 0', error => process.exit(error ? 1 : 0)); process.exitCode = 2 }, 1)"""),
    "java": ("Sum.java", "java Sum.java", """class Sum { public static void main(String[] none) {
  System.out.println(ProcessHandle.current().pid()); var in = new java.util.Scanner(System.in);
  for (long sum = 0; in.hasNextLong();) System.out.println(sum += in.nextLong()); } }"""),
    "R": ("sum.R", "Rscript sum.R", """input <- file('stdin', 'r'); sum <- 0; cat(Sys.getpid(), '\\n')
while (length(line <- readLines(input, 1))) cat(sum <- sum + as.integer(line), '\\n')"""),
    "go": ("sum.go", "CGO_ENABLED=0 go run sum.go", """package main; import ("fmt"; "os")
func main() { fmt.Println(os.Getpid()); var sum, n int
  for { if _, e := fmt.Scan(&n); e != nil { return }; sum += n; fmt.Println(sum) } }""")}
# The same, each from a prefix of its own. Node.js has libuv 1.48, and uses that ring before and after.
WITH_POLLED_RING = {
    "julia": """ccall(:fcntl, Cint, (Cint, Cint, Cint), 0, 4, 0)  # libuv has set O_NONBLOCK
println(getpid()); input = fdio(0); total = 0
while !eof(input) println(global total += parse(Int, readline(input))) end""",
    "node": """const fs = require('fs'), line = Buffer.alloc(99); let sum = 0; process.exitCode = 2;
fs.readFile('/etc/passwd', (error, before) => { console.log(`${process.pid}`);
  for (let n; n = fs.readSync(0, line);) console.log(`${sum += +line.toString('ascii', 0, n)}`);
  fs.readFile('/etc/passwd', (error, after) => process.exit(before.compare(after))) })"""}
WRITES_ITSELF = """import ctypes
memory, text = os.open("/proc/self/mem", os.O_RDWR), ctypes.create_string_buffer(b"old")
print(input() + "ready")
new = input().encode()
os.pwrite({}, new, ctypes.addressof(text))
print(text.value.decode())
"""
# Starts migrated under a filter that makes seccomp(2) refuse SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV with EINVAL.
AS_ON_5_14 = """import ctypes, struct, subprocess
load, equals, has_bit, give = 0x20, 0x15, 0x45, 0x06
code = [(load, 0, 0, 0), (equals, 0, 3, 317), (load, 0, 0, 24), (has_bit, 0, 1, 32), (give, 0, 0, 0x50016),
        (give, 0, 0, 0x7fff0000)]
packed = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *one) for one in code))
assert ctypes.CDLL(None).prctl(22, 2, struct.pack("HP", len(code), ctypes.addressof(packed))) == 0
subprocess.run("migrated </dev/null >>/var/log/drover/migrated.log 2>&1 &", shell=True)
"""
RING = """import ctypes, mmap
ring = ctypes.CDLL(None).syscall(425, 256, ctypes.create_string_buffer(120))
entries = mmap.mmap(ring, 256 * 64, offset=0x10000000)
os.system(f"mosmigrate {os.getpid()} n2")
"""


@pytest.mark.gate
def test_a_guard_region_is_made_away_and_comes_home(nodes: Lab) -> None:
    job = FedJob(nodes, python(GUARDS))
    if tuple(map(int, os.uname().release.split(".")[:2])) < (6, 16):
        pytest.skip("the kernel does not tell of guard regions")
    assert (job.ask(), job.ask("install")) == ("None", "None")
    assert job.listed()["where"] == "n2"
    job.migrate("home")
    assert job.finish("\n")[:2] == (0, "14\n")


def test_a_node_without_the_newest_seccomp_flag_takes_guests(lab: type[Lab]) -> None:
    two = lab(2)
    two.stop_daemon("n2")
    two.exec("n2", ["/usr/bin/python3", "-c", AS_ON_5_14])
    wait_until(lambda: two.status()["n2"]["daemon"])
    assert FedJob(two, python("print(input())")).finish("away\n") == (0, "away\n", "")


def test_a_ring_that_is_not_libuvs_keeps_a_process_at_home(nodes: Lab) -> None:
    assert "it uses io_uring" in nodes.exec("n1", ["mosrun", "-l", *python(RING)], user=USER).stderr


@pytest.mark.gate
@pytest.mark.parametrize("descriptor", ["memory", "os.dup(memory)"])
def test_it_writes_to_itself_through_a_descriptor_that_it_has_left_with(nodes: Lab, descriptor: str) -> None:
    job = FedJob(nodes, python(WRITES_ITSELF.format(descriptor)))
    assert job.ask() == "ready" and job.listed()["where"] == "n2"
    assert job.finish("new\n") == (0, "new\n", "")


@pytest.mark.skipif(not RUNTIMES, reason="tests/run --only runtimes installs them")
@pytest.mark.parametrize("runtime", WITH_POLLED_RING)
def test_a_runtime_with_a_polled_ring_moves(lab: type[Lab], runtime: str) -> None:
    three = lab(3, mask=[f"{RUNTIMES}-{runtime}"])
    job = FedJob(three, ["env", "HOME=/tmp", "UV_USE_IO_URING=1", f"{RUNTIMES}-{runtime}/bin/{runtime}", "-e",
                         WITH_POLLED_RING[runtime]])
    assert "iou-sqp" in three.out("n1", ["ps", "-Lo", "comm", job.pid])
    assert job.ask("7") == "7"  # Julia compiles for this, and comes home
    for turn, node in enumerate(["n2", "n3"], 2):
        job.migrate(node)
        assert job.ask("7") == str(7 * turn)
        assert job.listed()["where"] == node
    assert job.finish() == (0, "", "")


@pytest.mark.skipif(not RUNTIMES, reason="tests/run --only runtimes installs them")
@pytest.mark.parametrize("runtime", SUMS)
def test_the_newest_runtime_moves(lab: type[Lab], runtime: str) -> None:
    name, command, source = SUMS[runtime]
    three = lab(3, mask=[RUNTIMES])
    three.write("n1", f"/tmp/{name}", source + "\n")
    script = f"export PATH={RUNTIMES}/bin:$PATH HOME=$(mktemp -d); cd /tmp; {command}"
    job = FedJob(three, ["sh", "-c", script], "--cpu=x86-64-v2")
    for turn, node in enumerate(["n2", "n3", "n1", "n2"], 1):
        job.migrate(node)
        assert job.ask("7") == str(7 * turn)
        assert job.listed()["where"] == node
    assert job.finish() == (0, "", "")
