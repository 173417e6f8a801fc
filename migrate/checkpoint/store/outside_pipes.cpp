#include "migrate/checkpoint/store/outside_pipes.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "migrate/checkpoint/files/paths.h"

namespace drover::checkpoint {
namespace {

bool is_piped_input(const StreamUse& use) {
  return use.stream() == STDIN_FILENO && use.inode() != 0;
}

/// The use of a socket cannot be seen. As standard input it counts as read; beside the streams as
/// unused, for after a restart each call on it fails.
bool is_used(const StreamUse& use, const Changes& changes) {
  return use.socket() ? use.stream() != kNoStream : !changes.unused_pipes.contains(use.inode());
}

}  // namespace

Status note_pipe_use(Survey& survey, const Manifest& earlier, const Changes& changes) {
  for (StreamUse& use : survey.streams) {
    if (is_piped_input(use))
      use.set_was_read(has_read(earlier, STDIN_FILENO) || is_used(use, changes));
    if (use.stream() != kNoStream) continue;
    use.set_was_read(is_used(use, changes));
    if (use.has_data() || changes.used_pipes.contains(use.inode()))
      return unmovable(fmt::format("process {} shares descriptor {} with a process outside the job",
                                   use.pid(), use.fd()));
  }
  return {};
}

void note_awaited_input(pid_t root, Manifest& manifest) {
  const auto input = std::ranges::find_if(*manifest.mutable_streams(), is_piped_input);
  if (input == manifest.mutable_streams()->end()) return;
  const std::string pipe = fmt::format("pipe:[{}]", input->inode());
  if (!shared_with_others(root, {{pipe, {.written = true}}}).empty()) input->set_has_data(true);
}

bool has_read(const Manifest& manifest, std::uint32_t stream) {
  return std::ranges::any_of(manifest.streams(), [&](const StreamUse& use) {
    return use.stream() == stream && use.was_read();
  });
}

bool lacks_input(const Manifest& manifest) {
  return std::ranges::any_of(manifest.streams(), is_piped_input) &&
         is_same_inode("/proc/self/fd/0", "/dev/null");
}

std::vector<std::string> pipe_obstacles(const Manifest& manifest, const Changes& changes,
                                        bool has_same_input) {
  struct stat input {};
  const bool has_new_input = ::fstat(STDIN_FILENO, &input) == 0 && !S_ISCHR(input.st_mode);
  std::set<std::string> obstacles;
  for (const StreamUse& use : manifest.streams()) {
    const bool is_used_since = changes.used_pipes.contains(use.inode());
    if (use.stream() == kNoStream && (is_used_since || use.was_read()))
      obstacles.insert(fmt::format("descriptor {}, a pipe from outside the job, {} been used",
                                   use.fd(), is_used_since ? "has" : "may have"));
    if (!is_piped_input(use) || has_same_input) continue;
    if (use.was_read())
      obstacles.insert("the job may have read a part of its standard input, a pipe or socket");
    else if ((use.has_data() || is_used_since) && !has_new_input)
      obstacles.insert("the job's standard input was a pipe, and has to be given again");
  }
  return {obstacles.begin(), obstacles.end()};
}

}  // namespace drover::checkpoint
