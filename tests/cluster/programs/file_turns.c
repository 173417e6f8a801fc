/* Two processes take turns at random file operations, and print what they saw (test_file_model.py).
 *
 *     file_turns make SEED TREE          makes the tree that a run uses up
 *     file_turns mounter UID COMMAND...  as root: runs COMMAND as that user, and mounts for it
 *     file_turns run SEED TREE
 *
 * The first process of a run is the one to be moved; its child stays. The child prints "move PID"
 * now and then, and goes on; before it prints the next it reads a line. At the end both print their
 * notes, each of which begins with the number of its turn. They depend on the seed alone.
 *
 * The turns are made for an answer that is kept too long to show. A process looks at a few names
 * right before it gives up its turn and while it waits; the other changes one of them; the first
 * looks again. Answers are kept only about files that have been left alone for a while, so after a
 * few turns the two go on to another scene. */
#include <grp.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>

#include "file_steps.h"

enum {
  kTurnsInScene = 6,
  kTurnsBetweenMoves = 6 * kTurnsInScene,
  kTurns = 20 * kTurnsBetweenMoves,
  kWatched = 2,
};
enum { kMoved, kStaying };
enum { kForHandover, kForWatched, kForSteps, kForScene };

/* From kMade on, by a flag file. */
typedef enum {
  kPipe,
  kGrowingFile,
  kSignal,
  kLock,
  kSharedWord,
  kMade,
  kRemoved,
  kRenamed,
  kChmodded,
  kWritten,
  kStored,
} Way;
typedef enum { kByStat, kByAccess, kByOpen } Probe;
/* How a turn ends. */
typedef struct {
  Way way;
  Probe probe;
  int one_spelling; /* of the flag's name; with many, an answer about it is newer than the others */
  long delay_us;    /* before the one who waits first looks */
} Handover;

static unsigned seed;
static int me;
static pid_t partner;
static int pipes[2][2]; /* by reader */
static int lock_fd, growing_fd;
static atomic_int* shared_word;
static atomic_int signals;
static long grown;
static int has_thread;
static sem_t work_given, work_done;
static void (*work)(void);

/* Not with every seed: no write of a process that holds a lock is collected. */
static int uses_locks(void) { return seed % 2 == 0; }

/* The same in both processes, whatever they have rolled before. */
static Dice dice_for(int purpose, int number) {
  Dice dice = seed;
  dice = roll(&dice, -1U) ^ ((Dice)number << 32 | (Dice)purpose << 56);
  for (int i = 0; i < 3; i++) dice ^= roll(&dice, -1U);
  return dice;
}

static Handover handover_after(int number) {
  /* Only a write tells the other without a reply from home, which would end all kept answers. */
  static const Way kWrites[] = {kPipe, kPipe, kGrowingFile};
  Dice dice = dice_for(kForHandover, number);
  Handover made = {roll(&dice, kStored + 1), roll(&dice, 3), roll(&dice, 10) == 0,
                   roll(&dice, 3000)};
  if (number % 2 == kMoved && (made.way == kStored || roll(&dice, 4)))
    made.way = PICK(&dice, kWrites);
  else if (made.way == kGrowingFile && number % 2 == kStaying)
    made.way = kPipe;
  if (made.way == kLock && !uses_locks()) made.way = kPipe;
  return made;
}

/* Handing over. */

static Path flag_of(int number, int slashes) {
  char more[64];
  memset(more, '/', sizeof more);
  return path_of("%s/flag%d/%.*sflag", tree, number, slashes % (int)sizeof more, more);
}

static void make_flag(int number) {
  const Way way = handover_after(number).way;
  if (way < kMade) return;
  MUST(mkdir(path_of("%s/flag%d", tree, number).text, 0755));
  if (way == kMade) return;
  const Path path = path_of("%s%s", flag_of(number, 0).text, way == kRenamed ? ".new" : "");
  const int fd = (int)MUST(creat(path.text, way == kChmodded ? 0 : 0644));
  MUST(write(fd, "0", 1));
  MUST(close(fd));
}

