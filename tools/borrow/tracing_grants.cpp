#include "tools/borrow/tracing_grants.h"

#include <sys/prctl.h>
#include <sys/syscall.h>

#include <thread>

#include "common/keepalive.h"
#include "common/process/injection/injection.h"
#include "common/process/proc_status.h"
#include "common/process/tracing/tracer.h"
#include "migrate/deputy/stopping/leaving_thread.h"
#include "migrate/process_tree.h"
#include "migrate/tracing_rights.h"

namespace drover::borrow {
namespace {

Status name_tracer(LeavingThread& thread, const ForeignMemory& memory, pid_t tracer) {
  DROVER_TRY(const bool is_there, thread.freeze_outside({}));
  if (!is_there) return {};
  DROVER_TRY(Injection injection, Injection::returning(thread.thread(), memory));
  DROVER_CHECK(injection.raw(SYS_prctl, {PR_SET_PTRACER, static_cast<std::uint64_t>(tracer)}));
  return injection.end();
}

// A seccomp filter might kill the process for the call.
void grant(const TracingRequest& request) {
  const auto status = ProcStatus::read(request.process);
  const auto memory = ForeignMemory::of(request.process);
  if (!status || status->decimal("Seccomp") != 0U || !memory) return;
  LeavingThread thread(request.process, request.process, *memory);
  if (const auto seized = thread.seize(); !seized || !*seized) return;
  static_cast<void>(name_tracer(thread, *memory, request.tracer));
  const auto deadline = std::chrono::steady_clock::now() + kStopPatience;
  for (auto gone = thread.let_go(); gone && !*gone && std::chrono::steady_clock::now() < deadline;
       gone = thread.let_go())
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
}

}  // namespace

void grant_tracing(LocalListener& listener, pid_t job) {
  auto asker = listener.accept(kNoWait);
  const auto packet = asker ? asker->receive(kKeepalivePeriod, 0) : asker.error();
  if (!packet || !*packet || (*packet)->data.size() != sizeof(TracingRequest)) return;
  const auto request = WireReader((*packet)->data).record<TracingRequest>();
  if (request.process != job && descends_from(request.process, ::getpid()))
    run_as_tracer([&] { grant(request); });
  static_cast<void>(asker->send(as_bytes("."), {}, kNoWait));
}

}  // namespace drover::borrow
