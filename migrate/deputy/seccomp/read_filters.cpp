#include "migrate/deputy/seccomp/read_filters.h"

#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <utility>

#include "common/keepalive.h"
#include "common/local/messages.h"
#include "common/privileges.h"
#include "common/process/interrupted/tracer_transfer.h"
#include "common/process/threads/thread_list.h"
#include "common/process/tracing/tracer.h"
#include "common/reason.h"
#include "migrate/deputy/stopping/clones.h"
#include "migrate/deputy/stopping/early_stop.h"
#include "migrate/image/io_rings.h"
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
      return unmovable("its seccomp filter cannot be read: migrated is confined itself",
                       Reason::kSeccomp);
    if (length < 0) return errno_error("read its seccomp filter");
    DROVER_CHECK(filters.add({program.begin(), program.begin() + length}));
  }
}

/// Has a wait that our stop has interrupted go on, by no call that the filters may forbid.
Status restart_wait(const TracedThread& thread, bool may_resume) {
  DROVER_TRY(Registers r, thread.registers());
  const auto result = static_cast<std::int64_t>(r.rax);
  const bool begins_anew =
      (result == kErestartRestartblock && is_in_call(r) && !may_resume) ||
      (result == -EINTR && is_made_again_after_eintr(static_cast<int>(r.orig_rax)));
  r.rax = static_cast<std::uint64_t>(kErestartnohand);
  return begins_anew ? thread.set_registers(r) : Status{};
}

class FilterReader {
 public:
  FilterReader(pid_t pid, LocalSocket deputy) : pid_(pid), deputy_(std::move(deputy)) {}

  Status read_all() {
    if (!has_capability(CAP_SYS_ADMIN))
      return unmovable("it has a seccomp filter, which only an installed Drover can read",
                       Reason::kSeccomp);
    EarlyStop::await_end(pid_);
    DROVER_TRY(const auto tids, threads_of(pid_));
    DROVER_CHECK(check_shares_nothing(pid_, CloneSearch::kFamily));
    for (const pid_t tid : tids) {
      if (tid != pid_ && is_ring_thread(pid_, tid)) continue;
      Status read;
      run_as_tracer([&] { read = read_thread(tid); });
      if (!read) return read.error();
    }
    return common_ ? Status{} : process_gone("the process has exited");
  }

  /// Only the first one is sent.
  Status reply(const Status& outcome) {
    if (std::exchange(has_replied_, true)) return {};
    order::ReadFilters message;
    if (outcome) {
      WireWriter w;
      for (const auto& [tid, registers] : sleeps_) {
        w.number(tid);
        w.record(registers);
      }
      message.set_sleeps(to_field(w.data()));
      message.set_filters(to_field(*common_));
    } else {
      message.set_error(outcome.error().message());
      message.set_error_kind(static_cast<std::uint32_t>(outcome.error().kind));
      message.set_error_code(std::string(reason_name(outcome.error().reason)));
    }
    return deputy_.send(encode_message(message));
  }

 private:
  Status read_thread(pid_t tid) {
    if (is_blocked_in_device_write(pid_, tid))
      return try_again("its seccomp filter cannot be read while it writes to a device; try again");
    ForeignMemory memory(pid_, {});
    LeavingThread thread(pid_, tid, memory, &sleeps_);
    DROVER_TRY(const bool is_there, thread.seize());
    if (!is_there) return {};
    DROVER_CHECK(thread.inspect_stopped(
        [&](const Stop& stop) { return inspect(thread.thread(), stop, memory); }));
    DROVER_CHECK(thread.let_go());
    return {};
  }

  Status inspect(const TracedThread& thread, const Stop& stop, ForeignMemory& memory) {
    const Result<SeccompFilters> filters = filters_of_stopped(thread.tid());
    Status accepted = [&]() -> Status {
      // Only now: it may have been in an execve.
      DROVER_TRY(memory, memory_through_thread(pid_, thread.tid()));
      return filters ? accept(*filters) : filters.error();
    }();
    if (accepted) return accepted;
    DROVER_CHECK(restart_wait(thread, filters && filters->allows(SYS_restart_syscall)));
    if (auto rest = TracerTransfer::of(thread, stop, memory)) {
      const Status replied = reply(accepted);  // the rest may take any time
      DROVER_CHECK(rest->finish());
      if (!replied) return replied.error();
    }
    return accepted;
  }

  Status accept(const SeccompFilters& filters) {
    const Bytes own = filters.encode();
    if (common_ == own) return {};
    if (common_) return unmovable("its threads have different seccomp filters", Reason::kSeccomp);
    common_ = own;
    return check_allows_moves(filters);
  }

  pid_t pid_;
  LocalSocket deputy_;
  std::optional<Bytes> common_;  // the filters of the threads so far, encoded
  EarlierSleeps sleeps_;
  bool has_replied_ = false;
};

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
  FilterReader reader(pid, std::move(deputy));
  return reader.reply(reader.read_all());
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
    return Error{0, message.error(), static_cast<ErrorKind>(message.error_kind()),
                 reason_named(message.error_code())};
  }
  return unreachable("its seccomp filter cannot be read: no reply from seccomp-reader");
}

}  // namespace drover
