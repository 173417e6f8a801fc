#include "migrate/tasks/sandbox/library_questions.h"

#include <fmt/format.h>
#include <unistd.h>

#include <utility>

#include "common/kernel_file.h"
#include "common/process/tracing/traced_thread.h"
#include "common/text.h"

namespace drover::tasks {
namespace {

/// glibc's fstat has no frame, so the top of the stack is where it returns to. That is in the C
/// library if stdio wants the size for a buffer (_IO_file_doallocate in libio/filedoalloc.c).
bool returns_to_c_library(pid_t thread, const user_regs_struct& registers) {
  const auto top = TracedThread::born_traced(thread).peek(ForeignAddress(registers.rsp));
  const std::uint64_t caller = top ? *top : -1;
  const std::string maps = read_kernel_text(fmt::format("{}/{}/maps", kOwnProc, thread));
  for (const std::string& line : split_words(maps, "\n")) {
    if (!line.ends_with("/libc.so.6") && line.find("/libc-2.") == std::string::npos) continue;
    const auto ends = split_words(line.substr(0, line.find(' ')), "-");
    if (ends.size() == 2 && parse_number(ends[0], 16) <= caller &&
        caller < parse_number(ends[1], 16))
      return true;
  }
  return false;
}

}  // namespace

Asker LibraryQuestions::asker_of_status(pid_t thread, const user_regs_struct& registers) {
  const auto fd = static_cast<int>(registers.rdi);
  Thread& known = threads_[thread];
  if (known.statuses.goes_on(fd)) return Asker::kLibrary;
  if (std::exchange(known.has_asked.at(fd), true)) return Asker::kProgram;
  return returns_to_c_library(thread, registers) ? Asker::kLibrary : Asker::kStartingProgram;
}

bool LibraryQuestions::Probe::goes_on(int next) {
  constexpr int kMostOfOne = 2;
  const bool repeats = next == fd && times < kMostOfOne;
  if (next != STDIN_FILENO && (next > STDERR_FILENO || (next != fd + 1 && !repeats))) return false;
  *this = {next, repeats ? times + 1 : 1};
  return true;
}

}  // namespace drover::tasks
