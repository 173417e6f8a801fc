#include "migrate/tasks/agent/inherited_streams.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/kcmp.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include <algorithm>

#include "common/text.h"
#include "migrate/tasks/agent/local_files.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

using wire::Stream;

constexpr std::size_t kMostInputBytes = 64 << 10;

short ready_events(int fd, short events) {
  pollfd wait{fd, events, 0};
  ::poll(&wait, 1, 0);
  return wait.revents;
}

/// What waits in a pipe, and is left there (tee(2)).
std::string peek_pipe(int fd) {
  std::array<int, 2> ends{};
  if ((ready_events(fd, POLLIN) & POLLIN) == 0 || ::pipe2(ends.data(), O_CLOEXEC | O_NONBLOCK) < 0)
    return {};
  const OwnedFd from(ends[0]), to(ends[1]);
  ::tee(fd, to.get(), kMostInputBytes, SPLICE_F_NONBLOCK);
  std::string bytes(kMostInputBytes, '\0');
  bytes.resize(std::max<ssize_t>(::read(from.get(), bytes.data(), bytes.size()), 0));
  return bytes;
}

/// "R,W" or "fifo:PATH" (GNU make's manual, "POSIX Jobserver Interaction").
std::string jobserver_of(const wire::Start& start) {
  constexpr std::string_view kOption = "--jobserver-auth=";
  std::string found;
  for (const char* name : {"MAKEFLAGS", "CARGO_MAKEFLAGS"})
    for (const std::string& word : split_words(variable_of(start, name).value_or("")))
      if (word.starts_with(kOption)) found = word.substr(kOption.size());
  return found;
}

Status describe_input_pipe(int fd, Stream& stream) {
  stream.set_kind(Stream::INPUT_PIPE);
  const bool has_no_writer = (ready_events(fd, 0) & POLLHUP) != 0;
  stream.set_input(peek_pipe(fd));
  int waiting = 0;
  if (::ioctl(fd, FIONREAD, &waiting) < 0) return errno_error("FIONREAD");
  stream.set_has_ended(has_no_writer && waiting == std::ssize(stream.input()));
  return {};
}

// Input is represented by one byte, which the task must leave alone.
Status describe_socket(int fd, Stream& stream) {
  int type = 0;
  socklen_t size = sizeof type;
  if (::getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &size) < 0) return errno_error("SO_TYPE");
  if (type != SOCK_STREAM && type != SOCK_SEQPACKET) return refusal("a datagram socket");
  stream.set_kind(Stream::SOCKET);
  stream.set_socket_type(type);
  stream.set_takes_output(type == SOCK_STREAM && stream.numbers(0) <= STDERR_FILENO);
  if (ready_events(fd, POLLIN) == 0) return {};
  stream.set_input("?");
  stream.set_has_ended(true);
  return {};
}

Status describe_device(int fd, const struct stat& status, Stream& stream) {
  const auto* const harmless = std::ranges::find_if(
      kHarmlessDevices, [&](const HarmlessDevice& device) { return device.is(status); });
  TerminalState state;
  std::memset(&state, 0, sizeof state);
  if (::tcgetattr(fd, &state.modes) < 0) {
    if (harmless == kHarmlessDevices.end()) return refusal("a device");
    stream.set_path(harmless->path);
    return {};
  }
  int number = 0;
  if (::ioctl(fd, TIOCGPTN, &number) == 0) return refusal("the master of a terminal");
  if ((state.modes.c_lflag & TOSTOP) != 0) return refusal("a terminal with tostop");
  ::ioctl(fd, TIOCGWINSZ, &state.size);
  stream.set_kind(Stream::TERMINAL);
  stream.set_terminal(packed(state));
  stream.set_takes_output((stream.flags() & O_ACCMODE) != O_RDONLY);
  return {};
}

