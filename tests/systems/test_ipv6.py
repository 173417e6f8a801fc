"""Hosts that have no IPv4 address."""

from collections.abc import Callable
from pathlib import Path

import pytest

from systems import System

pytestmark = pytest.mark.timeout(600)


def test_deploy_lists_the_address_at_which_ssh_has_reached_a_host(boot: Callable[..., list[System]],
                                                                  tree: Path) -> None:
    first, host = boot("firewalls", "newest")
    for number, system in enumerate([first, host], 1):
        system.sh(f"""set -e
            ip -4 address flush dev eth0
            echo 0 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6
            ip address add fd00::{number}/64 dev eth0 nodad
            printf 'fd00::1 n1\\nfd00::2 n2\\n' >/etc/hosts
            mkdir /etc/drover
            echo 'bind-address = ::' >/etc/drover/drover.conf""")
    first.sh(f"{first.receive(tree)}/install --init --address fd00::1")
    assert "n2: joined as n2" in first.anna("mosctl deploy n2").stdout
    assert "[fd00::2]:7471" in first.sh("mosctl nodes")
    assert "n2: up to date" in first.anna("mosctl deploy n2").stdout
