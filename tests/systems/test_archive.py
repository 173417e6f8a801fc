"""The self-contained build on systems that are older and newer than the one that made it."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import ROOT, wait_until
from systems import ANNA, UNITS, System, version_of

# A user whom only SSSD knows.
SSSD = """set -e
echo 'dora:x:5000:5000::/:/bin/sh' >/var/lib/extrausers/passwd
(umask 077; printf '%s\\n' [sssd] domains=test services=nss [domain/test] id_provider=proxy \
  proxy_lib_name=extrausers auth_provider=none >/etc/sssd/sssd.conf)
sed -i 's/^passwd:.*/passwd: files sss/' /etc/nsswitch.conf
systemctl start sssd"""


@pytest.fixture(scope="module")
def systems(boot: Callable[..., list[System]], tree: Path) -> dict[str, System]:
    """The oldest has the archive, and the newest the RPM. Each is a cluster of its own."""
    oldest, newest = boot("oldest", "newest")
    packed = oldest.receive(Path(f"{tree}-x86_64.tar.gz"), "/tmp")
    oldest.anna(f"umask 077; mkdir 'my files' && cd 'my files' && tar -xf {packed} && sudo drover-*/install --init")
    # Debian's rpm knows no packages.
    newest.sh(f"rpm --install --nodeps {newest.receive(Path(f'{tree}.x86_64.rpm'))}")
    assert not any(map(newest.is_active, UNITS))
    newest.sh("mosctl init --start && mosctl check")
    return {"oldest": oldest, "newest": newest}


@pytest.fixture(params=["oldest", "newest"])
def system(systems: dict[str, System], request: pytest.FixtureRequest) -> System:
    return systems[request.param]


def test_every_program_starts_in_a_root_that_has_nothing_else(tree: Path, tmp_path: Path) -> None:
    place = f"/opt/drover/{version_of(tree)}"
    (tmp_path / "opt/drover").mkdir(parents=True)
    subprocess.run(["cp", "-a", tree, f"{tmp_path}{place}"], check=True)
    programs = {path.name for path in tree.glob("libexec/drover/*") if path.is_file() and
                path.read_bytes().startswith(b"\x7fELF")}
    assert {"migrated", "mosrun", "vmbalanced", "criu"} <= programs
    for name in programs:
        assert subprocess.check_output(["chroot", tmp_path, f"{place}/libexec/drover/{name}", "--version"])


def test_every_library_is_listed_with_its_version_and_license(tree: Path) -> None:
    rows = [line.split("\t") for line in (tree / "LIBRARIES").read_text().splitlines()[1:]]
    assert {row[0] for row in rows} == {path.name for path in tree.glob("lib/**/*.so*")} | {"criu", "patchelf"}
    for _, _, version, license_file in rows:
        assert version[0].isdigit() and (tree / license_file).read_bytes()


def test_users_of_sssd_are_known_by_name(system: System) -> None:
    system.sh(SSSD)
    wait_until(lambda: system.sh("getent passwd dora", check=False), what="SSSD answers", every=0.2)
    job = system.popen("mosrun", "cat", user=5000, stdin=subprocess.PIPE)
    wait_until(lambda: "dora" in system.out("mosps"), what="the job is listed", every=0.2)
    assert len(json.loads(system.out("mosps", "--json", "--user", "dora"))) == 1
    job.communicate(timeout=20)


def test_a_job_may_preload_the_libraries_of_its_system(system: System) -> None:
    done = system.anna("LD_PRELOAD='libsystemd.so.0 libkrb5.so.3' mosrun echo fine")
    assert (done.stdout, done.stderr) == ("fine\n", "")


def test_a_job_is_restarted_from_a_checkpoint(system: System) -> None:
    script = "echo $$; until [ -e go ]; do sleep 0.1; done; echo end"
    job = system.popen(*system.login(f"exec mosrun -C ckpt sh -c '{script}' >out"), user=ANNA)
    pid = wait_until(lambda: system.anna("cat out", check=False).stdout.strip(), what="it runs")
    system.anna(f"mosctl checkpoint --stop {pid}")
    job.wait(timeout=20)
    assert system.anna("touch go && mosrun -R ckpt && cat out").stdout.split() == [pid, "end"]


def test_a_kernel_that_is_too_old_is_refused(systems: dict[str, System]) -> None:
    done = systems["oldest"].run("setarch", "x86_64", "--uname-2.6", "/opt/drover/current/install", "--init",
                                 check=False)
    assert done.returncode == 1 and done.stderr.endswith(" is too old: use 6.1 or later\n")


def test_setup_names_what_an_unknown_system_lacks(systems: dict[str, System]) -> None:
    tools = systems["oldest"].receive(ROOT / "tools")
    done = systems["oldest"].run(f"{tools}/setup", "--no-tests", check=False)
    line, = done.stderr.splitlines()
    assert done.returncode == 1 and "g++ 16 or later" in line and "ZeroMQ" in line and "python3" not in line


def test_a_batch_goes_on_when_its_rpm_is_upgraded(systems: dict[str, System], next_tree: Path, tmp_path: Path) -> None:
    version, release = version_of(next_tree).split("-")
    subprocess.run(["rpmbuild", "--quiet", "-bb", "-D", f"_topdir {tmp_path}", "-D", f"_rpmdir {next_tree.parent}",
                    "-D", f"drover_version {version}", "-D", f"drover_release {release}",
                    ROOT / "tools/install/archive/drover.spec"], check=True)
    system = systems["newest"]
    system.anna("cat >lines", input="touch begun; until [ -e upgraded ]; do sleep 0.2; done\necho second\n")
    batch = system.popen(*system.login("mosrun -S 1 lines"), user=ANNA)
    system.anna("until [ -e begun ]; do sleep 0.2; done")
    system.sh(f"rpm --upgrade --nodeps {system.receive(Path(f'{next_tree}.x86_64.rpm'))}; touch ~anna/upgraded")
    assert system.daemon_versions() == {version_of(next_tree)}
    assert (batch.communicate(timeout=30)[0], batch.returncode) == ("second\n", 0)


def test_erasing_the_rpm_stops_the_node_and_keeps_its_keys(systems: dict[str, System]) -> None:
    system = systems["newest"]
    system.sh("rpm --verify --nodeps drover && rpm --erase drover")
    assert not any(map(system.is_active, UNITS))
    assert [line for line in system.inventory() if "/opt/drover" in line or "migrated.service" in line] == []
    system.sh("test -e /var/lib/drover/admin/admin.key")
