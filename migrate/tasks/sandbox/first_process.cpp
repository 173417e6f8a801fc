#include "migrate/tasks/sandbox/first_process.h"

#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/xattr.h>

#include <algorithm>
#include <csignal>

#include "common/selinux.h"
#include "common/text.h"
#include "migrate/tasks/sandbox/call_filter.h"

namespace drover::tasks {
namespace {

std::vector<std::string> zero_ended_words(const std::string& text) {
  std::vector<std::string> words = split_fields(text, std::string(1, '\0'));
  words.pop_back();
  return words;
}

/// Home's kernel has put a script's interpreter in front of its path (execve(2), "Interpreter
/// scripts"), and this one will again.
std::vector<std::string> original_arguments(const wire::Start& start) {
  std::vector<std::string> words = zero_ended_words(start.arguments());
  if (words.empty()) return words;
  const auto path = std::find(words.begin() + 1, words.end(), start.program());
  if (path == words.end()) return words;
  const OwnedFd file(::open(start.program().c_str(), O_RDONLY | O_CLOEXEC));
  std::string magic(2, ' ');
  if (::read(file.get(), magic.data(), magic.size()) > 0 && magic == "#!")
    words.erase(words.begin(), path);
  return words;
}

bool place_descriptors(const wire::Start& start, std::vector<OwnedFd>& streams) {
  int highest = 0;
  for (const wire::Stream& stream : start.streams())
    for (const int number : stream.numbers()) highest = std::max(highest, number);
  for (OwnedFd& stream : streams) stream.reset(::fcntl(stream.get(), F_DUPFD, highest + 1L));
  if (::close_range(0, ~0U, CLOSE_RANGE_CLOEXEC) < 0) return false;
  for (int i = 0; i < start.streams_size(); ++i)
    for (const int number : start.streams(i).numbers())
      if (::dup2(streams.at(i).get(), number) < 0) return false;
  return true;
}

void set_signals(const wire::Start& start) {
  for (int signal = 1; signal < NSIG; ++signal)
    if ((start.ignored_signals() >> (signal - 1)) & 1) ::signal(signal, SIG_IGN);
  const std::uint64_t blocked = start.blocked_signals();
  ::syscall(SYS_rt_sigprocmask, SIG_SETMASK, &blocked, nullptr, sizeof blocked);
}

/// False if one that decides what a program can compute would be lower than at home.
bool set_limits(const ResourceLimits& limits) {
  constexpr std::array kNeeded{RLIMIT_CPU, RLIMIT_FSIZE, RLIMIT_DATA, RLIMIT_STACK, RLIMIT_AS};
  for (int resource = 0; resource < std::ssize(limits); ++resource) {
    const rlimit limit = limit_on_node(resource, limits[resource]);
    errno = EPERM;
    if (limit.rlim_cur != limits[resource].rlim_cur && std::ranges::count(kNeeded, resource) > 0)
      return false;
    if (::setrlimit(resource, &limit) < 0) return false;
  }
  return true;
}

}  // namespace

int become_first_process(LocalSocket& init, const TaskIds& ids) {
  std::vector<OwnedFd> streams;
  const auto start = receive_local<wire::Start>(init, &streams);
  if (!start) return EPROTO;
  if (start->session() == start->pid())
    ::setsid();
  else if (start->group() == start->pid())
    ::setpgid(0, 0);
  ::umask(start->umask());
  ::setpriority(PRIO_PROCESS, 0, start->nice());
  set_signals(*start);
  if (::chdir((start->directory() + "/").c_str()) < 0) return errno;

  const std::vector<std::string> words = original_arguments(*start);
  const std::vector<std::string> variables = zero_ended_words(start->environment());
  const std::vector<char*> arguments = exec_pointers(words), environment = exec_pointers(variables);
  // The limits may leave no memory for it.
  std::vector<sock_filter> filter =
      task_filter(!start->context().empty() || has_node_labels(), ids.is_single());
  if (place_descriptors(*start, streams) && set_limits(unpacked<ResourceLimits>(start->limits())) &&
      install_filter(filter))
    ::execve(start->program().c_str(), arguments.data(), environment.data());
  return errno;
}

// The node's /sys is out of reach here.
bool has_node_labels() { return ::getxattr(kOwnProc, selinux::kLabelAttribute, nullptr, 0) > 0; }

rlimit limit_on_node(int resource, const rlimit& at_home) {
  rlimit own{};
  ::getrlimit(resource, &own);
  if (resource == RLIMIT_CORE) return own;
  return {std::min(at_home.rlim_cur, own.rlim_max), std::min(at_home.rlim_max, own.rlim_max)};
}

}  // namespace drover::tasks