static void raise_flag(Way way) {
  const Path flag = flag_of(turn, 0);
  if (way == kMade) MUST(close((int)MUST(creat(flag.text, 0644))));
  if (way == kRemoved) MUST(unlink(flag.text));
  if (way == kRenamed) MUST(rename(path_of("%s.new", flag.text).text, flag.text));
  if (way == kChmodded) MUST(chmod(flag.text, 0644));
  if (way < kWritten) return;
  const int fd = (int)MUST(open(flag.text, O_RDWR));
  if (way == kWritten) {
    MUST(write(fd, "1", 1));
  } else {
    char* mapped = (char*)MUST(mmap(NULL, 1, PROT_WRITE, MAP_SHARED, fd, 0));
    *mapped = '1';
    MUST(munmap(mapped, 1));
  }
  MUST(close(fd));
}

static int reads_one(int fd) {
  char first = 0;
  MUST(pread(fd, &first, 1, 0));
  return first == '1';
}

static int flag_is_raised(const Handover* handover, const char* flag) {
  struct stat file;
  int readable;
  if (handover->way >= kWritten || handover->probe == kByOpen) {
    const int fd = open(flag, O_RDONLY);
    readable = fd >= 0 && (handover->way < kWritten || reads_one(fd));
    if (fd >= 0) MUST(close(fd));
  } else if (handover->probe == kByStat) {
    readable = stat(flag, &file) == 0 && (file.st_mode & S_IRUSR);
  } else {
    readable = access(flag, R_OK) == 0;
  }
  return readable != (handover->way == kRemoved);
}

/* Each turn has a byte of the lock file, which its process holds from the start. */
static void lock_byte(int number, short type) {
  const struct flock range = {.l_type = type, .l_start = number, .l_len = 1};
  MUST(fcntl(lock_fd, F_OFD_SETLKW, &range));
}

static void give_turn(void) {
  const Way way = handover_after(turn).way;
  if (way == kPipe) MUST(write(pipes[!me][1], "", 1));
  if (way == kGrowingFile) MUST(write(growing_fd, "", 1));
  if (way == kSignal) MUST(kill(partner, SIGUSR1));
  if (way == kLock) lock_byte(turn, F_UNLCK);
  if (way == kSharedWord) *shared_word = turn + 1;
  if (way >= kMade) raise_flag(way);
}

