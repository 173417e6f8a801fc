"""Holds the tree against docs/internals/architecture.md: its folders are layers, and the files that it names exist."""

import re
from pathlib import Path

from workplace import ROOT, tracked

PAGE = "docs/internals/architecture.md"
PRODUCT = ("*.cpp", "*.h", ":!tests", ":!kmod/mos_acct")


def check(log: Path) -> int:
    page = (ROOT / PAGE).read_text()
    faults = [fault for top, layers in tables_of(page) for fault in upward_includes(top, layers)]
    faults += missing_files() + misplaced_files(page)
    log.write_text("".join(f"{fault}\n" for fault in faults))
    return len(faults)


def tables_of(page: str) -> list[tuple[str, list[str]]]:
    """For each table of folders: the folder that they are in, and they themselves, the lowest first."""
    tables: list[tuple[str, list[str]]] = []
    for cell in re.findall(r"^\| ([^|]*) \|", page.split("## The folders")[1], re.M):
        folders = re.findall(r"`([^`]*/)`", cell)
        if cell.startswith("folder"):
            tables.append(("".join(folders), []))
        else:
            tables[-1][1].extend(tables[-1][0] + folder.removeprefix("./") for folder in folders)
    return tables


def upward_includes(top: str, layers: list[str]) -> list[str]:
    def layer_of(name: str) -> str | None:
        """Subfolders belong to their folder's layer, but not to that of `top`."""
        around = [layer for layer in layers if name.startswith(layer) and
                  (layer != top or "/" not in name.removeprefix(top))]
        return max(around, key=len) if around else None

    faults = [f"{PAGE}: there is no folder {layer}" for layer in layers if not (ROOT / layer).is_dir()]
    for name in tracked(*PRODUCT):
        if not name.startswith(top):
            continue
        own = layer_of(name)
        if own is None:
            faults.append(f"{name}: {PAGE} does not list its folder")
            continue
        for included in re.findall(r'^#include "([^"]*)(?<!\.pb\.h)"', (ROOT / name).read_text(), re.M):
            if (other := layer_of(included)) and layers.index(other) > layers.index(own):
                faults.append(f"{name}: includes {included}, but {other} comes after {own} in {PAGE}")
    return faults


def missing_files() -> list[str]:
    """A manual may shorten a path from its beginning."""
    endings = {"/".join(parts[at:]) for parts in (name.split("/") for name in tracked()) for at in range(len(parts))}
    return [f"{page}: there is no file {name}" for page in tracked("docs/*.md")
            for name in re.findall(r"`([a-z][\w./-]*\.(?:cpp|h|def|proto))`", (ROOT / page).read_text())
            if name not in endings]


def misplaced_files(page: str) -> list[str]:
    """In PAGE, a path that does not begin at the top is in the folder of the last one that does."""
    files = set(tracked())
    faults, folder = [], ""
    for name in re.findall(r"`([a-z][\w./-]*(?:\.cpp|\.h|\.def|/))`", page.split("## The folders")[0]):
        if (ROOT / name).exists():
            folder = name.rpartition("/")[0]
        elif f"{folder}/{name}" not in files:
            faults.append(f"{PAGE}: {name} is not in {folder}/")
    return faults
