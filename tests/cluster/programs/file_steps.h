/* The steps of file_turns.c: random file operations in a scene, which is a small directory tree.
 * What a step sees is noted in memory, since a call that wrote it down would go home. */
#pragma once

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define COUNT(array) (sizeof(array) / sizeof(array)[0])
#define PICK(dice, array) (array)[roll(dice, COUNT(array))]
#define MUST(call) must((long)(call), #call)

enum {
  kPathSize = 512,
  kMounter = 3,           /* the socket to root's process */
  kOwnSlots = 4,          /* descriptors that a process opens and closes */
  kSlots = kOwnSlots + 3, /* the others have one description for both processes */
  kLongAgo = 1000000,     /* later times of modification are the clock's, and are not noted */
};

typedef uint64_t Dice;
typedef struct {
  char text[kPathSize];
} Path;
/* A name of the scene in one of its spellings, for the *at calls. */
typedef struct {
  const char* name;
  int at;
  Path path;
} Target;
/* With an empty source, unmounts. */
typedef struct {
  Path source, target;
} MountOrder;

/* Some are missing at first, or are found only from another working directory. */
static const char* const kNames[] = {
    "f", "big", "big", "a", "b",   "a/f", "a/g",   "a/c", "a/c/f",   "b/f",      "b/h",  "b/c/f",
    "l", "m",   "n",   "g", "a/n", "m/f", "m/c/f", "c/f", "b/abs/f", "a/../b/f", "a/c/n"};

static const char* tree;
static Path scene;
static int scene_fd = -1;
static int slots[kSlots] = {-1, -1, -1, -1};
static int turn;
static char notes[16 << 20];
static size_t noted;
static unsigned char bytes[80000];

static long must(long result, const char* what) {
  if (result != -1) return result;
  perror(what);
  exit(1);
}

/* Below `sides`. Knuth's generator for MMIX, of which the high bits are good. */
static unsigned roll(Dice* dice, unsigned sides) {
  *dice = *dice * 6364136223846793005U + 1442695040888963407U;
  return (*dice >> 33) % sides;
}

__attribute__((format(printf, 1, 2))) static Path path_of(const char* format, ...) {
  Path path;
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(path.text, sizeof path.text, format, arguments);
  va_end(arguments);
  return path;
}

static Path in_scene(const char* name) { return path_of("%s/%s", scene.text, name); }

static Target some_target(Dice* dice) {
  const char* name = PICK(dice, kNames);
  const unsigned spelling = roll(dice, 4);
  return (Target){name, spelling == 0 ? scene_fd : AT_FDCWD,
                  spelling == 1 ? in_scene(name) : path_of("%s", name)};
}

/* Returns `result`. */
static long note(const char* call, const char* of, long result, const char* seen) {
  const size_t room = sizeof notes - noted;
  const size_t length = snprintf(notes + noted, room, "%d %s %s = %ld %s\n", turn, call, of, result,
                                 result < 0 ? strerrorname_np(errno) : seen);
  if (length >= room) abort();
  noted += length;
  return result;
}

static uint64_t digest(uint64_t sum, const void* data, long size) {
  for (long i = 0; i < size; i++) sum = sum * 1000003 + ((const unsigned char*)data)[i] + 1;
  return sum;
}

static Path in_hex(uint64_t sum) { return path_of("%lx", sum); }

static const void* random_bytes(Dice* dice, size_t size) {
  for (size_t i = 0; i < size; i++) bytes[i] = roll(dice, 256);
  return bytes;
}

static size_t some_size(Dice* dice) { return 1 + roll(dice, roll(dice, 16) ? 300 : sizeof bytes); }

/* Only what is the same in two trees that have had the same history. */
static Path status_text(unsigned mode, unsigned links, long size, long modified) {
  return path_of("mode %o links %u size %ld time %ld", mode, links, S_ISREG(mode) ? size : 0,
                 modified <= kLongAgo ? modified : -1);
}

static void note_status(const char* call, const char* of, long result, const struct stat* file) {
  note(call, of, result,
       status_text(file->st_mode, file->st_nlink, file->st_size, file->st_mtime).text);
}

static void note_path(const char* call, const char* of, long result, const char* path) {
  const size_t hidden = strncmp(path, tree, strlen(tree)) == 0 ? strlen(tree) : 0;
  note(call, of, result < 0 ? result : 0, path + hidden);
}

