#include "migrate/deputy/memory/untold_signals.h"

namespace drover {

void add_unforwarded(ProcessState& state, const HomeServer& server) {
  for (ThreadState& thread : state.threads) {
    for (const siginfo_t& info : server.threads().untold(thread.tid))
      thread.undelivered.push_back(info);
    if (!server.threads().stop_begun()) continue;
    std::erase_if(thread.undelivered,
                  [](const siginfo_t& info) { return info.si_signo == SIGCONT; });
  }
}

}  // namespace drover
