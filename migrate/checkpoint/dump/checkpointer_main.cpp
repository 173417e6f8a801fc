// checkpointer: takes one checkpoint, or has a new job's files watched, as the job's user. migrated
// starts it, with its end of a socket as descriptor 3.
#include <cstdio>

#include "common/crash_report.h"
#include "common/local/messages.h"
#include "common/local/socket.h"
#include "common/version.h"
#include "migrate/checkpoint/changes/watcher_client.h"
#include "migrate/checkpoint/dump/dump.h"

int main(int argc, char** argv) {
  drover::report_crashes();
  drover::block_outside_signals();
  if (drover::answer_version("checkpointer", argc, argv)) return 0;
  using namespace drover;
  LocalSocket migrated{OwnedFd(3)};
  const auto packet = migrated.receive(kForever);
  if (!packet || !*packet) {
    std::fputs("checkpointer: is started by migrated, not by hand\n", stderr);
    return 2;
  }
  const auto order = decode_message<checkpoint::Order>((*packet)->data, "order");
  // If that fails, the job's first checkpoint says so.
  if (order && order->watch_only()) return checkpoint::watch_new_job(*order) ? 0 : 1;
  const auto taken = order ? checkpoint::take_checkpoint(*order, migrated) : order.error();
  checkpoint::Report report;
  if (taken) {
    report = *taken;
  } else {
    report.set_error(taken.error().message());
    report.set_obstacle(taken.error().kind == ErrorKind::kUnmovable);
  }
  static_cast<void>(migrated.send(encode_message(report)));
  // To close the socket with an answer unread would be an error for migrated, before it has read
  // that.
  for (auto more = migrated.receive(kForever); more && *more;) more = migrated.receive(kForever);
  return taken ? 0 : 1;
}
