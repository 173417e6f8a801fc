"""Programs that choose their code by the CPU. Each reads INPUT, and prints what follows from it."""

from lab import ROOT, Lab

SOURCES = ROOT / "tests" / "cluster" / "programs"
PLACE = "/var/tmp/runtimes"
INPUT = "".join(f"int f{n}(int x) {{ return x * {n * n} % 1009 + {n}; }}\n" * (n < 200) + f"// {n ** 7}\n"
                for n in range(20_000))
NUMPY = """
import hashlib, sys, numpy
print("ready", flush=True)
a = numpy.frombuffer(sys.stdin.buffer.read(250_000), numpy.uint8).reshape(500, 500) / 7
sys.stdin.buffer.read()
for _ in range(2):
    a = numpy.sort(numpy.sin(a @ a))
print(hashlib.sha256(a.tobytes()).hexdigest())
"""
# The command, and the name of the process that does the work.
RUNTIMES = {
    "xz": (["xz", "-T1", "-9e"], "xz"),
    "gcc": (["gcc", "-O2", "-x", "c", "-S", "-", "-o", "-"], "cc1"),
    "openssl-sha": (["openssl", "dgst", "-sha256"], "openssl"),
    "openssl-aes": (["openssl", "enc", "-aes-256-cbc", "-pbkdf2", "-iter", "100000", "-nosalt", "-k", "x"], "openssl"),
    "numpy": (["/usr/bin/python3", "-c", NUMPY], "python3"),
    "go": ([f"{PLACE}/gosums"], "gosums"),
    "java": (["java", "-XX:+UseSerialGC", "-Xmx64m", "-XX:-UsePerfData", "-cp", PLACE, "JavaSums"], "java"),
}


def build_runtimes(lab: Lab) -> None:
    """On n1."""
    lab.exec("n1", ["javac", "-d", PLACE, SOURCES / "JavaSums.java"])
    lab.exec("n1", ["env", "CGO_ENABLED=0", f"GOCACHE={PLACE}/cache", "go", "build", "-o", f"{PLACE}/gosums",
                    SOURCES / "gosums.go"], timeout=300)
