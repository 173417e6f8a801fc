// What a body says of the files that it uses on its node (ahead/messages.h).
#pragma once

#include "remote-syscall/home/threads/thread_group.h"

namespace drover {

/// Sends what is asked for of a file that is read ahead, or refuses.
Status serve_read(HomeProcess& process, HomeThreadGroup& threads, const ReadAsked& asked);
/// Gives P the descriptors and offsets that the program has.
Status catch_up(HomeProcess& process, HomeThreadGroup& threads, const CatchUp& message);

}  // namespace drover
