#include "migrate/deputy/recovery/rerun_service.h"

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>

#include <climits>
#include <cstring>

#include "common/clock.h"
#include "common/keepalive.h"
#include "common/log.h"
#include "common/process/user_thread.h"
#include "migrate/deputy/recovery/descriptor_survey.h"
#include "migrate/image/io_rings.h"
#include "migrate/journal/call_description.h"
#include "migrate/journal/call_roles.h"

namespace drover {
namespace {

bool is_ready_for(const OwnedFd& file, short event, std::chrono::milliseconds patience = {}) {
  pollfd one{file.get(), event, 0};
  return poll(&one, 1, static_cast<int>(patience.count())) == 1;
}

// A terminal may be stopped by its user. What is ready takes a piece at once.
Status write_patiently(const OwnedFd& file, ByteView bytes, std::size_t piece) {
  while (!bytes.empty()) {
    keep_alive();
    if (!is_ready_for(file, POLLOUT, kKeepalivePeriod)) continue;
    const ssize_t written = write(file.get(), bytes.data(), std::min(bytes.size(), piece));
    if (written < 0 && errno != EAGAIN && errno != EINTR)
      return errno_error("write its output anew");
    bytes = bytes.subspan(static_cast<std::size_t>(std::max<ssize_t>(written, 0)));
  }
  return {};
}

}  // namespace

RerunService::~RerunService() {
  if (has_ended(process_.away().pid)) return;
  Status undone;
  for (const int fd : opened_)
    if (undone) undone = close_in_p(fd);
  for (const std::int32_t tid : spare_threads_)
    if (const auto spare = server().threads().find(tid); spare && undone)
      undone = server().threads().end(**spare);
  if (!undone) log_warn("cannot clean up after a rerun: {}", undone.error().message());
}

Status RerunService::begin(SupervisorLink& old_link) {
  constexpr std::chrono::milliseconds kOfCoarseClock{20};
  HomeServer& home = server();
  if (!home.children().empty() || home.threads().stop_begun() || home.is_halted())
    return refusal("it is stopped, or is starting a program");
  DROVER_CHECK(home.writes().settle());
  Status settled = home.begin_recall();
  facts_.position = protection_.stored().sent().end();
  for (HomeThread& thread : home.threads().all())
    facts_.threads.push_back({thread.inner_tid(), thread.signals().count_told()});
  static_cast<void>(old_link.order_to_stay());
  DROVER_CHECK(home.end_recall());
  if (!settled) return settled;
  DROVER_CHECK(home.threads().park());

  facts_.image_time_ns =
      now_ns(CLOCK_REALTIME) - (protection_.time_since_image_began() + kOfCoarseClock).count();
  DROVER_CHECK(survey_descriptors(process_.away().pid, home.descriptors(),
                                  protection_.effects().output(), facts_));
  facts_.deleted_files =
      protection_.effects().output().deleted_since(protection_.stored().sent().begin());
  DROVER_TRY(const auto areas, read_memory_areas(process_.away().pid));
  if (check_rings_are_idle(areas, process_.away().memory))
    for (const MemoryArea& area : areas)
      if (is_io_ring(area)) facts_.idle_rings.push_back(area.range);
  encoded_facts_ = facts_.encode();
  outcome_.begin_service();
  outcome_.expect_snapshot();
  return {};
}

Result<Bytes> RerunService::try_call(ByteView payload) {
  DROVER_TRY(TrialCall call, TrialCall::decode(payload));
  CallRequest& request = call.request;
  const bool is_about_files = syscall_row(request.number).lookup ||
                              only_reads_file(request.number, request.arguments) ||
                              only_uses_private_objects(request.number, request.arguments);
  DROVER_TRY(HomeThread* const thread,
             stop_thread(is_about_files ? std::nullopt : std::optional(call.tid)));
  const Scratch& scratch = thread->hollow().scratch();
  CallReply reply;
  Bytes data;
  if (request.number == SYS_clone) {
    DROVER_TRY(const auto made, add_thread(*thread));
    if (!made) return Bytes();
    reply.result = *made;
  } else if (is_unnoticed(request)) {
    const ForeignMemory& memory = process_.away().memory;
    server().descriptors().before_in_p(request);
    const CallArguments arguments = place(request, scratch.data());
    DROVER_TRY(Injection injection, Injection::trapping(thread->hollow().thread(), scratch));
    if (!request.data.empty()) DROVER_CHECK(memory.write(scratch.data(), request.data));
    DROVER_TRY(reply.result, injection.raw(request.number, arguments));
    DROVER_CHECK(read_returned(request, reply.result, memory, scratch.data(), reply, data));
    server().timers().after(request, thread->inner_tid(), std::nullopt, reply.result, data);
    if (request.number == SYS_close) {
      opened_.erase(static_cast<int>(request.arguments[0]));
      private_objects_.erase(static_cast<int>(request.arguments[0]));
    }
    DROVER_TRY(const bool is_usable, keep_descriptors(injection, call, reply.result, data));
    DROVER_CHECK(injection.end());
    if (!is_usable) return Bytes();
  } else {
    return Bytes();
  }
  WireWriter answer;
  reply.encode(answer);
  return answer.take();
}

Result<Bytes> RerunService::try_access(ByteView payload) {
  DROVER_TRY(MemoryAccess access, MemoryAccess::decode(payload));
  if (!access.only_reads()) return Bytes();
  DROVER_TRY(HomeThread* const thread, stop_thread(std::nullopt));
  HollowThread& hollow = thread->hollow();
  DROVER_TRY(const MemoryAccessed::End end,
             access.run.empty() ? hollow.execute(access.instruction)
                                : hollow.execute_run(access.run, access.instruction.registers));
  DROVER_CHECK(thread->look());
  return MemoryAccessed{access.tid, end, std::move(access.instruction)}.encode();
}

// Files may have been opened since the rerun began.
Status RerunService::check(const RerunEnd& end) {
  if (outcome_.image() == nullptr) return refusal("the spool has no room for its new image");
  if (server().threads().stop_begun() || server().is_halted()) return try_again("it is stopped");
  ProcessFacts now;
  if (std::ranges::contains(end.adjustments, Adjustment::kCut, &Adjustment::kind))
    DROVER_CHECK(survey_descriptors(process_.away().pid, server().descriptors(),
                                    protection_.effects().output(), now));
  for (const Adjustment& adjustment : end.adjustments) {
    const auto file = std::ranges::find(now.descriptors, adjustment.fd, &DescriptorFacts::fd);
    if (adjustment.kind == Adjustment::kCut &&
        (file == now.descriptors.end() || file->unread_bytes < adjustment.count))
      return refusal("another process has used a file that had to be written anew");
    const OwnedFd regular = server().descriptors().duplicate_of_regular(adjustment.fd);
    struct statvfs disk {};
    if (regular && fstatvfs(regular.get(), &disk) == 0 && disk.f_blocks > 0 &&
        disk.f_bavail * disk.f_frsize < adjustment.data.size())
      return Error{ENOSPC, "write its output anew"};
  }
  return {};
}

Status RerunService::commit(const RerunEnd& end) {
  opened_.clear();
  spare_threads_.clear();
  server().effects().happened("a recovery");
  for (const Adjustment& adjustment : end.adjustments) DROVER_CHECK(adjust(adjustment));
  DROVER_CHECK(server().threads().keep_only({end.tids}));
  return protection_.note_rerun(outcome_, facts_.position);
}

// A signal that it meets is told as usual, and reaches the body after the recovery. Programs expect
// a signal in their main thread, which gets none while it is stopped. So that is the last choice.
Result<HomeThread*> RerunService::stop_thread(std::optional<std::int32_t> tid) {
  HomeThread* thread = &server().threads().leader();
  for (HomeThread& other : server().threads().all()) {
    if (!server().rooms().is_common(other.hollow().scratch())) thread = &other;
    if (thread->inner_tid() == tid) break;
  }
  DROVER_TRY(const bool is_stopped, thread->stop_for_us());
  if (!is_stopped) return try_again("it was stopped or killed during the replay");
  thread->parking().delay();
  return thread;
}

bool RerunService::is_unnoticed(const CallRequest& request) const {
  const int number = request.number;
  const CallArguments& arguments = request.arguments;
  const CallRole role = role_of_call(number, arguments);
  const auto fds = descriptors_of_call(number, arguments);
  if (!fds.empty() && private_objects_.contains(fds.front()) &&
      only_uses_private_objects(number, arguments))
    return true;
  if (makes_private_object(number, arguments) || (number == SYS_poll && arguments[2] == 0))
    return true;
  // epoll(7) refuses a regular file, and forgets any other when that is closed.
  const bool is_of_own_file = !fds.empty() && opened_.contains(fds.front()) &&
                              (only_reads_file(number, arguments) || number == SYS_epoll_ctl);
  return is_of_own_file || flags_of_reading_open(number, arguments) ||
         role == CallRole::kOfThread || (role == CallRole::kQuery && number != SYS_restart_syscall);
}

// It blocks all signals until the new body tells its mask.
Result<std::optional<std::int64_t>> RerunService::add_thread(HomeThread& maker) {
  DROVER_TRY(const auto made, maker.dispatcher().add_thread(CLONE_SYSVSEM));
  if (!made || *made < 0) return made;
  server().threads().add_new();
  HomeThread& spare = server().threads().all().back();
  spare_threads_.push_back(spare.inner_tid());
  DROVER_CHECK(spare.hollow().thread().set_signal_mask(kAllSignals));
  return made;
}

// The lower numbers may still be given out by the journal, so new descriptors are moved.
Result<bool> RerunService::keep_descriptors(Injection& injection, const TrialCall& call,
                                            std::int64_t& result, Bytes& data) {
  const CallRequest& request = call.request;
  const bool makes = makes_private_object(request.number, request.arguments);
  if (result < 0 || !(makes || request.has(CallFlag::kOpensFile))) return true;
  const auto ends = record_at<std::array<int, 2>>(data);
  std::vector<int> fds =
      ends ? std::vector{(*ends)[0], (*ends)[1]} : std::vector{static_cast<int>(result)};
  for (int& fd : fds) {
    const auto old = static_cast<std::uint64_t>(fd);
    DROVER_TRY(const std::int64_t flags, injection.raw(SYS_fcntl, {old, F_GETFD}));
    const std::uint64_t command = flags == FD_CLOEXEC ? F_DUPFD_CLOEXEC : F_DUPFD;
    std::int64_t moved = -EMFILE;
    if (!opened_own_memory(process_.away().pid, fd)) {
      DROVER_TRY(moved, injection.raw(SYS_fcntl,
                                      {old, command, static_cast<std::uint64_t>(call.least_fd)}));
    }
    DROVER_CHECK(injection.raw(SYS_close, {old}));
    fd = static_cast<int>(moved);
    if (fd >= 0) opened_.insert(fd);
    if (fd >= 0 && makes) private_objects_.insert(fd);
  }
  if (ends)
    std::memcpy(data.data(), fds.data(), sizeof *ends);
  else
    result = fds.front();
  return std::ranges::min(fds) >= 0;
}

// A file is cut before it is written, so it is never more than the beginning of one run's output.
// The program may have synchronized the old bytes.
Status RerunService::adjust(const Adjustment& adjustment) {
  constexpr std::size_t kForTerminal = 256;
  if (adjustment.kind == Adjustment::kClose) return close_in_p(adjustment.fd);
  if (adjustment.kind == Adjustment::kCut)
    return protection_.effects().output().cut(adjustment.fd, adjustment.count);
  const auto facts = std::ranges::find(facts_.descriptors, adjustment.fd, &DescriptorFacts::fd);
  if (facts == facts_.descriptors.end() || facts->kind == DescriptorFacts::kOther)
    return malformed("end of a rerun: invalid descriptor");
  if (adjustment.kind == Adjustment::kWriteBehind)
    return facts->kind == DescriptorFacts::kPipe
               ? server().writes().write_behind(adjustment.fd, adjustment.data)
               : malformed("end of a rerun: invalid descriptor");
  const OwnedFd file = server().descriptors().duplicate(adjustment.fd);
  if (!file) return errno_error("duplicate a descriptor");
  if (adjustment.kind == Adjustment::kSeek)
    return lseek(file.get(), static_cast<off_t>(adjustment.count), SEEK_SET) < 0
               ? errno_error("seek in its input")
               : Status{};
  const bool is_own = facts->is_private != 0 && (facts->kind == DescriptorFacts::kPipe ||
                                                 facts->kind == DescriptorFacts::kEventFd);
  if (adjustment.kind == Adjustment::kDrain) {
    std::array<std::byte, PIPE_BUF> dropped{};
    while (is_own && is_ready_for(file, POLLIN) &&
           read(file.get(), dropped.data(), dropped.size()) > 0)
      keep_alive();
    return {};
  }
  const bool is_regular = facts->kind == DescriptorFacts::kRegular;
  if (!is_regular && !is_own && facts->kind != DescriptorFacts::kTerminal)
    return malformed("end of a rerun: invalid descriptor");
  DROVER_CHECK(write_patiently(file, adjustment.data, is_regular ? SIZE_MAX : kForTerminal));
  return is_regular && user_thread::call(true, [&] { return fdatasync(file.get()); }) != 0
             ? errno_error("write its output anew")
             : Status{};
}

Status RerunService::close_in_p(int fd) {
  server().descriptors().forget(fd);
  return process_.borrow_thread([fd](Injection& injection) -> Status {
    DROVER_CHECK(injection.raw(SYS_close, {static_cast<std::uint64_t>(fd)}));
    return {};
  });
}

}  // namespace drover
