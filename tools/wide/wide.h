// What mosrun --wide tells the two libraries of this folder (docs/wide-jobs.md).
//
// They are loaded into other people's programs, on systems that are older than the one where they
// were built. So they are C, use only what glibc 2.17 has, and print nothing.
#pragma once

// NOLINTBEGIN(modernize-*): mosrun includes it as C++.
#include <stdlib.h>
#include <string.h>

/// The number of CPUs that programs are told.
#define WIDE_COUNT "DROVER_WIDE"
/// How many CPUs the job's affinity had at its start. A process with others has been pinned.
#define WIDE_HOME_COUNT "DROVER_WIDE_HOME"
/// This folder, as it is installed.
#define WIDE_DIRECTORY "DROVER_WIDE_DIR"
/// wide-programs of drover.conf(5).
#define WIDE_PROGRAMS "DROVER_WIDE_PROGRAMS"

/// Of a job that is a shell: a digit, and the file in which loadd has the present count. The digit
/// is 0 until the shell has started, 1 in the shell, and 2 in its commands.
#define WIDE_SHELL "DROVER_WIDE_SHELL"

/// 0 if the variable is not set, or is no such number.
static inline int count_in(const char* variable) {
  enum { kMostCount = 65536 };
  const char* digit = getenv(variable);
  int count = 0;
  for (; digit != nullptr && *digit >= '0' && *digit <= '9' && count <= kMostCount; ++digit)
    count = 10 * count + (*digit - '0');
  return digit != nullptr && *digit == '\0' && count <= kMostCount ? count : 0;
}

/// Takes the libraries in `directory` whose paths contain `part` out of LD_PRELOAD. That is done in
/// place, since Go's runtime reads the environment that the kernel has laid out.
static inline void remove_preloaded(const char* directory, const char* part) {
  for (char* entry = getenv("LD_PRELOAD"); entry != nullptr && *entry != '\0';) {
    const size_t length = strcspn(entry, ": ");
    const size_t with_separator = length + (entry[length] != '\0' ? 1 : 0);
    const char* const found = strstr(entry, part);
    if (strncmp(entry, directory, strlen(directory)) != 0 || found == nullptr ||
        found >= entry + length) {
      entry += with_separator;
      continue;
    }
    const size_t rest = strlen(entry + with_separator);
    memmove(entry, entry + with_separator, rest);
    memset(entry + rest, 0, with_separator);
  }
}
// NOLINTEND(modernize-*)
