"""What cannot be checkpointed or restarted is said in one line, and nothing is harmed or gained."""

import hashlib
import json
import re
import struct

import pytest

from kept_commands import COUNTED, Desk
from lab import TERMINAL, wait_until


def finishes_well(desk, job):
    desk.run("touch more go")
    assert job.wait(timeout=20) == 0
    assert desk.read("out") == COUNTED


@pytest.mark.gate
def test_a_changed_file_stops_the_restart_with_its_name(desk):
    desk.run("echo input > 'in put'")
    job = desk.start_counting(redirections="> out 3< 'in put'")
    desk.checkpoint()
    desk.count_on()
    desk.kill(job)
    desk.run("cp -p 'in put' old; echo INPUT > 'in put'; touch -r old 'in put'")
    assert desk.refused("mosrun -R ckpt").startswith(f"mosrun: {desk.path}/in put has changed since the checkpoint")
    assert desk.read("out") == COUNTED[:-4]
    desk.run("cp old 'in put'")
    finishes_well(desk, desk.start("exec mosrun -R ckpt"))


def test_a_file_that_another_process_writes_too_is_not_cut_back(desk):
    other = desk.start("exec 3>> log 4>> out; echo ready; exec sleep 100")
    other.stdout.readline()
    job = desk.start_counting(redirections=">> out 3>> log")
    desk.checkpoint()
    desk.count_on()
    desk.kill(job)
    desk.run("echo theirs >> log")
    # As standard output such a file is like a pipe.
    assert desk.out("touch go; mosrun -R ckpt").startswith("51\n")
    assert desk.read("log") == "theirs\n"
    assert desk.read("out") == COUNTED[:-4]


def test_a_file_is_not_cut_back_under_a_writer_that_has_come_since(desk):
    desk.checkpointed_count()
    desk.start("exec 3>> out; echo ready; exec sleep 100").stdout.readline()
    said = desk.refused("mosrun -R ckpt")
    assert "/out has changed since the checkpoint, and another process is writing it" in said


@pytest.mark.parametrize("before, why", [
    ("import socket; s = socket.create_server(('127.0.0.1', 0))", r"process \d+ \(python3\) has a network socket"),
    ("import ctypes; ctypes.CDLL(None).inotify_init()", r"process \d+ \(python3\) uses inotify"),
    ("import os; os.system('sleep 20 >&- 2>&- &')", r"process \d+ \(sleep\) has outlived its parent"),
    ("import os; os.openpty()", r"process \d+ \(python3\) has the device /dev/p\S+ open"),
    ("import socket; s = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET); s.connect('/run/drover/migrated.sock')",
     "CRIU: .*socket.*"),
], ids=["tcp", "inotify", "orphan", "terminal", "unix"])
def test_what_cannot_be_dumped_is_said_once(desk, before, why):
    desk.write("count.py", before + desk.read("count.py"))
    job = desk.start_counting("-A 0.01", stderr=TERMINAL)
    pid = desk.first()
    assert re.fullmatch(f"mosrun: {pid}: cannot checkpoint: {why}\n", job.stderr.readline())
    assert re.fullmatch(f"mosctl: {pid}: cannot checkpoint: {why}", desk.refused(f"mosctl checkpoint {pid}"))
    assert re.search(why, desk.out(f"mosps --why {pid}"))
    finishes_well(desk, job)
    assert job.stderr.read() == ""


def test_a_pipe_from_outside_that_brings_data_is_an_obstacle(desk):
    desk.start("yes | mosrun -C ckpt python3 count.py 3<&0 < /dev/null > out")
    desk.await_text("out", "50\n")
    assert "shares descriptor 3 with a process outside the job" in desk.refused(f"mosctl checkpoint {desk.first()}")


def test_a_full_disk_costs_neither_the_job_nor_its_checkpoints(desk):
    desk.lab.exec("n1", ["sh", "-c", f"mkdir {desk.path}/ckpt; mount -t tmpfs -o size=32m,uid=1000 x {desk.path}/ckpt"])
    job = desk.start_counting()
    desk.checkpoint()
    desk.run("cat /dev/zero > ckpt/filler; truncate -s -1M ckpt/filler")
    pid = desk.first()
    assert desk.refused(f"mosctl checkpoint --stop {pid}") == \
        f"mosctl: {pid}: cannot checkpoint: {desk.path}/ckpt: No space left on device"
    assert desk.out("ls ckpt").split() == \
        ["checkpoint-1", "checkpoint.changes", "checkpoint.lock", "checkpoint.log", "filler"]
    finishes_well(desk, job)


def test_the_checkpoint_before_a_damaged_one_is_used(desk):
    job = desk.start_counting()
    desk.checkpoint()
    desk.count_on()
    desk.checkpoint("--stop")
    job.wait(timeout=20)
    desk.run("printf x | dd of=ckpt/checkpoint-2/pages-1.img bs=1 seek=9999 conv=notrunc; touch go")
    said = desk.run("mosrun -R ckpt").stderr.splitlines()[0]
    assert said == f"mosrun: {desk.path}/ckpt/checkpoint-2/pages-1.img is damaged; using the checkpoint before it"
    assert desk.read("out") == COUNTED
    assert desk.checkpoints() == [1]
    desk.run("truncate -s -1 ckpt/checkpoint-1/manifest; rm ckpt/checkpoint.lock")  # or it has finished
    assert desk.refused("mosrun -R ckpt") == f"mosrun: {desk.path}/ckpt/checkpoint-1: its manifest is damaged"