/* Steps with a descriptor. */

static void read_pieces(int fd, const char* of, size_t piece, unsigned pieces) {
  uint64_t sum = 0;
  long total = 0;
  long got = 1;
  for (; pieces > 0 && got > 0; pieces--) {
    got = read(fd, bytes, piece);
    sum = digest(sum, bytes, got);
    total += got;
  }
  note("read", of, got < 0 ? got : total, in_hex(sum).text);
}

/* In any order. */
static void list(int fd, const char* of, size_t room) {
  _Alignas(struct dirent64) char entries[4096];
  uint64_t sum = 0;
  long got;
  while ((got = getdents64(fd, entries, room)) > 0) {
    for (long at = 0; at < got;) {
      const struct dirent64* entry = (const struct dirent64*)(entries + at);
      sum += digest(entry->d_type, entry->d_name, strlen(entry->d_name));
      at += entry->d_reclen;
    }
  }
  note("getdents", of, got, in_hex(sum).text);
}

/* The mapping does not outlast the step: it would keep the process at home. */
static void read_mapped(int fd, const char* of) {
  struct stat file = {0};
  if (fstat(fd, &file) != 0 || !S_ISREG(file.st_mode)) return;
  void* mapped = mmap(NULL, file.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
  if (note("mmap", of, mapped == MAP_FAILED ? -1 : file.st_size, "") < 0) return;
  note("load", of, 0, in_hex(digest(0, mapped, file.st_size)).text);
  MUST(munmap(mapped, file.st_size));
}

static void write_mapped(int fd, const char* of, Dice* dice) {
  struct stat file = {0};
  if (fstat(fd, &file) != 0 || file.st_size == 0) return;
  char* mapped = mmap(NULL, file.st_size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (note("store", of, mapped == MAP_FAILED ? -1 : 0, "") < 0) return;
  for (long at = 0; at < file.st_size; at += 1 + at / 2) mapped[at] = (char)roll(dice, 256);
  MUST(munmap(mapped, file.st_size));
}

static void write_pieces(int fd, const char* of, Dice* dice) {
  for (unsigned pieces = 1 + roll(dice, 4); pieces > 0; pieces--) {
    const size_t size = some_size(dice);
    note("write", of, write(fd, random_bytes(dice, size), size), "");
  }
}

static void write_at(int fd, const char* of, Dice* dice) {
  const size_t size = some_size(dice);
  const off_t offset = (off_t)some_size(dice) - 1;
  note("pwrite", of, pwrite(fd, random_bytes(dice, size), size, offset), "");
}

static void put_in_slot(unsigned slot, int fd) {
  if (slots[slot] >= 0) note("close", "slot", close(slots[slot]), "");
  slots[slot] = fd;
}

static int open_target(const Target* target, int flags) {
  return (int)note("open", target->name, openat(target->at, target->path.text, flags, 0644), "");
}

static void use_slot(Dice* dice) {
  static const int kFlags[] = {O_RDONLY,          O_RDONLY | O_CLOEXEC,  O_RDONLY | O_NOFOLLOW,
                               O_DIRECTORY,       O_RDONLY | O_NONBLOCK, O_RDWR,
                               O_RDWR | O_APPEND, O_WRONLY | O_CREAT};
  static const int kQuestions[] = {F_GETFD, F_GETFL, F_SETFD};
  const unsigned slot = roll(dice, kSlots);
  if (slots[slot] < 0) {
    const Target target = some_target(dice);
    slots[slot] = open_target(&target, PICK(dice, kFlags));
  }
  const int fd = slots[slot];
  const Path label = path_of("fd%d", fd);
  const char* of = label.text;
  const size_t size = some_size(dice);
  const unsigned other = roll(dice, kOwnSlots);
  struct stat file = {0};
  long got;
  switch (roll(dice, 14)) {
    case 0:
      got = pread(fd, bytes, size, (off_t)some_size(dice));
      note("pread", of, got, in_hex(digest(0, bytes, got)).text);
      break;
    case 1:
      note("lseek", of, lseek(fd, (off_t)size - 100, (int)roll(dice, 3)), "");
      break;
    case 2:
      note("tell", of, lseek(fd, 0, SEEK_CUR), "");
      break;
    case 3:
      note_status("fstat", of, fstat(fd, &file), &file);
      break;
    case 4:
      read_mapped(fd, of);
      break;
    case 5:
      put_in_slot(other, -1);
      break;
    case 6:
      put_in_slot(other, (int)note("dup", of, dup(fd), ""));
      break;
    case 7:
      put_in_slot(other, (int)note("F_DUPFD", of, fcntl(fd, F_DUPFD_CLOEXEC, 12), ""));
      break;
    case 8:
      note("fcntl", of, fcntl(fd, PICK(dice, kQuestions), FD_CLOEXEC), "");
      break;
    case 9:
      write_pieces(fd, of, dice);
      break;
    case 10:
      write_at(fd, of, dice);
      break;
    case 11:
      if (lseek(fd, 0, SEEK_SET) == 0) list(fd, of, 4096);
      break;
    default:
      read_pieces(fd, of, size, 1 + roll(dice, 8));
  }
}

/* Steps with a name. */

static void look_inside(const Target* target, Dice* dice) {
  const int fd = open_target(target, O_RDONLY);
  if (fd < 0) return;
  struct stat file = {0};
  note_status("fstat", target->name, fstat(fd, &file), &file);
  if (S_ISDIR(file.st_mode))
    list(fd, target->name, roll(dice, 2) ? 64 : 4096);
  else if (roll(dice, 6) == 0)
    read_mapped(fd, target->name);
  else
    read_pieces(fd, target->name, 4096, roll(dice, 3) ? 2 : 1000);
  note("close", target->name, close(fd), "");
}

static void look(const Target* target, Dice* dice) {
  const char* path = target->path.text;
  const char* of = target->name;
  struct stat file = {0};
  struct statx more = {0};
  Path found = {0};
  long result;
  switch (roll(dice, 10)) {
    case 0:
      note_status("lstat", of, fstatat(target->at, path, &file, AT_SYMLINK_NOFOLLOW), &file);
      break;
    case 1:
      result = statx(target->at, path, 0, STATX_BASIC_STATS, &more);
      note("statx", of, result,
           status_text(more.stx_mode, more.stx_nlink, more.stx_size, more.stx_mtime.tv_sec).text);
      break;
    case 2:
      note("access", of, access(path, (int)roll(dice, 8)), "");
      break;
    case 3:
      note_path("readlink", of, readlinkat(target->at, path, found.text, kPathSize - 1),
                found.text);
      break;
    case 4:
      note_path("getcwd", ".", syscall(SYS_getcwd, found.text, kPathSize), found.text);
      break;
    case 5:
      note_status("SYS_stat", of, syscall(SYS_stat, path, &file), &file);
      break;
    case 6:
      note_status("stat", of, fstatat(target->at, path, &file, 0), &file);
      break;
    default:
      look_inside(target, dice);
  }
}

static void change_directory(Dice* dice) {
  static const char* const kPlaces[] = {".", ".", ".", "a", "b", "m"};
  const char* place = PICK(dice, kPlaces);
  note("chdir", place, chdir(in_scene(place).text), "");
}

static void change_contents(const Target* target, Dice* dice, int may_store) {
  static const int kFlags[] = {O_CREAT | O_TRUNC, O_CREAT | O_APPEND, O_CREAT | O_EXCL, 0, 0, 0};
  const int fd = open_target(target, O_RDWR | PICK(dice, kFlags));
  if (fd < 0) return;
  const unsigned how = roll(dice, may_store ? 5 : 3);
  if (how == 0) write_pieces(fd, target->name, dice);
  if (how == 1) write_at(fd, target->name, dice);
  if (how == 2) note("ftruncate", target->name, ftruncate(fd, (off_t)some_size(dice)), "");
  if (how >= 3) write_mapped(fd, target->name, dice);
  /* A close would wait for the writes. */
  put_in_slot(1 + roll(dice, kOwnSlots - 1), fd);
  if (roll(dice, 2)) look(target, dice);
}

static void order_mount(const char* name, int mounts) {
  const MountOrder order = {mounts ? in_scene("spare") : path_of("%s", ""), in_scene(name)};
  int error;
  MUST(write(kMounter, &order, sizeof order));
  MUST(read(kMounter, &error, sizeof error));
  errno = error;
  note(mounts ? "mount" : "umount", name, error ? -1 : 0, "");
}

/* Changes the first directory or link on the way to a name. */
static void change_the_way(const Target* target, Dice* dice) {
  static const mode_t kModes[] = {0, 0311, 0644, 0555};
  const Path first = path_of("%.*s", (int)strcspn(target->name, "/"), target->name);
  const char* name = first.text;
  const char* other = strcmp(name, "b") == 0 ? "a" : "b";
  switch (roll(dice, 5)) {
    case 0:
      note("rename", name, renameat(scene_fd, name, scene_fd, "n"), "");
      break;
    case 1:
      note("exchange", name, renameat2(scene_fd, name, scene_fd, other, RENAME_EXCHANGE), "");
      break;
    case 2:
      note("chmod", name, fchmodat(scene_fd, name, PICK(dice, kModes), 0), "");
      break;
    default:
      order_mount(name, 0);
      order_mount(name, roll(dice, 4) != 0);
  }
}

/* A store through a mapping brings a process home, so it is not always wanted. */
static void change(const Target* target, Dice* dice, int may_store) {
  static const mode_t kModes[] = {0, 0200, 0444, 0755};
  static const char* const kOthers[] = {"spare/f", "spare/c/f", "spare/l", "b/f", "a/g"};
  const int at = target->at;
  const char* path = target->path.text;
  const char* of = target->name;
  const char* other = PICK(dice, kOthers);
  const struct timespec times[] = {{0, UTIME_OMIT}, {roll(dice, kLongAgo), 0}};
  switch (roll(dice, 16)) {
    case 0:
      note("unlink", of, unlinkat(at, path, 0), "");
      break;
    case 1:
    case 2:
      note("replace", of, renameat(scene_fd, other, at, path), "");
      break;
    case 3:
      note("link", of, linkat(at, path, scene_fd, "spare/n", 0), "");
      break;
    case 4:
      unlinkat(at, path, 0);
      note("symlink", of, symlinkat(PICK(dice, kNames), at, path), "");
      break;
    case 5:
      note("chmod", of, fchmodat(at, path, PICK(dice, kModes), 0), "");
      break;
    case 6:
      note("truncate", of, truncate(path, (off_t)some_size(dice) - 1), "");
      break;
    case 7:
      note("utimensat", of, utimensat(at, path, times, 0), "");
      break;
    case 8:
      note("mkdir", of, mkdirat(at, path, 0755), "");
      break;
    case 9:
    case 10:
    case 11:
      change_the_way(target, dice);
      break;
    default:
      change_contents(target, dice, may_store);
  }
}

/* The making of a scene. */

static void make_file(const char* path, size_t size, Dice* dice) {
  const struct timespec times[] = {{kLongAgo, 0}, {kLongAgo, 0}};
  const int fd = (int)MUST(open(path, O_WRONLY | O_CREAT | O_EXCL, 0644));
  while (size > 0) {
    const size_t piece = size < sizeof bytes ? size : sizeof bytes;
    size -= MUST(write(fd, random_bytes(dice, piece), piece));
  }
  MUST(futimens(fd, times));
  MUST(close(fd));
}

static void make_scene(Dice* dice) {
  static const char* const kDirectories[] = {"a", "a/c", "b", "b/c", "spare", "spare/c"};
  static const char* const kFiles[] = {"f",   "a/f",   "a/g",     "a/c/f",
                                       "b/f", "b/c/f", "spare/f", "spare/c/f"};
  MUST(mkdir(scene.text, 0755));
  MUST(chdir(scene.text));
  for (size_t i = 0; i < COUNT(kDirectories); i++) MUST(mkdir(kDirectories[i], 0755));
  for (size_t i = 0; i < COUNT(kFiles); i++) make_file(kFiles[i], roll(dice, 6000), dice);
  make_file("big", roll(dice, roll(dice, 12) ? 200000 : 4000000), dice);
  MUST(link("a/g", "b/h"));
  MUST(symlink("a/f", "l"));
  MUST(symlink("a", "m"));
  MUST(symlink("b", "spare/l"));
  MUST(symlink(in_scene("a/c").text, "b/abs"));
}
