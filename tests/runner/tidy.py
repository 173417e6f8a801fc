"""clang-tidy, on every C and C++ file that is new or has changed since the last release.

Nearly all of its time goes into the system's headers, so the files of a folder are checked as one
text. A file that was found clean is remembered by its content, outside of the tree: another clone on
this machine finds that, too.
"""

import hashlib
import json
import os
import re
import shlex
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from releases import RELEASES
from results import Result
from workplace import BUILD, LINTERS, LOGS, ROOT, Arguments, library_of_gcc, newest, tracked

# In a tree without this commit all files count as new.
LAST_RELEASE = RELEASES[-1]
# The module is compiled by the kernel's rules, with its headers.
SOURCES = ("*.cpp", "*.c", "*.h", ":!kmod/mos_acct")
KNOWN_CLEAN = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "drover-tidy"
SECONDS_FOR_A_BATCH = 900
# The tests' programs in C stand for any user's, and may be written as those are.
OF_TEST_PROGRAMS = "--checks=-modernize-use-nullptr,-bugprone-unsafe-functions,-bugprone-unchecked-string-to-number-*"
ENTRY_POINT = re.compile(r"^int main\(|LLVMFuzzerTestOneInput", re.MULTILINE)


def check(whole: bool) -> Result:
    """`whole`: nothing is taken as known."""
    tidy = Tidy(LOGS / "tidy.log")
    units = sorted({unit_of(name) for name in changed_files()})
    unknown = [unit for unit in units if whole or not tidy.is_known(unit)]
    with ThreadPoolExecutor(LINTERS) as pool:
        failed = [unit for found in pool.map(tidy.failures, batches_of(unknown)) for unit in found]
    return Result(passed=[unit for unit in units if unit not in failed], failed=failed, logs=[tidy.log])


def batches_of(units: list[str]) -> list[list[str]]:
    """By the folders that the build compiles together, too. C, and a program's main file, stand alone."""
    batches: dict[tuple[str, ...], list[str]] = {}
    for unit in units:
        alone = "-xc" in language_of(unit) or ENTRY_POINT.search((ROOT / unit).read_text())
        folder = Path(unit).parent.parts[:3 if unit.startswith("tests/") else 2]
        batches.setdefault((unit,) if alone else folder, []).append(unit)
    return sorted(batches.values(), key=len, reverse=True)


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
        self._options = [library_of_gcc(), *preprocessor_options()]
        version = subprocess.run([self._program, "--version"], capture_output=True, check=True).stdout
        self._rules = version + (ROOT / ".clang-tidy").read_bytes() + Path(__file__).read_bytes()

    def is_known(self, unit: str) -> bool:
        return self._mark(unit).exists()

    def failures(self, units: list[str]) -> list[str]:
        """Those that have findings; all, if the findings are in other files."""
        marks = [self._mark(unit) for unit in units]  # of what is checked, should it be edited meanwhile
        status, output = self._run(units[0]) if len(units) == 1 else self._run_joined(units)
        # Files that compile alone need not compile together: their names may clash.
        if len(units) > 1 and "[clang-diagnostic-error]" in output:
            half = len(units) // 2
            return self.failures(units[:half]) + self.failures(units[half:])
        if status != 0:
            with self.log.open("a") as log:
                log.write(f"{output}{os.path.commonpath(units)}: exit status {status}\n")
            return [unit for unit in units if f"{unit}:" in output] or units
        try:
            KNOWN_CLEAN.mkdir(parents=True, exist_ok=True)
            for mark in marks:
                mark.touch()
        except OSError:
            pass  # then they are checked again the next time
        return []

    def _run_joined(self, units: list[str]) -> tuple[int, str]:
        """Sources are copied, not included: some checks look at the main file only."""
        texts = {unit: f'#include "{unit}"' if unit.endswith(".h") else (ROOT / unit).read_text() for unit in units}
        origins = [f"{unit}:{line + 1}" for unit, text in texts.items() for line in range(text.count("\n") + 1)]
        with tempfile.NamedTemporaryFile("w", suffix=".cpp") as joined:
            joined.write("\n".join(texts.values()))
            joined.flush()
            status, output = self._run(joined.name)
        return status, re.sub(rf"{re.escape(joined.name)}:(\d+)", lambda found: origins[int(found[1]) - 1], output)

    def _run(self, file: str) -> tuple[int, str]:
        lenient = [OF_TEST_PROGRAMS] if file.startswith("tests/") and "-xc" in language_of(file) else []
        done = subprocess.run(
            ["timeout", str(SECONDS_FOR_A_BATCH), self._program, "--quiet", f"--config-file={ROOT}/.clang-tidy", file,
             *lenient, "--", *language_of(file), *self._options],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
        return done.returncode, done.stdout

    def _mark(self, unit: str) -> Path:
        files = [path for path in (ROOT / unit, (ROOT / unit).with_suffix(".h")) if path.exists()]
        parts = [self._rules, unit.encode(), *map(Path.read_bytes, files)]
        return KNOWN_CLEAN / hashlib.sha256(b"\0".join(parts)).hexdigest()


def language_of(unit: str) -> Arguments:
    """A header is of the language of the files around it."""
    path = ROOT / unit
    is_c = path.suffix == ".c" or (path.suffix == ".h" and any(path.parent.glob("*.c")))
    return ["-xc", "-std=gnu23"] if is_c else ["-xc++", "-std=c++23"]


def preprocessor_options() -> Arguments:
    """Those of all files of the build. It has no command for a file that it compiles together with
    others, or not at all, as the fuzz targets; and its other options are gcc's."""
    options: dict[str, None] = {}
    for entry in json.loads((BUILD / "compile_commands.json").read_text()):
        if entry["file"].endswith(".S"):
            continue  # CMake names /usr/include for these, which breaks #include_next
        words = shlex.split(entry["command"].replace("-isystem ", "-isystem"))
        options |= dict.fromkeys(word for word in words if word.startswith(("-D", "-I", "-isystem")))
    options.pop("-D_FORTIFY_SOURCE=2", None)  # it needs an optimizer
    return list(options)
