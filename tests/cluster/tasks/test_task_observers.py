"""What other processes see of tasks is what a fast run at home could have shown."""

import pytest

from lab import ROOT
from task_cases import COMMITTED, DISCARDED, FAILED, RUNS_TO_CATCH, SEEDS, SOME_COMMITTED, TOOLS, Case, TaskLab, case

OBSERVED = f"python3 -IS {TOOLS}/observed_work.py"

RECORDS = r"""echo 'syswrite STDOUT, "\@$ARGV[0]\n" . "$ARGV[0]" x 150 . "\n" for 1 .. 800' > ../records
    each 4 4 'exec perl ../records $0' | { sleep 1; paste - -; } | sort | uniq -c"""
# Prints the key, offset and length of the record that it has appended.
ADD = r"""cat > ../add <<'E'
import os, sys
record = f"<result of {sys.argv[1]}>".encode()
pack = os.open("pack", os.O_WRONLY | os.O_APPEND) if sys.argv[2] != "inherited" else 3
before = os.fstat(pack).st_size if sys.argv[2] == "size" else None
os.write(pack, record)
print(sys.argv[1], before or os.lseek(pack, 0, os.SEEK_CUR) - len(record), len(record))
E
echo PACK > pack
look_up() { sort | while read key at size; do tail -c +$((at + 1)) pack | head -c $size; done; rm pack; }
"""
# The other process acts once the task has computed for a while. A run at home waits for it.
LATE = """late() {{ {{ [ -z "$run" ] || sleep 0.3; {other}; }} & [ -n "$run" ] || wait; "$@"; wait; }}
"""
CASES = [
    case("records-in-a-pipe", COMMITTED, RECORDS),
    case("offset-of-append", SOME_COMMITTED, ADD + "each 8 4 'burn 0.05; python3 -IS ../add $0 offset' | look_up"),
    case("offset-of-append-after-a-change", DISCARDED, ADD + "one ': > a; python3 -IS ../add 1 offset' | look_up"),
    case("update-under-a-lock-that-is-renamed", DISCARDED,
         "echo 1 > n; one 'set -C; { read n < n; echo $((n + 1)); } > n.lock; mv n.lock n'; cat n"),
    case("size-before-append", SOME_COMMITTED, ADD + LATE.format(other="echo other >> pack") +
         "late one 'python3 -IS ../add 1 size; burn 0.6' | look_up"),
    case("offset-in-inherited-file", SOME_COMMITTED, ADD + LATE.format(other="echo other >> pack") +
         "late one 'python3 -IS ../add 1 inherited; burn 0.6' 3>> pack | look_up"),
    # Without an option cat uses copy_file_range(2), which does not lock the offset: a plain run would lose lines.
    case("interpreters-share-an-output-file", COMMITTED, """echo 'print("line")' > ../say
        each 8 4 'cat -s ../say; python3 -IS ../say; perl -le "print 1"' > out; sort -o out out"""),
    case("copies-into-an-inherited-file", COMMITTED, "seq 9 > in; each 3 1 'echo $0; cat in' > out"),
    case("stdio-shares-files", COMMITTED, """echo > log; seq 99 > in
        each 8 4 'echo first >&2; wc -l < in; cksum in >> log; burn 0.05' > out 2>&1; sort -o out out"""),
    case("size-of-inherited-file", SOME_COMMITTED, """echo > log
        each 1 1 'echo record; stat -Lc %s /dev/fd/3 3>&1 >> sizes; burn 0.6' >> log &
        [ -z "$run" ] && wait || sleep 0.3; size=$(stat -c %s log); echo other >> log; wait
        [ $(cat sizes) = $((size == 1 ? 14 : 8)) ] && rm log sizes"""),
    case("offset-in-a-file-inherited-twice", DISCARDED, """echo > log
        in_perl 'syswrite STDERR, "a"; syswrite STDOUT, "b"; print sysseek STDOUT, 0, 1' >> log 2>> log"""),
    case("change-after-output-that-fits", COMMITTED, "echo > in; one 'seq 9000 && rm in' | cksum"),
    case("change-after-output-that-nobody-gets", DISCARDED, "echo > in; one 'seq 35000 && rm in' | head -n1"),
    case("output-that-nobody-gets-fails", COMMITTED, """echo > f
        { one 'echo > g; exec seq 35000'; echo $? > status; } | head -n1; cat status"""),
    case("output-under-a-lock", DISCARDED, "one 'mkdir lock; echo alone; rmdir lock' | cat"),
    case("output-beside-temporary-files", COMMITTED,
         "one 't=$(mktemp -d); seq 999 > scratch; echo busy; rm -r $t scratch' | cat"),
    case("time-from-the-clock", COMMITTED, """one 'echo > old; echo > stamp; burn 0.05
        touch -d $(date +@%s.%N) stamp; burn 0.05; echo > new'; ls -t"""),
    case("consumer-removes-inputs", COMMITTED, """for i in $(seq 12); do seq 99999 > in$i; done; ls in* |
        $run xargs -n4 -P3 task -c 'for f; do gzip -n1 < $f > $f.gz && echo $f; done' - | perl -nle unlink"""),
    case("directory-swapped-in", COMMITTED, """mkdir out; one '[ -x out/run ] ||
        { mkdir new && echo true > new/run && rm -r out && mv new out && chmod +x out/run; }'"""),
    case("newest-file-is-the-last", COMMITTED, """each 2 2 'mkdir $0; touch $0/started
            for step in 9 1 8 2; do burn 0.02; echo $step > $0/$step; done'
        for d in 1 2; do ls -t $d; find $d -type f -newer $d/started | wc -l; done"""),
    case("second-make-has-nothing-to-do", COMMITTED, r"""mkdir a b
        printf 'SHELL = task\nall: a.tar b.tar\n%%.tar: %%\n\t@t=$$(mktemp $*/XXXX); rm $$t; burn 0.02' > Makefile
        printf '; tar --mtime=@0 -cf $@ $*; cksum $@ > $@.sum\n' >> Makefile
        $run make -j2; make -q a.tar b.tar; echo $?"""),
    case("seen-file-is-newer-than-what-came-before", COMMITTED, """one 'echo > a; cat a; burn 0.6' & sleep 0.3
        touch between; [ ! -e a ] || rm between; wait; [ ! -e between ] || find between -newer a; rm -f between"""),
    case("git-sees-a-clean-tree", COMMITTED, """cd $(mktemp -d); seq 300 | xargs touch -d yesterday
        git init -q 2> /dev/null; git add .; git -c user.name=u -c user.email=u@example.org commit -qm first
        one 'git diff-index --quiet HEAD && echo clean'; rm -rf $PWD"""),
    case("git-accepts-a-checkout", DISCARDED, """cd $(mktemp -d); git init -q 2> /dev/null; echo 1 > f; git add f
        git -c user.name=u -c user.email=u@example.org commit -qm first; echo 2 > f; git diff > patch; rm f .git/index
        one 'git reset -q --hard'; git apply --index patch; cat f; rm -rf $PWD"""),
    case("listing", SOME_COMMITTED, LATE.format(other="mkdir runs/$(ls runs | wc -l)-other") +
         "mkdir runs; late one 'mkdir runs/$(ls runs | wc -l)-task; burn 0.6'; ls runs | cut -c1; rm -r runs"),
    case("proc-file-spliced", COMMITTED, """cat > ../copy <<'E'
import os, shutil
shutil.copyfile("/proc/filesystems", "a")
source, (out, into) = os.open("/proc/filesystems", os.O_RDONLY), os.pipe()
while size := os.splice(source, into, 100):
    os.write(1, os.read(out, size))
print(os.stat("/proc/version").st_size)
E
        one 'python3 -IS ../copy'"""),
]


