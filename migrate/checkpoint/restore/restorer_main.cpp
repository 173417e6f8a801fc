// restorer: restarts a job from a checkpoint. mosrun starts it, with its end of a socket as
// descriptor 3.
#include <unistd.h>

#include <csignal>
#include <cstdio>

#include "common/crash_report.h"
#include "common/local/messages.h"
#include "common/version.h"
#include "migrate/checkpoint/restore/restore.h"

int main(int argc, char** argv) {
  drover::report_crashes();
  if (drover::answer_version("restorer", argc, argv)) return 0;
  using namespace drover;
  LocalSocket mosrun{OwnedFd(3)};
  const auto packet = mosrun.receive(kForever);
  if (!packet || !*packet) {
    std::fputs("restorer: is started by mosrun -R, not by hand\n", stderr);
    return 2;
  }
  ::signal(SIGPIPE, SIG_IGN);
  ::close_range(4, ~0U, 0);
  const auto order = decode_message<restart::Order>((*packet)->data, "order");
  const Status restored = order ? checkpoint::restore_job(*order, mosrun) : order.error();
  if (restored) return 0;
  restart::Event event;
  event.set_failed(restored.error().message());
  static_cast<void>(mosrun.send(encode_message(event)));
  return 1;
}
