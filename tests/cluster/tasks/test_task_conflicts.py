"""Tasks that meet each other, or processes at home."""

import pytest

from task_cases import COMMITTED, DISCARDED, SOME_COMMITTED, SOME_DISCARDED, SPIN, Case, TaskLab, case

SOURCES = "for i in 1 2 3 4 5 6; do echo \"int f$i(void) { return $i; }\" > $i.c; done; touch -d 2020-01-01 *.c\n"
CASES = [
    case("pipeline", COMMITTED, "each 4 4 'seq $0 9999 | sort -r | gzip -n > $0.gz'"),
    case("chain", COMMITTED, "echo 0 > n; each 12 1 'echo $(($(cat n) + 1)) > m; mv m n'; cat n"),
    case("changed-meanwhile", COMMITTED, "for i in 1 2 3 4 5 6; do echo $i > f; one 'cat f; ls'; touch g$i; done"),
    case("changed-by-parent", COMMITTED,
         """$run sh -c 'for i in 1 2 3 4 5 6; do echo $i > f; task -c "cat f; ls"; : > g$i; done'"""),
    case("changed-with-old-time", COMMITTED, "for i in 1 2 3; do echo $i > f; touch -d @9 f; one 'cat f'; done"),
    case("changed-through-mapping", SOME_COMMITTED, """echo 0 > f; $run python3 -c 'if 1:
        import mmap, os, subprocess, time
        shared = mmap.mmap(os.open("f", os.O_RDWR), 0)
        for digit, age in zip(b"1234", (0, 3, 0, 0)):
            shared[0] = digit
            time.sleep(age)
            subprocess.run(["task", "-c", "cat f"])'"""),
    case("directory-replaced", COMMITTED, """for i in 1 2 3; do
        mkdir -p d/e; echo $i > d/e/f; ln -sfn old$((i - 1)) l; one 'cat d/e/f l/e/f; true'; mv d old$i; done"""),
    case("rights-withdrawn", COMMITTED, """mkdir d; echo 1 > d/f
        for mode in 700 600 500 100; do chmod $mode d; one 'cat d/f; ls d; touch d/g; rm d/g; true'; done"""),
    case("pids", COMMITTED, """each 12 4 'echo > a.$$; sh -c "echo > b.\\$\\$"; true'; ls | wc -l; rm a.* b.*"""),
    case("low-bits-of-pids", COMMITTED, """each 8 1 'sh -c "echo \\$((\\$\\$ % 256))"; true' | sort -u | wc -l"""),
    case("temporary-files", COMMITTED, "each 8 4 't=$(mktemp); echo $0 > $t; cp $t $0; rm $t'"),
    case("append", COMMITTED, ": > log; each 20 4 'echo $0 >> log'; sort -no log log"),
    case("append-creates", COMMITTED, "each 20 4 'echo $0 >> log'; sort -no log log"),
    case("append-inherited", COMMITTED, "each 20 4 'echo $0' >> log; sort -no log log"),
    case("shared-offset", COMMITTED, "each 20 4 'echo $0' > log; sort -no log log"),
    case("append-beside-home", COMMITTED, """: > log; (for i in $(seq 100 160); do echo $i >> log; sleep 0.01; done) &
        each 20 4 'echo $0 >> log'; wait; sort -no log log"""),
    case("append-then-read", COMMITTED, "each 5 1 'echo $0 >> log; wc -c < log; stat -c %s log'"),
    case("parts-of-one-file", SOME_COMMITTED,
         "seq 20 > f; each 8 4 'printf x | dd of=f bs=1 seek=$((2 * $0)) conv=notrunc status=none'"),
    case("mkdir-p", SOME_COMMITTED, "each 8 8 'mkdir -p out; echo > out/$0'"),
    case("claim", SOME_COMMITTED,
         "each 4 4 'for i in 1 2 3 4 5; do mkdir claim$i 2>/dev/null && echo $i; done; true' | sort"),
    case("queue", SOME_COMMITTED, """mkdir new done; (cd new; touch 1 2 3 4 5 6)
        each 4 4 'for f in new/*; do mv $f done 2>/dev/null && echo $f; done; true' | sort"""),
    case("input-removed-by-reader", COMMITTED, "touch $(seq 12); each 12 3 'xz -k $0; echo $0' | perl -nle unlink"),
    case("flock", DISCARDED, """echo 0 > n; each 8 4 'flock lock sh -c "read n < n; echo \\$((n + 1)) > n"'; cat n"""),
    case("flock-held-at-home", DISCARDED, "exec 5> lock; flock 5; one 'flock -n lock echo taken; true' 5>&-"),
    case("mkdir-lock", SOME_COMMITTED, """echo 0 > n
        add='until mkdir lock 2>/dev/null; do sleep 0.05; done; read n < n; echo $((n + 1)) > n; rmdir lock'
        for i in $(seq 40); do sh -c "$add"; sleep 0.03; done & each 40 1 "$add"; wait; cat n"""),
    case("wait-for-each-other", SOME_DISCARDED,
         "each 2 2 'touch $0; until [ -e $((3 - $0)) ]; do sleep 0.1; done; echo met'"),
    case("other-process", DISCARDED,
         """one "kill -0 $$ && echo alive; true"; one "test -d /proc/$$ && echo there; true" """),
    case("signal-to-parent", DISCARDED,
         """$run sh -c 'trap "echo told" USR1; task -c "kill -USR1 \\$PPID; true"; :'"""),
    case("signal-to-own-group", DISCARDED,
         """setsid -w $run sh -c 'trap "echo told" USR1; task -c "trap : USR1; kill -USR1 0"; :'"""),
    case("fifo", DISCARDED, "mkfifo p; cat p & one 'echo through > p'; wait"),
    case("orphan", DISCARDED, "one '(sleep 1; echo late) &' | cat"),
    case("recursive-make", SOME_COMMITTED, SOURCES + r"""mkdir a b; mv [123].c a; mv *.c b
        printf '.PHONY: a b\nall: a b\na b:\n\t$(MAKE) -C $@ -f ../rules\n' > Makefile
        printf 'SHELL = task\nlib.a: $(patsubst %%.c,%%.o,$(wildcard *.c))\n\tar rcD $@ $^\n' > rules
        $run make -s -j4; make -q -C a -f ../rules"""),
    case("ccache", COMMITTED, SOURCES + """each 6 3 'ccache gcc -c $0.c'; rm *.o; each 6 3 'ccache gcc -c $0.c'
        ccache --print-stats | grep -E '^(direct_cache_hit|cache_miss)'"""),
]


@pytest.mark.gate
@pytest.mark.parametrize("one", CASES)
def test_same_as_without_tasks(task_lab: TaskLab, one: Case) -> None:
    task_lab.check(one)


def test_a_file_is_newer_than_what_was_made_before_its_commit(task_lab: TaskLab) -> None:
    task_lab.clear()
    job = task_lab.start(f"echo old > data; one 'echo new > data; exec {SPIN}'")
    task_lab.wait_for_spin()
    task_lab.out("cp data report; kill $(pgrep -x task || pgrep -x spin)")
    job.communicate(timeout=60)
    assert task_lab.out("[ report -nt data ] && cat report || cat data") == "new"
