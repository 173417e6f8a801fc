#include "migrate/deputy/seccomp/read_filters.h"

#include <sys/ptrace.h>

#include <thread>

#include "common/keepalive.h"
#include "common/local/messages.h"
#include "common/process/interrupted/short_transfer.h"
#include "common/process/threads/thread_list.h"
#include "common/process/tracing/tracer.h"
#include "migrate/deputy/departure/early_stop.h"
#include "migrate/order.pb.h"
#include "remote-syscall/seccomp/filtered_calls.h"

namespace drover {
namespace {

// The oldest has the index 0 (get_nth_filter() in the kernel's kernel/seccomp.c).
Result<SeccompFilters> filters_of_stopped(pid_t tid) {
  for (SeccompFilters filters;;) {
    std::vector<sock_filter> program(BPF_MAXINSNS);
    const long length = ptrace(PTRACE_SECCOMP_GET_FILTER, tid, filters.size(), program.data());
    if (length < 0 && (errno == ENOENT || errno == EINVAL)) return filters;
    if (length < 0 && errno == EACCES)
      return unmovable("its seccomp filter cannot be read: migrated is confined itself");
    if (length < 0) return errno_error("read its seccomp filter");
    DROVER_CHECK(filters.add({program.begin(), program.begin() + length}));
  }
}

/// The calls with which a transfer is continued after a stop may be denied.
Status await_end_of_transfer(pid_t pid, pid_t tid) {
  constexpr std::chrono::milliseconds kPause{2};
  constexpr int kMostPauses = 250;
  for (int pauses = 0; is_blocked_in_transfer(pid, tid); ++pauses) {
    if (pauses == kMostPauses)
      return try_again("its seccomp filter cannot be read while it is blocked in I/O; try again");
    std::this_thread::sleep_for(kPause);
  }
  return {};
}

/// `common`: those of the threads before, encoded.
Status read_thread_filters(pid_t pid, pid_t tid, std::optional<Bytes>& common,
                           EarlierSleeps& sleeps) {
  ForeignMemory memory(pid, {});
  LeavingThread thread(pid, tid, memory, &sleeps);
  DROVER_CHECK(await_end_of_transfer(pid, tid));
  DROVER_TRY(const bool is_there, thread.seize());
  if (!is_there) return {};
  DROVER_CHECK(thread.inspect_stopped([&]() -> Status {
    DROVER_TRY(memory, ForeignMemory::of(pid));  // only now: it may have been in an execve
    DROVER_TRY(const SeccompFilters filters, filters_of_stopped(tid));
    const Bytes own = filters.encode();
    if (common == own) return {};
    if (common) return unmovable("its threads have different seccomp filters");
    common = own;
    return check_allows_moves(filters);
  }));
  DROVER_CHECK(thread.let_go());
  return {};
}

Result<Bytes> read_process_filters(pid_t pid, EarlierSleeps& sleeps) {
  EarlyStop::await_end(pid);
  DROVER_TRY(const auto tids, threads_of(pid));
  std::optional<Bytes> common;
  for (const pid_t tid : tids) {
    Status read;
    run_as_tracer([&] { read = read_thread_filters(pid, tid, common, sleeps); });
    if (!read) return read.error();
  }
  if (!common) return process_gone("the process has exited");
  return *std::move(common);
}

Result<ReadFilters> decode_read_filters(const order::ReadFilters& message) {
  ReadFilters read;
  DROVER_TRY(read.filters, SeccompFilters::decode(field_bytes(message.filters())));
  for (WireReader r(field_bytes(message.sleeps())); r.remaining() > 0 && !r.failed();) {
    const auto tid = r.number<pid_t>();
    read.sleeps[tid] = r.record<Registers>();
  }
  return read;
}

}  // namespace

Status send_filters_of(pid_t pid, LocalSocket deputy) {
  order::ReadFilters message;
  EarlierSleeps sleeps;
  if (const auto filters = read_process_filters(pid, sleeps)) {
    WireWriter w;
    for (const auto& [tid, registers] : sleeps) {
      w.number(tid);
      w.record(registers);
    }
    message.set_sleeps(to_field(w.data()));
    message.set_filters(to_field(*filters));
  } else {
    message.set_error(filters.error().message());
    message.set_error_kind(static_cast<std::uint32_t>(filters.error().kind));
  }
  return deputy.send(encode_message(message));
}

Result<ReadFilters> receive_filters(LocalSocket reader) {
  constexpr int kMostPeriods = 30;
  for (int period = 0; period < kMostPeriods; ++period) {
    keep_alive();
    const auto packet = reader.receive(kKeepalivePeriod, 0);
    if (!packet && packet.error().code == ETIMEDOUT) continue;
    if (!packet || !*packet) break;
    DROVER_TRY(const auto message, decode_message<order::ReadFilters>((*packet)->data, "filters"));
    if (message.error().empty()) return decode_read_filters(message);
    return Error{0, message.error(), static_cast<ErrorKind>(message.error_kind())};
  }
  return unreachable("its seccomp filter cannot be read: no reply from seccomp-reader");
}

}  // namespace drover
