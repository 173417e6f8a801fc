#include "common/daemon_signals.h"

#include <sys/signalfd.h>
#include <unistd.h>

#include <csignal>
#include <utility>

#include "common/signal_set.h"

namespace drover {

Result<DaemonSignals> DaemonSignals::watch(EventLoop& loop, std::function<void()> read_anew,
                                           std::function<void(int signal)> stops) {
  const sigset_t set = signal_set({SIGTERM, SIGINT, SIGHUP});
  DaemonSignals signals;
  signals.fd_.reset(::signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK));
  if (!signals.fd_) return errno_error("signalfd");
  const auto take = [&loop, fd = signals.fd_.get(), read_anew = std::move(read_anew),
                     stops = std::move(stops)](std::uint32_t) {
    signalfd_siginfo info;
    while (::read(fd, &info, sizeof info) == sizeof info) {
      if (info.ssi_signo == SIGHUP) {
        read_anew();
      } else {
        stops(static_cast<int>(info.ssi_signo));
        loop.stop();
      }
    }
  };
  DROVER_TRY(signals.watch_, loop.watch(signals.fd_.get(), EPOLLIN, take));
  return signals;
}

}  // namespace drover