/// An error says what it is.
Status describe_stream(int fd, bool is_jobserver, Stream& stream) {
  const auto status = unpacked<struct stat>(stream.status());
  const int access = stream.flags() & O_ACCMODE;
  if ((stream.flags() & (O_PATH | O_DIRECT | O_ASYNC)) != 0)
    return refusal("open in a special mode");
  stream.set_flags(stream.flags() & (O_ACCMODE | O_APPEND | O_NONBLOCK));
  if (S_ISSOCK(status.st_mode)) return describe_socket(fd, stream);
  if (S_ISCHR(status.st_mode)) return describe_device(fd, status, stream);
  if (S_ISFIFO(status.st_mode)) {
    if (access == O_RDWR) return refusal("a FIFO");
    if (access == O_RDONLY && !is_jobserver) return describe_input_pipe(fd, stream);
    stream.set_kind(is_jobserver ? Stream::JOBSERVER : Stream::OUTPUT_PIPE);
    stream.set_takes_output(!is_jobserver);
    return {};
  }
  const std::string path = path_of_descriptor(fd);
  const off_t offset = ::lseek(fd, 0, SEEK_CUR);
  if ((!S_ISREG(status.st_mode) && !(S_ISDIR(status.st_mode) && offset == 0)) || offset < 0 ||
      !is_valid_path(path) || path.empty() || is_kernel_path(path))
    return refusal("no ordinary file");
  stream.set_offset(offset);
  stream.set_kind(access == O_RDONLY ? Stream::BY_NAME : Stream::OUTPUT_FILE);
  stream.set_takes_output(access != O_RDONLY);
  if (access == O_RDONLY) stream.set_path(path);
  return {};
}

/// Where there is no offset, two descriptions of one file are as one, and so keep their order.
bool is_same_stream(const Stream& one, int ones, const Stream& other, int others) {
  const auto status = unpacked<struct stat>(one.status());
  if (!is_file(id_of_file(status), unpacked<struct stat>(other.status())) ||
      (one.flags() & O_ACCMODE) != (other.flags() & O_ACCMODE))
    return false;
  return (!S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode)) ||
         ::syscall(SYS_kcmp, ::getpid(), ::getpid(), KCMP_FILE, ones, others) == 0;
}

/// Whether nobody has written to an output file since it was described.
bool is_where_it_was(int fd, const Stream& stream) {
  struct stat status {};
  return ::fstat(fd, &status) == 0 &&
         status.st_size == unpacked<struct stat>(stream.status()).st_size &&
         std::cmp_equal(::lseek(fd, 0, SEEK_CUR), stream.offset());
}

}  // namespace

Result<InheritedStreams> InheritedStreams::describe(std::vector<OwnedFd> fds,
                                                    std::span<const int> numbers,
                                                    wire::Start& start) {
  if (fds.size() != numbers.size()) return malformed("missing descriptors");
  const std::string jobserver = jobserver_of(start);
  if (jobserver.starts_with("fifo:")) start.set_jobserver_fifo(jobserver.substr(sizeof "fifo"));
  InheritedStreams all(start);
  for (std::size_t i = 0; i < fds.size(); ++i) {
    const int fd = fds[i].get();
    struct stat status {};
    if (::fstat(fd, &status) < 0) return errno_error("fstat");
    Stream stream;
    stream.set_status(packed(status));
    stream.set_flags(::fcntl(fd, F_GETFL));
    int index = 0;
    while (index < start.streams_size() &&
           !is_same_stream(start.streams(index), all.fds_[index].get(), stream, fd))
      ++index;
    const bool is_new = index == start.streams_size();
    (is_new ? stream : *start.mutable_streams(index)).add_numbers(numbers[i]);
    if (!is_new) continue;
    const bool is_jobserver =
        std::ranges::count(split_words(jobserver, ","), std::to_string(numbers[i])) > 0;
    if (const Status known = describe_stream(fd, is_jobserver, stream); !known)
      return refusal(fmt::format("its descriptor {} is {}", numbers[i], known.error().message()));
    *start.add_streams() = std::move(stream);
    all.fds_.push_back(std::move(fds[i]));
    all.had_reader_.push_back(all.has_reader(index));
  }
  return all;
}

MaybeDiscard InheritedStreams::check_form(const wire::Log& log,
                                          const wire::Outcome& outcome) const {
  if (outcome.positions_size() < start_->streams_size())
    return discard_for(wire::NODE, "malformed outcome");
  const auto takes_output = [this](std::uint64_t index, bool is_file) {
    return index < fds_.size() && stream(index).takes_output() &&
           (stream(index).kind() == Stream::OUTPUT_FILE) == is_file;
  };
  for (const wire::Effect& effect : log.effects())
    if (effect.kind() == wire::Effect::OUTPUT && !takes_output(effect.file(), true))
      return discard_for(wire::NODE, "malformed log");
  for (const wire::Output& output : log.outputs())
    if (!takes_output(output.stream(), false)) return discard_for(wire::NODE, "malformed log");
  return std::nullopt;
}

