#include "migrate/tracing_rights.h"

#include <sys/uio.h>

#include "common/keepalive.h"
#include "common/local/socket.h"
#include "common/personal_files.h"
#include "common/privileges.h"
#include "migrate/process_status.h"

namespace drover {
namespace {

std::optional<LocalSocket> connect_to_job_parent(pid_t pid) {
  constexpr int kMostGenerations = 4096;
  auto below = glance_at_process(pid);
  for (int i = 0; below && i < kMostGenerations; ++i, below = glance_at_process(below->parent))
    if (auto socket = LocalSocket::connect_at_once(parent_socket_path(below->parent)))
      return *std::move(socket);
  return std::nullopt;
}

}  // namespace

// The kernel checks the right before the address (process_vm_readv(2)).
bool lacks_right_to_trace(pid_t pid) {
  if (may_trace_all()) return false;
  char byte = 0;
  const iovec here{&byte, 1}, there{nullptr, 1};
  return ::process_vm_readv(pid, &here, 1, &there, 1, 0) < 0 && errno == EPERM;
}

bool has_job_parent(pid_t pid) { return connect_to_job_parent(pid).has_value(); }

void obtain_right_to_trace(pid_t pid) {
  constexpr int kMostPeriods = 10;
  if (!lacks_right_to_trace(pid)) return;
  auto parent = connect_to_job_parent(pid);
  const TracingRequest request{pid, ::getppid()};
  if (!parent || !parent->send(std::as_bytes(std::span(&request, 1)))) return;
  for (int period = 0; period < kMostPeriods; ++period, keep_alive())
    if (const auto answer = parent->receive(kKeepalivePeriod, 0);
        answer || answer.error().code != ETIMEDOUT)
      return;
}

}  // namespace drover
