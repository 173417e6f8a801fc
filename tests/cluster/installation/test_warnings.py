"""Whose builds a compiler's warning stops."""

import subprocess
from pathlib import Path

import pytest

from lab import ROOT


@pytest.mark.parametrize("options, stops", [([], False), (["-DDROVER_WERROR=ON"], True)])
def test_with_another_compiler_only_those_who_ask(tmp_path: Path, options: list[str], stops: bool) -> None:
    compiler = max(Path("/usr/bin").glob("clang++-*"))
    subprocess.run(["cmake", "-S", ROOT, "--preset", "release", "-B", tmp_path, f"-DCMAKE_CXX_COMPILER={compiler}",
                    *options], check=True, stdout=subprocess.DEVNULL)
    assert ("-Werror" in (tmp_path / "compile_commands.json").read_text().split()) == stops
