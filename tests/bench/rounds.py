"""Keeps every round that was begun with one build: a file for each, which is never removed or replaced."""

import json
import time
from collections.abc import Callable
from pathlib import Path

from office import Figures

INTERRUPTED = "interrupted"


class Rounds:
    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def of(self, row: str) -> list[Figures]:
        """Each has `figures` or an `error`."""
        return [json.loads(path.read_text()) for path in sorted(self.directory.glob(f"{row}.*.json"))]

    def add(self, row: str, machine: str, measure: Callable[[int], Figures]) -> Figures:
        """`measure` gets the number of the round. One that is interrupted counts as failed."""
        number, began = len(self.of(row)), time.monotonic()
        self.directory.mkdir(parents=True, exist_ok=True)
        path = self.directory / f"{row}.{number:03}.json"
        self._write(path, {"machine": machine, "error": INTERRUPTED})
        result: Figures
        try:
            result = {"figures": measure(number)}
        except Exception as error:  # whatever it was, the other rows are still worth their time
            result = {"error": f"{type(error).__name__}: {error}"}
        result |= {"machine": machine, "seconds": time.monotonic() - began}
        self._write(path, result)
        return result

    @staticmethod
    def _write(path: Path, result: Figures) -> None:
        partial = path.with_suffix(".partial")
        partial.write_text(json.dumps(result, indent=1) + "\n")
        partial.replace(path)
