// What all programs of a task have in common: limits, discards, and kernel structures in messages.
#pragma once

#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <termios.h>

#include <array>
#include <chrono>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

#include "common/local/messages.h"
#include "common/local/socket.h"
#include "common/process/threads/default_action.h"
#include "migrate/tasks/task.pb.h"

namespace drover::tasks {

/// Files are fetched, cached and compared in parts of this size.
inline constexpr std::size_t kPartBytes = 256 << 10;
/// Beyond any of these a task is discarded.
inline constexpr std::size_t kMostLogBytes = 256 << 20;
inline constexpr std::size_t kMostLogEntries = 400'000;  ///< in all lists of a Log
inline constexpr std::size_t kMostListedNames = 20'000;
inline constexpr std::size_t kMostDescriptors = 64;

/// How many pids are set aside for the descendants of a task.
inline constexpr pid_t kPidsOfTask = 1024;
/// How often a node tells home of a task's activity, and of how many programs.
inline constexpr std::chrono::milliseconds kActivityPeriod{1000}, kLeastActivityPause{250};
inline constexpr std::size_t kMostProgramsOfTask = 16;

/// The name of those threads of taskd that trace a make, and hold no task.
inline constexpr char kMakeWatchThread[] = "make-watch";
inline constexpr char kOutputIsUnread[] = "nobody reads its output";

using MaybeDiscard = std::optional<wire::Discard>;

inline wire::Discard discard_for(wire::Cause cause, std::string_view why) {
  wire::Discard discard;
  discard.set_cause(cause);
  discard.set_why(std::string(why));
  return discard;
}

inline wire::Outcome discarded(wire::Cause cause, std::string_view why) {
  wire::Outcome outcome;
  *outcome.mutable_discard() = discard_for(cause, why);
  return outcome;
}

inline wire::FileTime file_time(wire::FileTime::Origin origin, std::int64_t ns) {
  wire::FileTime time;
  time.set_origin(origin);
  time.set_ns(ns);
  return time;
}

/// `ns`: not negative.
inline timespec time_at(std::int64_t ns) { return {ns / 1'000'000'000, ns % 1'000'000'000}; }

using ResourceLimits = std::array<rlimit, RLIM_NLIMITS>;

struct TerminalState {
  termios modes;
  winsize size;
};

/// A structure of the x86-64 kernel as a `bytes` field.
template <class T>
std::string packed(const T& value) {
  return {reinterpret_cast<const char*>(&value), sizeof value};
}

/// All zeros if the field has another size.
template <class T>
T unpacked(std::string_view field) {
  T value{};
  if (field.size() == sizeof value) std::memcpy(&value, field.data(), sizeof value);
  return value;
}

/// The value of a variable in Start::environment.
inline std::optional<std::string_view> variable_of(const wire::Start& start,
                                                   std::string_view name) {
  for (std::string_view rest = start.environment(); !rest.empty();) {
    const std::string_view entry = rest.substr(0, rest.find('\0'));
    if (entry.starts_with(name) && entry.substr(name.size()).starts_with('='))
      return entry.substr(name.size() + 1);
    rest.remove_prefix(std::min(entry.size() + 1, rest.size()));
  }
  return std::nullopt;
}

inline wire::Question question_about(wire::Question::Kind kind, std::string_view path,
                                     std::uint64_t stamp = 0, std::uint64_t part = 0) {
  wire::Question question;
  question.set_kind(kind);
  question.set_path(std::string(path));
  question.set_stamp(stamp);
  question.set_part(part);
  return question;
}

/// Tells questions apart. It begins with the path and a zero.
inline std::string key_of(const wire::Question& question) {
  if (question.kind() == wire::Question::NAME) return question.path() + '\0';
  return question.path() + '\0' + packed(question.kind()) + packed(question.stamp()) +
         packed(question.part());
}

inline bool is_file(const wire::FileId& id, const struct stat& status) {
  return id.device() == status.st_dev && id.inode() == status.st_ino;
}

inline wire::FileId id_of_file(const struct stat& status) {
  wire::FileId id;
  id.set_device(status.st_dev);
  id.set_inode(status.st_ino);
  return id;
}

/// Those that behave alike on every node; /dev/tty is the task's own (the kernel's
/// admin-guide/devices.txt).
struct HarmlessDevice {
  const char* path;
  unsigned major_number, minor_number;

  bool is(const struct stat& status) const {
    return S_ISCHR(status.st_mode) && status.st_rdev == makedev(major_number, minor_number);
  }
};
inline constexpr std::array<HarmlessDevice, 5> kHarmlessDevices{{{"/dev/null", 1, 3},
                                                                 {"/dev/zero", 1, 5},
                                                                 {"/dev/random", 1, 8},
                                                                 {"/dev/urandom", 1, 9},
                                                                 {"/dev/tty", 5, 0}}};

inline bool terminates_by_default(int signal) {
  const DefaultAction action = default_action(signal);
  return action == DefaultAction::kTerminate || action == DefaultAction::kCore;
}

/// Whether the signal ends the program if it comes before the first instruction.
inline bool ends_at_start(const wire::Start& start, int signal) {
  return signal > 0 && signal < NSIG && terminates_by_default(signal) &&
         (((start.ignored_signals() | start.blocked_signals()) >> (signal - 1)) & 1) == 0;
}

/// Of a task that was sent such a signal: false if it is known that no handler has saved anything.
inline bool may_have_saved(const wire::Outcome& outcome) {
  return !outcome.has_reaction() || outcome.reaction().has_saved();
}

/// For a program that has some for each task.
inline void allow_many_descriptors() {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) < 0) return;
  limit.rlim_cur = limit.rlim_max;
  ::setrlimit(RLIMIT_NOFILE, &limit);
}

/// Waits for the next message on a local socket. Nothing at its end, and after any error.
template <class Message>
std::optional<Message> receive_local(LocalSocket& socket, std::vector<OwnedFd>* fds = nullptr) {
  auto packet = socket.receive(kForever, fds != nullptr ? kMaxPacketFds : 0);
  if (!packet || !*packet) return std::nullopt;
  auto message = decode_message<Message>((*packet)->data, "task");
  if (!message) return std::nullopt;
  if (fds != nullptr) *fds = std::move((*packet)->fds);
  return *std::move(message);
}

/// A peer that has gone is noticed by the next receive_local, so the result may be ignored.
inline bool send_local(LocalSocket& socket, const google::protobuf::MessageLite& message,
                       std::span<const int> fds = {}) {
  return socket.send(encode_message(message), fds).ok();
}

}  // namespace drover::tasks
