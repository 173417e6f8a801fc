#include "migrate/guest/rerun/settled_process.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <ranges>

#include "migrate/journal/call_roles.h"
#include "migrate/lease.h"
#include "remote-syscall/seccomp/filtered_calls.h"

namespace drover {
namespace {

/// Memory that has a path at SettledProcess::kPath, and zeros everywhere else.
class PathMemory final : public MemoryReader {
 public:
  explicit PathMemory(const std::string& path) : path_(as_bytes(path)) {}

  Result<std::size_t> read(ForeignAddress from, std::span<std::byte> into) override {
    std::ranges::fill(into, std::byte{0});
    if (const std::uint64_t at = from.value() - SettledProcess::kPath; at < path_.size())
      std::ranges::copy(path_.subspan(at, std::min(into.size(), path_.size() - at)), into.begin());
    return into.size();
  }

 private:
  ByteView path_;
};

// Runtimes read these to size their heaps and pools. Counters are not among them, since a program
// divides those by its own clock; nor is what the process can set.
bool tells_of_machine(std::string_view path) {
  constexpr std::array kDirectories{"/sys/devices/system/", "/sys/kernel/mm/", "/sys/fs/cgroup/",
                                    "/proc/sys/"};
  constexpr std::array kCounters{"stat", "usage", "events", "pressure", "/.."};
  constexpr std::array kFiles{"/proc/meminfo",        "/proc/cpuinfo",   "/proc/loadavg",
                              "/proc/self/cgroup",    "/proc/self/exe",  "/proc/self/maps",
                              "/proc/self/mountinfo", "/proc/self/stat", "/proc/self/statm",
                              "/proc/self/status",    "/proc/cgroups"};
  return std::ranges::contains(kFiles, path) ||
         (std::ranges::any_of(kDirectories,
                              [&](const char* top) { return path.starts_with(top); }) &&
          std::ranges::none_of(kCounters, [&](const char* part) { return path.contains(part); }));
}

}  // namespace

void RerunAnswer::add(const OutRange& out, ByteView bytes) {
  if (bytes.empty()) return;
  pieces.push_back({out.offset, static_cast<std::uint32_t>(bytes.size())});
  data.append_range(bytes);
}

// Home moves a new descriptor by fcntl(2), which the program's own filter may forbid.
MaybeAnswer SettledProcess::execute(std::int32_t tid, const CallRequest& request) {
  const bool opens = request.has(CallFlag::kOpensFile);
  const bool makes = makes_private_object(request.number, request.arguments);
  if ((opens || makes) && !passes(body_.own_filters, SYS_fcntl, {0, F_DUPFD_CLOEXEC}))
    return std::optional<RerunAnswer>();
  DROVER_TRY(const Bytes answer,
             ask(FrameType::kTryCall, TrialCall{tid, least_fd_, request}.encode()));
  if (answer.empty()) return std::optional<RerunAnswer>();
  WireReader reader(answer);
  CallReply reply;
  DROVER_CHECK(reply.decode(reader));
  if (opens && reply.result >= 0) opened_.insert(static_cast<int>(reply.result));
  if (makes && reply.result >= 0)
    made_.insert_range(
        record_at<std::array<int, 2>>(reply.data)
            .value_or(std::array{static_cast<int>(reply.result), static_cast<int>(reply.result)}));
  if (request.number == SYS_close) {
    opened_.erase(static_cast<int>(request.arguments[0]));
    made_.erase(static_cast<int>(request.arguments[0]));
  }
  if (request.number == SYS_write || request.number == SYS_epoll_ctl || request.number == SYS_close)
    ++changes_;
  return std::optional(RerunAnswer{reply.result, reply.pieces, std::ranges::to<Bytes>(reply.data)});
}

MaybeAnswer SettledProcess::call(int number, const CallArguments& arguments,
                                 const std::string& path) {
  if (!passes(body_.own_filters, number, arguments)) return std::optional<RerunAnswer>();
  PathMemory memory(path);
  CallRequest request;
  DROVER_CHECK(marshal_call(number, arguments, memory, request));
  return execute(body_.home_pid, request);
}

Result<SettledProcess::PathState> SettledProcess::state_of(int directory, const std::string& path,
                                                           bool follows) {
  if (tells_of_machine(path)) return PathState::kOfMachine;
  if (path == "/dev/urandom") return PathState::kRandom;
  if (path.starts_with("/proc/") || path.starts_with("/sys/") || path.starts_with("/dev/"))
    return PathState::kUnknown;
  const auto known = paths_.find({path, follows});
  if (directory == AT_FDCWD && known != paths_.end()) return known->second.state;
  DROVER_TRY(const Found found, look_up(directory, path, follows));
  if (directory == AT_FDCWD) paths_[{path, follows}] = found;
  return found.state;
}

// Removing a name changes the directory that has had it.
Result<bool> SettledProcess::has_always_missed(int directory, std::filesystem::path path) {
  for (;;) {
    path = path.parent_path();
    DROVER_TRY(const PathState state, state_of(directory, path.empty() ? "." : path, true));
    if (state != PathState::kMissing || !path.has_relative_path())
      return state == PathState::kUnchanged;
  }
}

Result<bool> SettledProcess::are_paths_as_they_were() {
  for (const auto& [name, before] : paths_) {
    if (before.state == PathState::kUnknown) continue;
    DROVER_TRY(const Found now, look_up(AT_FDCWD, name.first, name.second));
    if (now != before) return false;
  }
  return true;
}

Result<std::optional<int>> SettledProcess::open(const std::string& path, std::uint64_t offset) {
  DROVER_TRY(
      const auto opened,
      call(SYS_openat,
           {static_cast<std::uint64_t>(AT_FDCWD), kPath, O_RDONLY | O_CLOEXEC | O_NONBLOCK}, path));
  if (!opened || opened->result < 0) return std::optional<int>();
  if (offset > 0) {
    DROVER_TRY(const auto sought,
               call(SYS_lseek, {static_cast<std::uint64_t>(opened->result), offset, SEEK_SET}));
    if (!sought || sought->result < 0) return refusal("it cannot read one of its files again");
  }
  return std::optional(static_cast<int>(opened->result));
}

bool SettledProcess::may_open_again(std::uint64_t inode) const {
  return std::ranges::none_of(facts_.descriptors, [&](const DescriptorFacts& one) {
    return one.inode == inode &&
           (one.has_record_lock != 0 ||
            (one.kind == DescriptorFacts::kRegular && (one.flags & O_ACCMODE) != O_RDONLY));
  });
}

bool SettledProcess::can_read(std::uint64_t inode) const {
  return std::ranges::any_of(facts_.descriptors, [&](const DescriptorFacts& one) {
    return one.inode == inode && (one.flags & O_ACCMODE) != O_WRONLY;
  });
}

// A write, a link, a rename and a change of the mode all set the ctime (inode(7)).
Result<SettledProcess::Found> SettledProcess::look_up(int directory, const std::string& path,
                                                      bool follows) {
  const std::uint64_t flags = follows ? 0 : AT_SYMLINK_NOFOLLOW;
  DROVER_TRY(
      const auto answer,
      call(SYS_newfstatat, {static_cast<std::uint64_t>(directory), kPath, kRoom, flags}, path));
  if (answer && answer->result == -ENOENT) return Found{PathState::kMissing};
  const auto status = answer ? record_at<struct stat>(answer->data) : std::nullopt;
  const timespec image{facts_.image_time_ns / std::nano::den,
                       facts_.image_time_ns % std::nano::den};
  if (!status ||
      !(S_ISREG(status->st_mode) || S_ISDIR(status->st_mode) || S_ISLNK(status->st_mode)) ||
      !may_open_again(status->st_ino) ||
      std::tie(status->st_ctim.tv_sec, status->st_ctim.tv_nsec) >=
          std::tie(image.tv_sec, image.tv_nsec))
    return Found{};
  return Found{PathState::kUnchanged, status->st_ino};
}

// P's threads have no state that the body's would not set anew, so any idle one will do.
Result<std::optional<std::int32_t>> SettledProcess::id_for_thread(
    std::int32_t maker, const std::function<bool(std::int32_t)>& exists) {
  const auto idle = std::ranges::find_if_not(facts_.threads, exists, &ThreadFacts::tid);
  if (idle != facts_.threads.end()) return std::optional(idle->tid);
  CallRequest request;
  request.number = SYS_clone;
  DROVER_TRY(const auto made, execute(maker, request));
  if (!made || made->result <= 0) return std::optional<std::int32_t>();
  return std::optional(facts_.threads.emplace_back(static_cast<std::int32_t>(made->result)).tid);
}

bool SettledProcess::shares_only_idle_rings() const {
  return std::ranges::all_of(body_.stays_home, [this](const ForeignRange& range) {
    return std::ranges::contains(facts_.idle_rings, range);
  });
}

Result<Bytes> SettledProcess::ask(FrameType kind, ByteView payload) {
  DROVER_CHECK(home_.send(type(kind), payload));
  DROVER_TRY(Frame frame, home_.receive_within(kHandshakePatience));
  if (frame.type != type(FrameType::kStored))
    return malformed("unexpected message from the home node");
  return std::move(frame.payload);
}

bool SettledProcess::has_thread(std::int32_t tid) const {
  return std::ranges::contains(facts_.threads, tid, &ThreadFacts::tid);
}

}  // namespace drover
