"""A purge of the Debian package keeps the administrator's key for as long as other nodes need it."""

from collections.abc import Callable

import pytest

from lab import ROOT, Lab

POSTRM = (ROOT / "tools/install/debian/drover.postrm").read_text()


@pytest.mark.gate
@pytest.mark.parametrize("revoked, is_last", [([], False), (["n2"], True), (["n1"], False)])
def test_the_administrators_key(lab: Callable[..., Lab], revoked: list[str], is_last: bool) -> None:
    two = lab(2, daemons=False, trees=False)
    two.exec("n1", ["mosctl", "init"])
    two.exec("n1", ["mosctl", "add", two.out("n2", ["mosctl", "key"])])
    for node in revoked:
        two.exec("n1", ["mosctl", "revoke", node])
    two.exec("n1", ["rm", "-f", "/opt/drover/current"])  # the node's root shows what this machine has installed
    for _ in "purged", "installed and purged again":
        said = two.out("n1", ["sh", "-s", "purge"], input=POSTRM)
        left = two.exec("n1", ["find", "/var/lib/drover", "-name", "*.key"], check=False).stdout
        assert left == ("" if is_last else "/var/lib/drover/admin/admin.key\n")
        assert ("administrator's key" in said) != is_last
