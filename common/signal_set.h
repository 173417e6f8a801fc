// This program's own signals (sigsetops(3), sigprocmask(2)).
#pragma once

#include <csignal>
#include <initializer_list>

namespace drover {

inline sigset_t signal_set(std::initializer_list<int> signals) {
  sigset_t set;
  ::sigemptyset(&set);
  for (const int signal : signals) ::sigaddset(&set, signal);
  return set;
}

/// One that is ignored, as by nohup(1), is to stay so: blocked, it would come all the same.
inline sigset_t signals_not_ignored(std::initializer_list<int> signals) {
  sigset_t set = signal_set({});
  for (const int signal : signals)
    if (struct sigaction now{};
        ::sigaction(signal, nullptr, &now) == 0 && now.sa_handler != SIG_IGN)
      ::sigaddset(&set, signal);
  return set;
}

/// Of the calling thread. Returns the mask as it was.
inline sigset_t change_signal_mask(int how, const sigset_t& set) {
  sigset_t before{};
  ::pthread_sigmask(how, &set, &before);
  return before;
}

}  // namespace drover
