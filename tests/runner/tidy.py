"""clang-tidy, on every C and C++ file that is new or has changed since the last release.

It takes seconds for each, so a file that was found clean is remembered by its content, outside of
the tree: another clone on this machine finds that, too.
"""

import hashlib
import json
import os
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from releases import RELEASES
from results import Result
from workplace import BUILD, JOBS, LOGS, ROOT, Arguments, newest, tracked

# In a tree without this commit all files count as new.
LAST_RELEASE = RELEASES[-1]
# The module is compiled by the kernel's rules, with its headers.
SOURCES = ("*.cpp", "*.c", "*.h", ":!kmod/mos_acct")
KNOWN_CLEAN = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "drover-tidy"
SECONDS_FOR_A_FILE = 900


def check(whole: bool) -> Result:
    """`whole`: the old files of the product as well, and nothing is taken as known."""
    names = changed_files()
    if whole:
        names += tracked(*SOURCES, ":!tests")
    tidy = Tidy(LOGS / "tidy.log")
    units = sorted({unit_of(name) for name in names})
    with ThreadPoolExecutor(JOBS) as pool:
        clean = list(pool.map(lambda unit: (not whole and tidy.is_known(unit)) or tidy.passes(unit), units))
    return Result(passed=[unit for unit, good in zip(units, clean) if good],
                  failed=[unit for unit, good in zip(units, clean) if not good], logs=[tidy.log])


def changed_files() -> list[str]:
    differ = subprocess.run(["git", "diff", "--name-only", "-z", LAST_RELEASE, "--"],
                            capture_output=True, text=True, check=False)
    changed = set(differ.stdout.split("\0"))
    not_added_yet = tracked("--others", "--exclude-standard", *SOURCES)
    return [name for name in tracked(*SOURCES) if differ.returncode != 0 or name in changed] + not_added_yet


def unit_of(name: str) -> str:
    """A header is checked with the source file of its name, if it has one."""
    source = Path(name).with_suffix(".cpp")
    return str(source) if name.endswith(".h") and (ROOT / source).exists() else name


class Tidy:
    """clang-tidy as the tree configures it, and what it has found clean."""

    def __init__(self, log: Path) -> None:
        self.log = log
        log.write_text("")
        self._program = newest("clang-tidy")
        self._options = preprocessor_options()
        version = subprocess.run([self._program, "--version"], capture_output=True, check=True).stdout
        self._rules = version + (ROOT / ".clang-tidy").read_bytes() + Path(__file__).read_bytes()

    def is_known(self, unit: str) -> bool:
        return self._mark(unit).exists()

    def passes(self, unit: str) -> bool:
        mark = self._mark(unit)  # of what is checked, should it be edited meanwhile
        done = subprocess.run(
            ["timeout", str(SECONDS_FOR_A_FILE), self._program, "--quiet", unit, "--", *language_of(unit),
             *self._options], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        if done.returncode != 0:
            with self.log.open("ab") as log:
                log.write(done.stdout + f"{unit}: exit status {done.returncode}\n".encode())
            return False
        try:
            KNOWN_CLEAN.mkdir(parents=True, exist_ok=True)
            mark.touch()
        except OSError:
            pass  # then it is checked again the next time
        return True

    def _mark(self, unit: str) -> Path:
        files = [path for path in (ROOT / unit, (ROOT / unit).with_suffix(".h")) if path.exists()]
        parts = [self._rules, unit.encode(), *map(Path.read_bytes, files)]
        return KNOWN_CLEAN / hashlib.sha256(b"\0".join(parts)).hexdigest()


def language_of(unit: str) -> Arguments:
    """A header is of the language of the files around it."""
    path = ROOT / unit
    is_c = path.suffix == ".c" or (path.suffix == ".h" and any(path.parent.glob("*.c")))
    return ["-xc", "-std=gnu11"] if is_c else ["-xc++", "-std=c++20"]


def preprocessor_options() -> Arguments:
    """Those of all files of the build. It has no command for a file that it compiles together with
    others, or not at all, as the fuzz targets; and its other options are gcc's."""
    options: dict[str, None] = {}
    for entry in json.loads((BUILD / "compile_commands.json").read_text()):
        words = shlex.split(entry["command"].replace("-isystem ", "-isystem"))
        options |= dict.fromkeys(word for word in words if word.startswith(("-D", "-I", "-isystem")))
    return list(options)
