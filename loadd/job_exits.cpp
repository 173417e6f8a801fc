#include "loadd/job_exits.h"

#include <cerrno>
#include <utility>

namespace drover {
namespace {

/// More than a socket has room for.
constexpr int kMostExitMessages = 10'000;

/// Whether it concerns only some processes: they have ended, are watched already, or are too many.
bool spares_other_watches(const Error& error) {
  return error.code == ESRCH || error.code == EEXIST || error.code == ENOSPC ||
         error.code == ENOBUFS;
}

}  // namespace

std::vector<KernelAccounting::Exit> JobExits::follow(const local::JobList& list) {
  std::vector<KernelAccounting::Exit> exits;
  KernelAccounting* const kernel = module_.get();
  if (kernel == nullptr) return exits;
  watch(*kernel, list);
  // To the end, also after a refusal: what is left would be taken for an answer by the next search.
  for (int taken = 0; taken < kMostExitMessages; ++taken) {
    auto exit = kernel->next_exit();
    if (exit) {
      exits.push_back(*std::move(exit));
    } else if (exit.error().code == EAGAIN) {
      break;
    } else if (!spares_other_watches(exit.error())) {
      module_.lost();
      watched_.clear();
    }
  }
  return exits;
}

void JobExits::watch(KernelAccounting& kernel, const local::JobList& list) {
  std::set<pid_t> listed;
  for (const local::Job& job : list.jobs())
    if (watched_.contains(job.pid()) || kernel.watch(job.pid())) listed.insert(job.pid());
  watched_ = std::move(listed);
}

}  // namespace drover
