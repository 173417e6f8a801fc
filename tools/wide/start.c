// Preloaded into each program of a wide job. It replaces no function: before main() it looks at the
// program's name, and arranges for those that count CPUs to be told the cluster's.
//
// An interpreter gets a hook, by a variable that the hook removes again. Another program is
// executed anew with count.so. A program that starts containers loses this library, since the
// loader would complain where the file is missing (ld.so(8)).
#include <stdio.h>
#include <sys/auxv.h>
#include <unistd.h>

#include "tools/wide/wide.h"

static const char kCounting[] = "ninja ninja-build cargo nproc getconf taskset";
static const char kChangingRoot[] =
    "apptainer bwrap ch-run chroot crun docker enroot firejail flatpak nsenter podman proot runc "
    "schroot singularity snap systemd-nspawn unshare";

static const char* name_in(const char* path) {
  const char* const slash = strrchr(path, '/');
  return slash != NULL ? slash + 1 : path;
}

static bool is_among(const char* name, const char* names) {
  for (; names != NULL && *names != '\0'; names += strspn(names, ", ")) {
    const size_t length = strcspn(names, ", ");
    if (length == strlen(name) && strncmp(name, names, length) == 0) return true;
    names += length;
  }
  return false;
}

/// With or without a version.
static bool is_named(const char* name, const char* interpreter) {
  const size_t length = strlen(interpreter);
  return strncmp(name, interpreter, length) == 0 &&
         name[length + strspn(name + length, "0123456789.t")] == '\0';
}

/// Puts `before`, the directory and `after` in front of what the variable has.
static bool prepend(const char* variable, const char* before, const char* after,
                    const char* separator) {
  const char* const old = getenv(variable);
  const bool has_old = old != NULL && *old != '\0';
  char* value = NULL;
  if (asprintf(&value, "%s%s%s%s%s", before, getenv(WIDE_DIRECTORY), after,
               has_old ? separator : "", has_old ? old : "") < 0)
    return false;
  const bool is_set = setenv(variable, value, 1) == 0;
  free(value);
  return is_set;
}

/// Node.js would refuse to read the hook.
static bool asks_for_permissions(char** argv) {
  const char* const options = getenv("NODE_OPTIONS");
  for (++argv; *argv != NULL; ++argv)
    if (strcmp(*argv, "--permission") == 0 || strcmp(*argv, "--experimental-permission") == 0)
      return true;
  return options != NULL && strstr(options, "-permission") != NULL;
}

// The interpreter of a script, and a file that is executed by its descriptor, are left as they are.
static void execute_with_count(const char* name, char** argv) {
  const char* const preloaded = getenv("LD_PRELOAD");
  if (preloaded != NULL && strstr(preloaded, "/count.so") != NULL)
    return remove_preloaded(getenv(WIDE_DIRECTORY), "/count.so");
  const char* const file = (const char*)getauxval(AT_EXECFN);
  if (file == NULL || strcmp(name_in(file), name) != 0) return;
  char* entry = NULL;
  if (preloaded == NULL ||
      asprintf(&entry, "%s:%s/count.so", preloaded, getenv(WIDE_DIRECTORY)) < 0)
    return;
  if (setenv("LD_PRELOAD", entry, 1) == 0) execv(file, argv);
  free(entry);
  remove_preloaded(getenv(WIDE_DIRECTORY), "/count.so");
}

// glibc passes the arguments of main() to constructors (call_init in its elf/dl-init.c).
__attribute__((constructor)) static void prepare_program(int argc, char** argv) {
  const char* const directory = getenv(WIDE_DIRECTORY);
  if (argc < 1 || directory == NULL) return;
  const char* const name = name_in(argv[0]);
  if (is_among(name, kChangingRoot)) return remove_preloaded(directory, ".so");
  if (count_in(WIDE_COUNT) == 0) return;
  const char* const r_startup = getenv("R_TESTS");
  if (is_named(name, "python"))
    prepend("PYTHONPATH", "", "/python", ":");
  else if (is_named(name, "perl") && argc > 1 && strcmp(name_in(argv[1]), "parallel") == 0)
    prepend("PERL5OPT", "-I", " -MDroverWide", " ");
  else if (is_among(name, "node nodejs") && !asks_for_permissions(argv))
    prepend("NODE_OPTIONS", "--require=", "/node.cjs", " ");
  else if (strcmp(name, "R") == 0 && (r_startup == NULL || *r_startup == '\0'))
    prepend("R_TESTS", "", "/startup.R", "");
  else if (is_among(name, kCounting) || is_among(name, getenv(WIDE_PROGRAMS)))
    execute_with_count(name, argv);
}