@pytest.fixture(scope="module", autouse=True)
def program(task_lab: TaskLab) -> None:
    task_lab.lab.write("n1", f"{TOOLS}/observed_work.py",
                       (ROOT / "tests/cluster/programs/observed_work.py").read_text())


@pytest.mark.gate
@pytest.mark.all_parameters
@pytest.mark.parametrize("one", CASES)
def test_same_as_without_tasks(task_lab: TaskLab, one: Case) -> None:
    task_lab.check(one)


@pytest.mark.gate
def test_overwriting_without_reading_is_no_conflict(task_lab: TaskLab) -> None:
    task_lab.compare("""for _ in new old; do each 6 6 'perl -e "open F, q(>log); print F 1"; burn 0.1'; done""",
                     COMMITTED)
    assert [one for one in task_lab.log.attempts() if one.state == DISCARDED] == []


@pytest.mark.gate
@pytest.mark.parametrize("seed", SEEDS)
def test_a_consumer_a_collector_and_an_appender_see_a_fast_run(task_lab: TaskLab, seed: int) -> None:
    task_lab.clear()
    output, errors = task_lab.start(f"""{OBSERVED} prepare {seed}; {OBSERVED} append &
        each 8 3 'exec {OBSERVED} work {seed} $0' | {OBSERVED} consume; touch ended; wait""").communicate(timeout=120)
    assert (output, errors) == ("", ""), task_lab.log.attempts()
    committed = [one.pid for one in task_lab.log.outcomes() if one.state == COMMITTED]
    assert task_lab.out(f"{OBSERVED} collect {seed} {' '.join(committed)} 2>&1 || true") == ""
    attempts = task_lab.log.attempts()
    assert len(committed) >= 4 and FAILED not in {one.state for one in attempts}, (
        attempts, task_lab.out("mosstat --last"))


def test_a_stalled_terminal_holds_up_only_its_writer(task_lab: TaskLab) -> None:
    stall = """import os, pty, subprocess, sys
master, terminal = pty.openpty()
job = subprocess.Popen(sys.argv[1:], stdin=subprocess.DEVNULL, stdout=terminal, stderr=subprocess.DEVNULL)
print(len(os.read(master, 1)), flush=True)
print(job.wait())"""
    for _ in range(RUNS_TO_CATCH):
        task_lab.clear()
        task_lab.lab.write("n1", f"{TOOLS}/stall.py", stall)
        job = task_lab.start(f"""python3 {TOOLS}/stall.py $run sh -c 'task -c "echo > f; seq 40000; :"; exit $?'""")
        assert job.stdout.readline() == "1\n"
        is_task = not task_lab.lab.processes("n1", ["seq"])
        assert task_lab.result(task_lab.start("one 'echo > g'"))[1] == "status 0"
        task_lab.out("pkill -KILL -x task; pkill -x seq; true")
        assert job.communicate(timeout=30)[0] == "137\n"
        if is_task:
            break
    assert is_task and task_lab.out("ls") == "f\ng"


def test_a_change_discards_a_task_before_its_end(task_lab: TaskLab) -> None:
    for _ in range(RUNS_TO_CATCH):
        task_lab.clear()
        job = task_lab.start("""echo 1 > in; one 'read n < in; spin -c "until [ $n = 2 ]; do :; done"; echo $n'""")
        if task_lab.wait_for_spin() == "n2":
            break
        task_lab.out("pkill -x spin")
        job.communicate(timeout=20)
    task_lab.out("echo 2 > in")
    assert job.communicate(timeout=20) == ("2\n", "")
