#include "migrate/deputy/recovery/descriptor_survey.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/ioctl.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cinttypes>
#include <filesystem>
#include <ranges>

#include "common/keepalive.h"
#include "common/kernel_file.h"
#include "common/process/memory/memory_map.h"
#include "remote-syscall/home/files/cached_status.h"
#include "remote-syscall/home/files/descriptors.h"

namespace drover {
namespace {

class DescriptorSurvey {
 public:
  DescriptorSurvey(pid_t pid, HomeFiles& files, UnreadOutput& output, ProcessFacts& facts)
      : pid_(pid), files_(files), output_(output), facts_(facts) {}

  Status add(int fd);
  void look_at_other(pid_t other);
  void look_at_mappings(pid_t process);

 private:
  using Kind = DescriptorFacts::Kind;

  Kind kind_of(int fd, const struct statx& status) const;
  void read_info(DescriptorFacts& one);
  void group(DescriptorFacts& one, std::vector<std::size_t>& same_file);

  pid_t pid_;
  HomeFiles& files_;
  UnreadOutput& output_;
  ProcessFacts& facts_;
  std::map<FileNumbers, std::vector<std::size_t>> by_file_;  // indices of the descriptors
};

std::optional<struct statx> status_of_descriptor(pid_t pid, int fd) {
  struct statx status {};
  if (!read_cached_status(AT_FDCWD, fmt::format("/proc/{}/fd/{}", pid, fd),
                          STATX_TYPE | STATX_INO | STATX_CTIME, status))
    return std::nullopt;
  return status;
}

FileNumbers file_of(const struct statx& status) {
  return {makedev(status.stx_dev_major, status.stx_dev_minor), status.stx_ino};
}

Status DescriptorSurvey::add(int fd) {
  const auto status = status_of_descriptor(pid_, fd);
  if (!status) return errno_error("look at its descriptors");
  DescriptorFacts one{.fd = fd, .first = fd, .kind = kind_of(fd, *status), .is_private = 1};
  one.inode = status->stx_ino;
  read_info(one);
  if (one.kind == DescriptorFacts::kRegular) {
    one.is_unchanged = status->stx_ctime.tv_sec * std::nano::den + status->stx_ctime.tv_nsec <
                       facts_.image_time_ns;
    if ((one.flags & O_ACCMODE) != O_RDONLY) one.unread_bytes = output_.unread_bytes(fd);
  }
  if (int unread = 0; one.kind == DescriptorFacts::kPipe) {
    if (ioctl(files_.duplicate(fd).get(), FIONREAD, &unread) != 0) one.is_private = 0;
    one.count = static_cast<std::uint64_t>(unread);
  }
  group(one, by_file_[file_of(*status)]);
  facts_.descriptors.push_back(one);
  return {};
}

// A file on a server, or one of the kernel's, is none that a rerun could read again or shorten.
DescriptorFacts::Kind DescriptorSurvey::kind_of(int fd, const struct statx& status) const {
  constexpr std::uint32_t kMemoryDevices = 1, kNullDevice = 3;  // admin-guide/devices.txt
  std::error_code error;
  const auto name = std::filesystem::read_symlink(fmt::format("/proc/{}/fd/{}", pid_, fd), error);
  if (name == "anon_inode:[eventfd]") return DescriptorFacts::kEventFd;
  if (name == "anon_inode:[eventpoll]") return DescriptorFacts::kEpoll;
  if (S_ISFIFO(status.stx_mode))
    return name.is_absolute() ? DescriptorFacts::kOther : DescriptorFacts::kPipe;
  if (S_ISREG(status.stx_mode))
    return files_.duplicate_of_readable(fd) ? DescriptorFacts::kRegular : DescriptorFacts::kOther;
  if (!S_ISCHR(status.stx_mode)) return DescriptorFacts::kOther;
  if (status.stx_rdev_major == kMemoryDevices && status.stx_rdev_minor == kNullDevice)
    return DescriptorFacts::kNull;
  // What is written to the master of a pseudoterminal is another program's input.
  const OwnedFd duplicate = files_.duplicate(fd);
  unsigned number = 0;
  const bool is_terminal =
      isatty(duplicate.get()) == 1 && ioctl(duplicate.get(), TIOCGPTN, &number) != 0;
  const bool is_for_people = name == "/dev/tty" || name.native().starts_with("/dev/pts/");
  return is_terminal && is_for_people ? DescriptorFacts::kTerminal : DescriptorFacts::kOther;
}

void DescriptorSurvey::read_info(DescriptorFacts& one) {
  const std::string info = read_kernel_text(fmt::format("/proc/{}/fdinfo/{}", pid_, one.fd));
  for (const auto& part : std::views::split(info, '\n')) {
    const std::string line(part.begin(), part.end());
    const auto after = [&](std::string_view name, int base) -> std::optional<std::uint64_t> {
      const std::size_t at = line.find(name);
      if (at == std::string::npos) return std::nullopt;
      return std::strtoull(line.c_str() + at + name.size(), nullptr, base);
    };
    if (line.starts_with("lock:") && line.contains("POSIX")) one.has_record_lock = 1;
    if (line.starts_with("pos:")) one.count = *after("pos:", 10);
    if (line.starts_with("flags:")) one.flags = static_cast<std::int32_t>(*after("flags:", 8));
    if (const auto count = after("eventfd-count:", 16)) one.count = *count;
    if (const auto mode = after("eventfd-semaphore:", 10))
      one.mode = *mode != 0 ? DescriptorFacts::kSemaphore : DescriptorFacts::kCounter;
    if (const auto watched = after("tfd:", 10))
      facts_.interests.push_back({one.fd, static_cast<std::int32_t>(*watched),
                                  after("events:", 16).value_or(0),
                                  after("data:", 16).value_or(0)});
  }
}

// Through a second description the process itself may have read or changed what it has written.
void DescriptorSurvey::group(DescriptorFacts& one, std::vector<std::size_t>& same_file) {
  const bool has_no_offset =
      one.kind == DescriptorFacts::kPipe || one.kind == DescriptorFacts::kTerminal;
  for (const std::size_t index : same_file) {
    DescriptorFacts& earlier = facts_.descriptors[index];
    if (earlier.kind == one.kind &&
        (has_no_offset || is_same_description(pid_, one.fd, pid_, earlier.fd))) {
      one.first = earlier.first;
      one.unread_bytes = earlier.unread_bytes;
      break;
    }
    one.unread_bytes = earlier.unread_bytes = 0;
  }
  same_file.push_back(facts_.descriptors.size());
}

void DescriptorSurvey::look_at_other(pid_t other) {
  keep_alive();
  for (const int fd : open_descriptors(other, SIZE_MAX).value_or(std::vector<int>())) {
    const auto status = status_of_descriptor(other, fd);
    const auto same_file = status ? by_file_.find(file_of(*status)) : by_file_.end();
    if (same_file == by_file_.end()) continue;
    for (const std::size_t index : same_file->second) {
      DescriptorFacts& one = facts_.descriptors[index];
      one.unread_bytes = 0;
      if (one.kind == DescriptorFacts::kPipe || is_same_description(pid_, one.fd, other, fd))
        one.is_private = 0;
    }
  }
  look_at_mappings(other);
}

// The device of a mapping is not that of stat(2) on btrfs and overlays, so its inode decides.
void DescriptorSurvey::look_at_mappings(pid_t process) {
  if (std::ranges::none_of(facts_.descriptors, &DescriptorFacts::unread_bytes)) return;
  const auto areas = read_mappings(process);
  if (!areas) return;
  for (const MemoryArea& area : *areas)
    for (DescriptorFacts& one : facts_.descriptors)
      if (one.inode == area.inode) one.unread_bytes = 0;
}

}  // namespace

Status survey_descriptors(pid_t pid, HomeFiles& files, UnreadOutput& output, ProcessFacts& facts) {
  constexpr std::size_t kMostDescriptors = 1 << 16;
  const auto own = open_descriptors(pid, kMostDescriptors);
  if (!own || !files.can_duplicate() || shares_descriptor_table(pid))
    return refusal("the state of its descriptors cannot be found out");
  DescriptorSurvey survey(pid, files, output, facts);
  for (const int fd : *own) DROVER_CHECK(survey.add(fd));
  survey.look_at_mappings(pid);
  DROVER_TRY(const std::vector<int> all, numbered_entries("/proc"));
  for (const pid_t other : all)
    if (other != pid && other != getpid()) survey.look_at_other(other);
  return {};
}

}  // namespace drover
