"""The jobs that come and go: a shell script for each number, and what it has to print.

Names of commands and files are made of letters, because Drover ignores digits when it tells kinds of commands apart.
"""

import hashlib
from dataclasses import dataclass

USERS = (1000, 1001)
STEADY_NODE, FAILING_NODE = "n2", "n3"
PARTS = 6  # of a batch or a build

# Computes for about 20 ms. Its result is that of `residue`.
RESIDUE = r"$x = $ARGV[0]; $x = ($x * 31 + $_) % 1000003 for 1 .. 200000;"
MODULUS = 1000003
_FACTOR = pow(31, 200000, MODULUS)
_TERM = sum(step * pow(31, 200000 - step, MODULUS) for step in range(1, 200001)) % MODULUS


@dataclass(frozen=True)
class Job:
    """The script calls mosrun once, in an empty directory called `name`."""

    kind: str
    name: str
    user: int
    script: str
    output: str


def job_of(number: int) -> Job:
    """Of 200 jobs, one is a build, two are batches, four are moved, and the others are short.
    One of 1,000 is a pool."""
    make = (_pool if number % 1000 == 150 else _build if number % 200 == 7 else _batch if number % 100 == 33 else
            _moved if number % 50 == 21 else _short)
    script, output = make(number, word(number))
    user = USERS[number // 400 % len(USERS)]
    return Job(make.__name__.lstrip("_"), word(number), user, script, output)


def word(number: int) -> str:
    """A name without digits that no other number has."""
    return "j" + str(number).translate(str.maketrans("0123456789", "abcdefghik"))


def residue(seed: int) -> int:
    return (seed * _FACTOR + _TERM) % MODULUS


def _short(number: int, name: str) -> tuple[str, str]:
    digest = hashlib.sha256(f"{number}\n".encode()).hexdigest()
    return [
        (f"echo {number} > {name}; mosrun sha256sum {name}", f"{digest}  {name}\n"),
        (f"mosrun sh -c 'echo {name} | tr a-z A-Z | cat'", f"{name.upper()}\n"),
        (f"ln -s /usr/bin/awk {name}; mosrun ./{name} 'BEGIN {{ print {number} * 3 }}'", f"{number * 3}\n"),
        (f"mosrun -b expr {number} + 1", f"{number + 1}\n"),
        (f"mosrun sh -c 'sleep 0.3; echo {name}; exit 3' || echo $?", f"{name}\n3\n"),
        (f"mosrun sh -c '(sleep 0.1; echo {name}) &' | cat", f"{name}\n"),
        (f"mosrun perl -le '{RESIDUE} print $x' {number} {name}", f"{residue(number)}\n"),
    ][number % 7]


def _moved(number: int, name: str) -> tuple[str, str]:
    """A program with a new name reads and writes files while it is away."""
    node = (STEADY_NODE, FAILING_NODE)[number // 50 % 2]
    program = f'sleep 1; {RESIDUE} open F, ">{name}.out"; print F $x; close F; sleep 1; open F, "{name}.out"; print <F>'
    return f"ln -s /usr/bin/perl {name}; mosrun -r {node} ./{name} -e '{program}' {number}", str(residue(number))


def _pool(number: int, name: str) -> tuple[str, str]:
    """Forked workers crowd home, so that loadd moves them, and some may wait for a place."""
    worker = f"$ARGV[0] = {number}; for (1 .. 30) {{ {RESIDUE} }} print $x; exit"
    program = f"for (1 .. {PARTS}) {{ next if fork; {worker} }} 1 while wait > 0"
    return f"mosrun perl -le '{program}' {name}", f"{residue(number)}\n" * PARTS


def _batch(number: int, name: str) -> tuple[str, str]:
    seeds = range(number, number + PARTS)
    script = f"""
cat > {name} <<'END'
#!/usr/bin/perl -l
open F, "$ARGV[0].in"; $part = $ARGV[0]; $ARGV[0] = <F>; {RESIDUE} open F, ">$part.out"; print F $x
END
chmod +x {name}
for seed in $(seq {seeds[0]} {seeds[-1]}); do echo $seed > {name}$seed.in; echo {name}$seed; done > list
mosrun {_placement(number // 100)} xargs -n 1 -P {PARTS} ./{name} < list
sed 's/$/.out/' list | xargs cat"""
    return script, "".join(f"{residue(seed)}\n" for seed in seeds)


def _build(number: int, name: str) -> tuple[str, str]:
    parts = [f"{name}_{word(part)}" for part in range(PARTS - 1)]
    sources = "\n".join(
        f"""printf '#include "{name}.h"\\nint {part}(void) {{ return SEED + {index}; }}\\n' > {part}.c"""
        for index, part in enumerate(parts))
    declarations = " ".join(f"int {part}(void);" for part in parts)
    total = " + ".join(f"{part}()" for part in parts)
    script = f"""
printf '#include <stdio.h>\\n#define SEED {number}\\n{declarations}\\n' > {name}.h
printf '#include "{name}.h"\\nint main(void) {{ printf("%%d", {total}); }}\\n' > {name}.c
{sources}
echo '{name}: {name}.o {" ".join(f"{part}.o" for part in parts)}' > Makefile
mosrun {_placement(number // 200)} make -s -j{PARTS} CFLAGS=-O1
./{name}"""
    return script, str(sum(number + index for index in range(len(parts))))


def _placement(turn: int) -> str:
    """Drover places the tasks of every third job. The others name a node, so that tasks do not depend on the load."""
    return ("", f"--tasks=auto -r {STEADY_NODE}", f"--tasks=auto -r {FAILING_NODE}")[turn % 3]