static long now_us(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

/* A sleep might be a call to home. */
static void pass_time(long microseconds) {
  const long end = now_us() + microseconds;
  if (me == kStaying) usleep(microseconds);
  while (now_us() < end) sched_yield();
}

static int turn_has_come(const Handover* handover, int polls, int open_flag) {
  char byte;
  struct stat file;
  switch (handover->way) {
    case kPipe:
      if (MUST(read(pipes[me][0], &byte, 1)) == 0) exit(1);
      return 1;
    case kGrowingFile:
      MUST(fstat(growing_fd, &file));
      return file.st_size > grown && ++grown;
    case kSignal:
      return atomic_exchange(&signals, 0);
    case kLock:
      lock_byte(turn - 1, F_WRLCK);
      return 1;
    case kSharedWord:
      return *shared_word == turn;
    default:
      if (open_flag >= 0) return reads_one(open_flag);
      return flag_is_raised(handover, flag_of(turn - 1, handover->one_spelling ? 0 : polls).text);
  }
}

static void await_turn(void) {
  const Handover handover = handover_after(turn - 1);
  const int keeps_open = handover.way >= kWritten && handover.probe != kByOpen;
  const int open_flag = keeps_open ? (int)MUST(open(flag_of(turn - 1, 0).text, O_RDONLY)) : -1;
  if (me == kMoved) pass_time(handover.delay_us);
  for (int polls = 0; !turn_has_come(&handover, polls, open_flag); polls++) {
    /* What this sees depends on the moment, so it is not noted. */
    Dice dice = dice_for(kForWatched, turn - 2);
    const Target watched = some_target(&dice);
    struct stat file;
    if (me == kMoved) fstatat(watched.at, watched.path.text, &file, 0);
    pass_time(200);
  }
  if (keeps_open) MUST(close(open_flag));
}

/* A turn. */

/* The same calls each time for one `number`. */
static void look_at_watched(int number) {
  Dice dice = dice_for(kForWatched, number);
  Target watched[kWatched];
  for (int i = 0; i < kWatched; i++) watched[i] = some_target(&dice);
  struct stat file = {0};
  note_status("stat", watched[0].name, fstatat(watched[0].at, watched[0].path.text, &file, 0),
              &file);
  for (int i = 0; i < 2 * kWatched; i++) look(&watched[i % kWatched], &dice);
  if (slots[0] >= 0) read_pieces(slots[0], "slot", 100, 2);
}

static Path scene_of(int number) { return path_of("%s/scene%d", tree, number / kTurnsInScene); }

static void enter_scene(void) {
  for (unsigned slot = 0; slot < kOwnSlots; slot++) put_in_slot(slot, -1);
  if (scene_fd >= 0) MUST(close(scene_fd));
  scene = scene_of(turn);
  scene_fd = (int)MUST(open(scene.text, O_DIRECTORY));
  MUST(turn % 4 < 2 ? chdir(scene.text) : fchdir(scene_fd));
}

static void take_steps(void) {
  Dice dice = dice_for(kForSteps, turn);
  if (turn >= 2) look_at_watched(turn - 2);
  if (turn % kTurnsInScene < 2) enter_scene();
  const int may_store = me == kStaying || turn % kTurnsBetweenMoves == kTurnsBetweenMoves - 2;
  Dice others = dice_for(kForWatched, turn - 1);
  for (int i = 0; i < kWatched; i++) {
    const Target watched = some_target(&others);
    if (roll(&dice, 6) < (me == kStaying && i == 0 ? 6U : 1U)) change(&watched, &dice, may_store);
  }
  if (me == kMoved && roll(&dice, 6) == 0) change_directory(&dice);
  for (unsigned steps = roll(&dice, 10); steps > 0; steps--) {
    const Target target = some_target(&dice);
    if (roll(&dice, 3))
      use_slot(&dice);
    else
      look(&target, &dice);
  }
  Dice own = dice_for(kForWatched, turn);
  const Target watched = some_target(&own);
  if (roll(&dice, 2)) put_in_slot(0, open_target(&watched, O_RDONLY));
  look_at_watched(turn);
  look_at_watched(turn);
  if (roll(&dice, 4) == 0) write_pieces(slots[kSlots - 1 - roll(&dice, 2)], "shared", &dice);
}

static void wait_on(sem_t* semaphore) {
  while (sem_wait(semaphore) != 0) continue;
}

static void* work_when_told(void* unused) {
  for (;;) {
    wait_on(&work_given);
    work();
    sem_post(&work_done);
  }
  return unused;
}

static void on_either_thread(void (*part)(void), Dice* dice) {
  if (!has_thread || roll(dice, 2)) {
    part();
    return;
  }
  work = part;
  sem_post(&work_given);
  wait_on(&work_done);
}

static void start_thread(void) {
  pthread_t thread;
  MUST(sem_init(&work_given, 0, 0));
  MUST(sem_init(&work_done, 0, 0));
  if (pthread_create(&thread, NULL, work_when_told, NULL) != 0) abort();
  has_thread = 1;
}

static void await_move(void) {
  char line;
  if (MUST(read(STDIN_FILENO, &line, 1)) == 0) exit(1);
}

static void take_turns(void) {
  Dice threads = seed;
  for (turn = me; turn < kTurns; turn += 2) {
    if (turn == kTurns / 3 * 2) start_thread();
    if (turn > 0) on_either_thread(await_turn, &threads);
    if (turn % kTurnsBetweenMoves == 1) {
      if (turn > 1) await_move();
      dprintf(STDOUT_FILENO, "move %d\n", partner);
    }
    on_either_thread(take_steps, &threads);
    on_either_thread(give_turn, &threads);
  }
  if (me == kMoved) await_turn();
}

/* The three commands. */

static void count_signal(int number) { signals += number == SIGUSR1; }

static int open_in_tree(const char* name, int flags) {
  return (int)MUST(open(path_of("%s/%s", tree, name).text, flags));
}

static int run(void) {
  MUST(close_range(kMounter + 1, -1U, 0));
  MUST(chdir(tree));
  slots[kOwnSlots] = open_in_tree("input", O_RDONLY);
  slots[kOwnSlots + 1] = open_in_tree("both", O_RDWR);
  slots[kOwnSlots + 2] = open_in_tree("both", O_RDWR | O_APPEND);
  growing_fd = open_in_tree("growing", O_WRONLY | O_APPEND);
  shared_word = (atomic_int*)MUST(
      mmap(NULL, sizeof *shared_word, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0));
  MUST(pipe(pipes[kMoved]));
  MUST(pipe(pipes[kStaying]));
  MUST(signal(SIGUSR1, count_signal));
  partner = (pid_t)MUST(fork());
  me = partner ? kMoved : kStaying;
  if (me == kStaying) {
    MUST(prctl(PR_SET_PDEATHSIG, SIGKILL));
    partner = getppid();
  }
  MUST(close(pipes[me][1]));
  lock_fd = open_in_tree("lock", O_RDWR);
  for (int number = me; uses_locks() && number < kTurns; number += 2) lock_byte(number, F_WRLCK);
  char ready;
  MUST(write(pipes[!me][1], "", 1));
  MUST(read(pipes[me][0], &ready, 1));

  take_turns();
  int status = 0;
  if (me == kStaying)
    await_move();
  else
    MUST(wait(&status));
  return fwrite(notes, 1, noted, stdout) != noted || status != 0;
}

static int make(void) {
  Dice dice = dice_for(kForScene, 0);
  MUST(mkdir(tree, 0755));
  MUST(chdir(tree));
  make_file("input", 1000000, &dice);
  make_file("both", 100000, &dice);
  make_file("growing", 0, &dice);
  make_file("lock", 0, &dice);
  for (int number = 0; number < kTurns; number++) {
    make_flag(number);
    scene = scene_of(number);
    if (number % kTurnsInScene == 0) make_scene(&dice);
  }
  return 0;
}

static int mount_for(uid_t user, char** command) {
  int ends[2];
  MUST(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends));
  if (MUST(fork()) == 0) {
    MUST(dup2(ends[1], kMounter));
    MUST(setgroups(0, NULL));
    MUST(setgid(user));
    MUST(setuid(user));
    MUST(execvp(command[0], command));
  }
  MUST(close(ends[1]));
  MountOrder order;
  while (read(ends[0], &order, sizeof order) == sizeof order) {
    const int result = order.source.text[0]
                           ? mount(order.source.text, order.target.text, NULL, MS_BIND, NULL)
                           : umount2(order.target.text, MNT_DETACH);
    const int error = result == 0 ? 0 : errno;
    MUST(write(ends[0], &error, sizeof error));
  }
  int status;
  MUST(wait(&status));
  return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

int main(int argc, char** argv) {
  if (argc < 4) {
    fputs("usage: file_turns make|run SEED TREE, or file_turns mounter UID COMMAND...\n", stderr);
    return 2;
  }
  const unsigned number = strtoul(argv[2], NULL, 10);
  if (strcmp(argv[1], "mounter") == 0) return mount_for(number, argv + 3);
  seed = number;
  tree = argv[3];
  umask(022);
  return strcmp(argv[1], "make") == 0 ? make() : run();
}
