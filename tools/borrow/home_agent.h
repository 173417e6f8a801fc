// borrowd at the home of a personal cluster. It takes over the logins that its clients have
// started, admits their hosts, and gives all nodes the membership list.
#pragma once

#include "common/local/socket.h"

namespace drover::borrow {

/// `starter` is its first client. Unless the cluster `is_lasting`, it ends when that hangs up.
Status run_home(LocalSocket starter, bool is_lasting);

}  // namespace drover::borrow
