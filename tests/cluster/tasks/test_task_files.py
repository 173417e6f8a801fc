"""What a task sees of home's files, and what its commit leaves there."""

import pytest

from task_cases import COMMITTED, DISCARDED, Case, TaskLab, case

SMALL = "mkdir m; mount -t tmpfs -o size=256k,nr_inodes=20 small m"
FSTATFS = "$s = q( ) x 120; syscall 138, 0, $s; print join q( ), (unpack q(q*), $s)[0, 1, 10]"  # type, size, flags
UNNAMED = "sysopen F, q(/tmp), 020200002, 0600 or print $!; print F q(text); seek F, 0, 0"  # O_TMPFILE | O_RDWR
CASES = [
    case("names", COMMITTED, """echo old > f; exec 5< f
        one 'mkdir -p a/b; echo new > f; cp f a/g; mv a/g a/b/h; ln -s f l; chmod 600 f; ls -R' 5<&-; cat <&5"""),
    case("replaced-while-open", COMMITTED, "echo old > f; exec 5< f; one 'echo new > g; mv g f' 5<&-; cat <&5"),
    case("odd-names", COMMITTED, r"""one 'touch -- "a b" -c "$(printf "d\ne\377")" $(printf %0255d 1); ls -b'"""),
    case("name-too-long", DISCARDED, "one 'touch $(printf %0256d 1); true'"),
    case("hard-link", COMMITTED, "echo 1 > f; ln f g; one 'echo 2 >> f; cat g'"),
    case("hard-link-read", COMMITTED, "echo 1 > f; ln f g; one '[ f -ef g ] && stat -c %h f; tar c f g | wc -c'"),
    case("hard-link-changed", COMMITTED,
         "echo 1 > f; ln f g; one 'ls g; chmod 600 f; stat -c %a g'; "
         "one 'stat -c %h g; rm f; stat -c %h g'"),
    case("hard-link-made", COMMITTED, "one 'echo 1 > f; ln f g; echo 2 >> g; cat f; stat -c %h f'"),
    case("directory-renamed", DISCARDED,
         "mkdir -p a/b; echo 1 > a/b/f; one 'cd a/b; mv ../../a ../../c; cat f; pwd -P'"),
    case("tree-removed", COMMITTED, "mkdir -p a/b/c; touch a/f a/b/g; one 'rmdir a; rm -r a; mkdir a; ls -R'"),
    case("directory-gone", DISCARDED, "mkdir d; cd d; rmdir ../d; mkdir ../d; one 'touch f; true'"),
    case("listing-order", COMMITTED, "touch $(seq 900); one 'ls -f' > ../seen; ls -f | cmp - ../seen"),
    case("times", COMMITTED, """one 'echo > a; cp -p a d; touch -d 2001-01-01 b; cp -p b c
        ln -s a l; touch -hd @5 l'; stat -c %y a d | uniq | wc -l; stat -c %x c; stat -c %y b c l"""),
    case("times-in-order", COMMITTED, """for i in 1 2 3 4 5 6; do
        $run sh -c ': > a; task -c "echo > b"; : > c'; find a -newer b; find b -newer c; done"""),
    case("times-of-appended", COMMITTED, "one 'echo >> a; echo > b; cat b'; find a -newer b"),
    case("times-kept", COMMITTED, "touch -d @7 a b c; one 'mv a d; chmod 600 b; : >> c'; stat -c %Y b c d"),
    case("times-renewed", COMMITTED, "touch -d @7 a b c; one 'touch a; : > b; echo >> c'; find . -mtime +1"),
    case("times-of-directory", COMMITTED, "mkdir d; touch d/f; touch -d @7 d/f d; one 'cp -a d e'; stat -c %Y e e/f"),
    case("stat", COMMITTED, """seq 9999 > f; show='stat -c "%i %s %b %o %h %u %g %y %z" f /etc/passwd'
        one "$show" > ../seen; sh -c "$show" | diff - ../seen"""),
    case("birth", COMMITTED, "echo > f; one 'stat -c %w f' > ../seen; stat -c %w f | diff - ../seen"),
    case("statfs", DISCARDED, "one 'stat -fc \"%T %b %S %l\" m'; one 'df m'", as_root=SMALL),
    case("fstatfs", COMMITTED, f"touch m/f; in_perl '{FSTATFS}' < m/f; in_perl '{FSTATFS}' < /etc/passwd",
         as_root=f"{SMALL} -o noexec"),
    case("unnamed-file", COMMITTED, f"in_perl '{UNNAMED}; print <F>, (stat F)[2, 3, 7], <* .*>'"),
    case("unnamed-file-on-overlay", DISCARDED, f"in_perl '{UNNAMED.replace('/tmp', '.')}'"),
    case("unnamed-file-linked", DISCARDED,
         f"in_perl '{UNNAMED}; @a = (-100, q(/proc/self/fd/) . fileno F, -100, q(f), 0x400); print syscall 265, @a'"),
    case("previous-directory", DISCARDED, """export OLDPWD=$PWD/m; one 'mountpoint m; stat -c %d . m | uniq | wc -l'""",
         as_root=SMALL),
    case("stale-pwd", COMMITTED, "$run perl -e '$ENV{PWD} .= q(/m); system qw(task -c pwd)'", as_root=SMALL),
    case("sparse", (COMMITTED, DISCARDED), "one 'truncate -s 64M f; echo end >> f'; du -m f; one 'cp f g'; du -m g"),
    case("holes", COMMITTED, """one 'truncate -s 128K f; stat -c %b f
        dd if=/bin/sh of=f bs=5K seek=9 count=1 status=none
        stat -c %b f; truncate -s 46K f; stat -c %b f; fallocate -l 80K f; stat -c %b f'"""),
    case("large", COMMITTED, "seq 2000000 > f; one 'tac f > g; tail -c 9 f'"),
    case("new-program", COMMITTED, "one 'cp /bin/echo e; ./e a; echo ./e b > s; ./s; chmod +x s; ./s'"),
    case("running-program", DISCARDED, "cp /bin/sh s; $run ./s -c 'task -c \"echo >> s; true\"; :'", installed=True),
    case("umask", COMMITTED, "for u in 0 027 277; do umask $u; one 'umask; echo > f$0; mkdir d$0' $u; done"),
    case("umask-inside", COMMITTED, "umask 077; one 'umask 0; echo > f; mkdir d; stat -c %a f d'"),
    case("read-only-modes", COMMITTED, """one 'exec 3> f; chmod 0 f; echo late >&3; cat f
        mkdir d; echo > d/f; chmod 500 d; rm d/f; true'"""),
    case("others-files", DISCARDED, """one 'cat secret; echo >> open; chmod 777 open; touch open; ls closed
        rm -f sticky/f; chown 0 .; test -w open; echo $?; stat -c %u:%g secret open'""",
         as_root="""echo s > secret; chmod 600 secret; echo o > open; chown 7:8 open
        mkdir -m 700 closed; mkdir -m 1777 sticky; touch sticky/f"""),
    case("others-writable-file", DISCARDED, "one 'echo new > f; touch g; touch -d @1 g; mv g h; rm i; true'",
         as_root="touch f g i; chmod 666 f g i"),
    case("groups", (COMMITTED, COMMITTED, DISCARDED, COMMITTED),
         """run="setpriv --reuid 1000 --regid 1000 --groups 20,30 $run"
        one 'id -G'; one 'cat f; echo > d/g; mkdir d/e; stat -c "%g %a" d/*'; one 'echo > h; chgrp 30 h; true'
        run=$(echo "$run" | sed s/20,30/30/); one 'cat f; true'""", user=0, installed=True,
         as_root="echo 1 > f; mkdir d; chgrp 20 f d; chmod 640 f; chmod 2770 d"),
    case("acl", (COMMITTED, DISCARDED, DISCARDED),
         "one 'cat granted denied; true'; one 'getfacl -n granted'; one 'ls -l granted | cut -c-11'",
         as_root="echo g > granted; echo d > denied; setfacl -m u:1000:r,o::- granted; setfacl -m u:1000:- denied"),
    case("default-acl", DISCARDED, """mkdir d; setfacl -dm u:7:rwx,o::- d
        one 'echo > d/f; mkdir d/e; stat -c %a d/*'; one 'cp -p d/f g'; one 'echo > h; setfacl -m u:8:rw h'
        getfacl -n d/* g h"""),
    case("xattr", (COMMITTED, DISCARDED, DISCARDED, COMMITTED),
         """echo > f; setfattr -n user.a -v 1 f; one 'getfattr -d f'; one 'cp -a f g'
        one 'setfattr -n user.b -v 2 f; setfattr -x user.a f; getfattr -d f'; one 'echo 2 > f'; getfattr -d f g"""),
    case("setuid", DISCARDED, "one './id -u'", as_root="install -m 4755 /usr/bin/id id"),
    case("read-only-mount", COMMITTED, "one 'echo > m/g; echo >> m/f; rm -f m/f; mkdir m/d; test -w m; echo $?'",
         as_root=f"{SMALL}; install -o 1000 /dev/null m/f; mount -o remount,ro m"),
    case("noexec-mount", COMMITTED, "cp /bin/echo m; one 'm/echo ran; true'", as_root=f"{SMALL} -o noexec"),
    case("full-disk", DISCARDED, "one 'head -c 1M /dev/zero > m/f; echo $?'", as_root=SMALL),
    case("full-of-inodes", DISCARDED, "one 'cd m; touch $(seq 30); echo $?'", as_root=SMALL),
    case("exdev", COMMITTED, """echo 1 > f
        one 'perl -e "rename q(f), q(m/f) or print qq(\\$!\\n)"; mv f m/g; mkdir d; mv d m'""", as_root=SMALL),
    case("exdev-bind-mount", (COMMITTED, COMMITTED, DISCARDED),
         "echo 1 > f; one 'ln f b/g; true'; one 'mv f b'; one 'rmdir b; true'",
         as_root="mkdir -m 777 a b; mount --bind a b"),
    case("one-directory-twice", DISCARDED,
         "echo 0 > a/f; one 'echo 1 > a/f; cat b/f'; one 'echo 2 > a/g; cat b/g; true'",
         as_root="mkdir -m 777 a b; mount --bind a b"),
    case("one-file-system", DISCARDED, "touch m/f; one 'find . -xdev'; one 'mountpoint m; true'", as_root=SMALL),
    case("shared-memory", COMMITTED, "echo 1 > /dev/shm/f; one 'cp /dev/shm/f /dev/shm/g; :'; mv /dev/shm/[fg] ."),
    case("devices", COMMITTED, "one 'head -c 9 /dev/zero | cksum; head -c 9 /dev/urandom | wc -c; echo > /dev/null'"),
    case("fsync", COMMITTED, "one 'echo 1 | dd of=f conv=fsync status=none; sync f .'"),
]


@pytest.mark.gate
@pytest.mark.all_parameters
@pytest.mark.parametrize("one", CASES)
def test_same_as_without_tasks(task_lab: TaskLab, one: Case) -> None:
    task_lab.check(one)