MaybeDiscard InheritedStreams::check(const wire::Log& log, const wire::Outcome& outcome) const {
  if (auto discard = check_form(log, outcome)) return discard;
  std::vector<bool> is_printed(fds_.size());
  for (const wire::Output& output : log.outputs()) is_printed[output.stream()] = true;
  for (int i = 0; i < start_->streams_size(); ++i) {
    const Stream& stream = start_->streams(i);
    const int fd = fds_[i].get();
    const std::uint64_t position = outcome.positions(i);
    if (is_printed[i] && !outcome.reaction().has_saved() && !has_reader(i))
      return discard_for(wire::STREAM, kOutputIsUnread);
    const bool has_found_nothing = stream.kind() == Stream::INPUT_PIPE && stream.input().empty();
    if (has_found_nothing && (ready_events(fd, POLLIN) & POLLIN) != 0)
      return discard_for(wire::CONFLICT, "input has come that it may have waited for");
    if (position == stream.offset()) continue;
    if (S_ISDIR(unpacked<struct stat>(stream.status()).st_mode))
      return discard_for(wire::STREAM, "it reads an inherited directory");
    const bool is_taken = stream.kind() == Stream::INPUT_PIPE
                              ? position > stream.input().size() ||
                                    !peek_pipe(fd).starts_with(stream.input().substr(0, position))
                              : stream.kind() == Stream::BY_NAME &&
                                    std::cmp_not_equal(::lseek(fd, 0, SEEK_CUR), stream.offset());
    if (is_taken) return discard_for(wire::STREAM, "another process has read its input");
  }
  return check_measured(outcome);
}

MaybeDiscard InheritedStreams::check_measured(const wire::Outcome& outcome) const {
  for (int i = 0; i < start_->streams_size(); ++i)
    if (((outcome.measured() >> i) & 1) != 0 && !is_where_it_was(fd_of(i), stream(i)))
      return discard_for(wire::CONFLICT, path_of_descriptor(fd_of(i)) + " has changed");
  return std::nullopt;
}

bool InheritedStreams::is_input_taken(const wire::Outcome& outcome) const {
  for (int i = 0; i < start_->streams_size(); ++i) {
    const Stream& stream = start_->streams(i);
    if ((stream.kind() == Stream::BY_NAME || stream.kind() == Stream::INPUT_PIPE) &&
        outcome.positions(i) != stream.offset())
      return true;
  }
  return false;
}

Status InheritedStreams::consume_input(const wire::Outcome& outcome) const {
  for (int i = 0; i < start_->streams_size(); ++i) {
    const Stream& stream = start_->streams(i);
    const std::uint64_t position = outcome.positions(i);
    if (position == stream.offset()) continue;
    if (stream.kind() == Stream::BY_NAME && ::lseek(fds_[i].get(), position, SEEK_SET) < 0)
      return errno_error(stream.path());
    if (stream.kind() != Stream::INPUT_PIPE) continue;
    std::string taken(position, '\0');
    const iovec into{taken.data(), taken.size()};  // read(2) might wait
    if (::vmsplice(fds_[i].get(), &into, 1, SPLICE_F_NONBLOCK) != std::ssize(taken) ||
        !stream.input().starts_with(taken))
      return refusal("another process has read its input");
  }
  return {};
}

bool InheritedStreams::has_reader(std::uint64_t index) const {
  return ready_events(fd_of(index), 0) == 0;
}

std::vector<std::uint32_t> InheritedStreams::non_file_outputs() const {
  std::vector<std::uint32_t> indices;
  for (std::uint32_t index = 0; index < fds_.size(); ++index)
    if (stream(index).takes_output() && stream(index).kind() != Stream::OUTPUT_FILE)
      indices.push_back(index);
  return indices;
}

std::optional<std::uint32_t> InheritedStreams::standard_error() const {
  for (std::uint32_t index = 0; index < fds_.size(); ++index)
    if (std::ranges::count(stream(index).numbers(), STDERR_FILENO) > 0) return index;
  return std::nullopt;
}

}  // namespace drover::tasks
