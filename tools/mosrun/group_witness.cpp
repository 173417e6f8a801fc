#include "tools/mosrun/group_witness.h"

#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include "common/signal_set.h"
#include "tools/mosrun/files.h"

namespace drover::mosrun {

GroupWitness::GroupWitness() {
  int ends[2];
  if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return;
  socket_.reset(ends[0]);
  const OwnedFd theirs(ends[1]);
  pid_ = fork();
  if (pid_ == 0) serve(theirs);
}

GroupWitness::~GroupWitness() {
  if (pid_ > 0 && kill(pid_, SIGKILL) == 0) waitpid(pid_, nullptr, 0);
}

void GroupWitness::pass_on(int signal, pid_t sender, pid_t job) const {
  const bool has_reached_job = has_got(signal) && getpgid(job) == getpgrp();
  if (!has_reached_job && sender != job) kill(job, signal);
}

bool GroupWitness::has_got(int signal) const {
  int taken = 0;
  return send(socket_.get(), &signal, sizeof signal, MSG_NOSIGNAL) > 0 &&
         recv(socket_.get(), &taken, sizeof taken, 0) > 0 && taken == signal;
}

void GroupWitness::serve(const OwnedFd& socket) {
  prctl(PR_SET_NAME, "group-witness");  // for "pkill mosrun" to miss it
  close_all_but({socket.get()});
  for (int signal = 0; recv(socket.get(), &signal, sizeof signal, 0) > 0;) {
    const sigset_t asked = signal_set({signal});
    const timespec now{};
    const int taken = sigtimedwait(&asked, nullptr, &now);
    send(socket.get(), &taken, sizeof taken, MSG_NOSIGNAL);
  }
  _exit(0);
}

}  // namespace drover::mosrun
