"""The defaults in drover.conf(5) are those of the code, which example_config prints. No lab is needed."""

import re
import subprocess

import pytest

from lab import BIN, ROOT

# Defaults that depend on the machine: what the example has in their place, and the manual's words.
DESCRIBED = {
    "node-name": ("NAME", "the host name"),
    "guest-zones": ("ZONES", "this node's zone"),
    "send-zones": ("ZONES", "this node's zone"),
    "freezable-guests": ("no", "yes in a Xen DomU, otherwise no"),
}


def documented_defaults() -> dict[str, str]:
    """From lines such as: .BR key " (default), " other-key " (default)"."""
    manual = (ROOT / "docs/man/drover.conf.5").read_text().replace("\\-", "-")
    tags = re.findall(r"^\.TP\n(.*)", manual, re.M)
    return {key: value for tag in tags for key, value in re.findall(r'([a-z-]+) " \((.*?)\)', tag)}


def defaults_of_the_code() -> dict[str, str]:
    """In the words of the manual."""
    example = subprocess.run([BIN / "example_config"], capture_output=True, text=True, check=True).stdout
    defaults = {key: value or "none" for key, value in re.findall(r"^#([a-z-]+) = (.*)$", example, re.M)}
    for key, (placeholder, words) in DESCRIBED.items():
        if defaults[key] == placeholder:
            defaults[key] = words
    return defaults


@pytest.mark.gate
def test_the_manual_has_the_default_of_every_key() -> None:
    documented = documented_defaults()
    del documented["fault"]  # It is for tests only, so the example leaves it out.
    assert documented == defaults_of_the_code()