def test_the_directories_and_jobs_of_other_users_are_refused(desk):
    job = desk.start_counting()
    pid = desk.first()
    desk.checkpoint()
    desk.run("chmod -R a+rwX .")
    stranger = Desk(desk.lab, user=1001)
    assert "not allowed to checkpoint this job" in stranger.refused(f"mosctl checkpoint {pid}")
    desk.kill(job)
    for who in (stranger, Desk(desk.lab, user=0)):
        for command in (f"mosrun -R {desk.path}/ckpt", f"mosrun -C {desk.path}/ckpt true"):
            assert who.refused(command) == f"mosrun: {desk.path}/ckpt: belongs to another user"


def test_no_checkpoint_is_taken_of_a_child_with_more_rights(desk):
    desk.lab.exec("n1", ["install", "-m", "4755", "/bin/sleep", f"{desk.path}/rootsleep"])
    desk.start("exec mosrun -C ckpt sh -c './rootsleep 100; :'")
    wait_until(lambda: desk.run("pgrep -u root -x rootsleep", check=False).returncode == 0, what="it runs as root")
    assert "cannot checkpoint" in desk.refused(f"mosctl checkpoint {desk.first()}")
    assert desk.out("find ckpt -name '*.img'") == ""


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, content):
    if isinstance(content, int):
        return varint(number << 3) + varint(content)
    return varint(number << 3 | 2) + varint(len(content)) + content


def test_edited_images_give_no_more_rights(desk):
    """A field that is appended to a protobuf message overrides, or adds to, the one before."""
    desk.checkpointed_count()
    directory = f"{desk.path}/ckpt/checkpoint-1"
    name = desk.out(f"cd {directory}; ls core-*.img")
    core, manifest = (desk.run(f"cat {directory}/{one}", text=False).stdout for one in (name, "manifest"))
    credentials = b"".join(field(number, 0) for number in (1, 2, 3, 4, 5, 6, 7, 8, 14))
    # The permitted and the effective set, each of two words of 0.
    record = core[12:].replace(b"\x50\x00\x50\x00\x58\x00\x58\x00", b"\x50\x7f\x50\x7f\x58\x7f\x58\x7f")
    assert record != core[12:]
    record += field(5, field(10, credentials))
    edited = core[:8] + struct.pack("<I", len(record)) + record
    manifest = manifest[:-32].replace(hashlib.sha256(core).digest(), hashlib.sha256(edited).digest())
    desk.run(f"cat > {directory}/{name}", input=edited, text=False)
    desk.run(f"cat > {directory}/manifest", input=manifest + hashlib.sha256(manifest).digest(), text=False)
    desk.run("mkdir .criu; echo action-script $PWD/script | tee .criu/default.conf > criu.conf; "
             "printf '#!/bin/sh\\ntouch %s/ran' $PWD > script; chmod +x script")
    again = desk.start("HOME=$PWD CRIU_CONFIG_FILE=$PWD/criu.conf exec mosrun -R ckpt")
    pid = desk.first()
    desk.await_text("out", "99\n")
    status = dict(line.split(":", 1) for line in desk.read(f"/proc/{pid}/status").splitlines())
    assert {*status["Uid"].split(), *status["Gid"].split(), *status["Groups"].split()} == {"1000"}
    assert {int(status[name], 16) for name in ("CapInh", "CapPrm", "CapEff", "CapAmb")} == {0}
    assert int(status["CapBnd"], 16) == int(desk.out("grep CapBnd /proc/self/status").split()[1], 16)
    assert desk.read(f"/proc/{pid}/uid_map").split() == ["1000", "1000", "1"]
    finishes_well(desk, again)
    desk.run("! test -e ran")


def test_a_job_stays_away_while_home_has_no_room_for_it(lab):
    desk = Desk(lab(2))
    desk.start_counting()
    pid = desk.first()
    desk.move(pid, "n2")
    wait_until(lambda: desk.processes()[0]["rss_bytes"] > 0, what="its size is known")
    desk.lab.exec("n1", ["sh", "-c", "sed 's/^MemAvailable:.*/MemAvailable: 1024 kB/' /proc/meminfo > /run/meminfo && "
                         "mount --bind /run/meminfo /proc/meminfo"])
    assert re.search(r"needs \d+ MB at home, where 1 MB are available", desk.refused(f"mosctl checkpoint {pid}"))
    assert desk.processes()[0]["moves"] == 1
    assert json.loads(desk.out("mosstat --checkpoints --json"))[0]["failed"] == 1


def test_without_criu_the_start_says_what_to_install(lab):
    desk = Desk(lab(1))
    desk.lab.exec("n1", ["rm", "-f", "/usr/local/sbin/criu", "/usr/sbin/criu"])
    assert "checkpoints need CRIU 4.1.1 or later: install" in desk.refused("mosrun -C ckpt touch ran")
    desk.run("! test -e ran && ! test -e ckpt && mosrun true")


@pytest.mark.parametrize("arguments, words", [
    ("-A 1 true", "-A requires -C"), ("-C d -A 1m true", "-A: 1m: not a number of minutes"),
    ("-C d -A -1 true", "-A"), ("-C d -A nan true", "-A: nan"), ("--on-loss=restart true", "requires -C"),
    ("-R d true", "true: -R takes no program"), ("-R d -C d", "mutually exclusive"), ("-C '' true", "invalid value"),
    ("-R nowhere", "nowhere: No such file or directory"), ("-R .", "has no checkpoint"),
    ("-C count.py true", "count.py"), ("--force -C d true", "--force requires -R"),
])
def test_wrong_options_get_one_line(desk, arguments, words):
    assert words in desk.refused(f"mosrun {arguments}")
