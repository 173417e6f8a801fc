// Preloaded into each program of a wide job. It replaces no function: before main() it looks at the
// program's name, and arranges for those that count CPUs to be told the cluster's.
//
// A program's own setting is preferred. An interpreter gets a hook, by a variable that the hook
// removes again. Another program is executed anew with count.so.
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <sys/auxv.h>
#include <unistd.h>

#include "tools/wide/wide.h"

static const char kCounting[] =
    "ninja ninja-build cargo nproc getconf taskset node nodejs octave-cli octave-gui";

/// As in common/exceptions.h.
struct ProgramException {
  const char *name, *programs, *libraries, *mark, *when, *effect, *why, *tried, *test;
};
#define EXCEPTION(id, ...) [[maybe_unused]] static const struct ProgramException id = {__VA_ARGS__};
#include "common/exceptions.def"

/// With or without a version, as in python3.14t or octave-cli-7.3.0.
static bool is_among(const char* name, const char* names) {
  for (size_t length = 0; names != nullptr && *names != '\0'; names += length + !!names[length]) {
    length = strcspn(names, ", ");
    if (length > 0 && strncmp(name, names, length) == 0 &&
        name[length + strspn(name + length, "0123456789.t-")] == '\0')
      return true;
  }
  return false;
}

/// Puts `before`, the directory and `after` in front of what the variable has.
static void prepend(const char* variable, const char* before, const char* after,
                    const char* separator) {
  const char* const old = getenv(variable) ?: "";
  char* value = nullptr;
  if (asprintf(&value, "%s%s%s%s%s", before, getenv(WIDE_DIRECTORY), after,
               *old != '\0' ? separator : "", old) < 0)
    return;
  setenv(variable, value, 1);
  free(value);
}

// A script is executed anew as a script: the kernel has put its interpreter, and maybe an option,
// before its path (execve(2)). A file that is executed by its descriptor is left as it is.
static void execute_with_count(char** argv) {
  const char* const file = (const char*)getauxval(AT_EXECFN) ?: "";
  const char* const preloaded = getenv("LD_PRELOAD") ?: "";
  if (strcmp(basename(file), basename(argv[0])) != 0)
    while (*argv != nullptr && strcmp(*argv, file) != 0) ++argv;
  char* more = nullptr;
  if (strstr(preloaded, "/count.so") == nullptr && *argv != nullptr &&
      asprintf(&more, "%s:%s/count.so", preloaded, getenv(WIDE_DIRECTORY)) > 0 &&
      setenv("LD_PRELOAD", more, 1) == 0)
    execv(file, argv);
  free(more);
  remove_preloaded(getenv(WIDE_DIRECTORY), "/count.so");
}

// A shell may outlive many nodes, so each of its commands gets the count of the moment. That
// command's descendants keep it.
static void renew_count(void) {
  char* const shell = getenv(WIDE_SHELL);
  if (shell == nullptr || (*shell != '0' && *shell != '1')) return;
  if (++*shell == '1') return;  // in place, as in remove_preloaded
  char text[16] = "";
  const int file = open(shell + 1, O_RDONLY | O_CLOEXEC);
  if (file >= 0 && read(file, text, sizeof text - 1) > 0 && *text > '0' && *text <= '9') {
    text[strspn(text, "0123456789")] = '\0';
    setenv(WIDE_COUNT, text, 1);
  }
  if (file >= 0) close(file);
}

// glibc passes the arguments of main() to constructors (call_init in its elf/dl-init.c).
[[gnu::constructor]] static void prepare_program(int argc, char** argv) {
  if (argc < 1 || getenv(WIDE_DIRECTORY) == nullptr) return;
  const char* const name = basename(argv[0]);
  if (is_among(name, kContainerLauncher.programs))
    return remove_preloaded(getenv(WIDE_DIRECTORY), ".so");
  if (count_in(WIDE_COUNT) == 0) return;
  renew_count();
  // The nproc of uutils bypasses libc, but obeys this variable as GNU's does (nproc(1)).
  cpu_set_t own;
  if (is_among(name, "nproc") && sched_getaffinity(0, sizeof own, &own) == 0 &&
      CPU_COUNT(&own) == count_in(WIDE_HOME_COUNT))
    setenv("OMP_NUM_THREADS", getenv(WIDE_COUNT), 0);
  if (is_among(name, "python")) {
    prepend("PYTHONPATH", "", "/python", ":");
  } else if (is_among(name, "perl") && argc > 1 && strcmp(basename(argv[1]), "parallel") == 0) {
    prepend("PERL5OPT", "-I", " -MDroverWide", " ");
  } else if (strcmp(name, "R") == 0 && *(getenv("R_TESTS") ?: "") == '\0') {
    prepend("R_TESTS", "", "/startup.R", "");
  } else if (is_among(name, "mpirun mpiexec mpirun.openmpi mpiexec.openmpi orterun prterun")) {
    // Open MPI refuses more ranks than home has cores (mpirun(1) of its versions 4 and 5).
    setenv("OMPI_MCA_rmaps_base_oversubscribe", "1", 0);
    setenv("PRTE_MCA_rmaps_default_mapping_policy", ":oversubscribe", 0);
  } else if (is_among(name, kCounting) || is_among(name, getenv(WIDE_PROGRAMS))) {
    execute_with_count(argv);
  }
}
