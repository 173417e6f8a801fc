// What a system call means to a rerun (docs/internals/protection.md, "Reruns"). A call that is not
// named here is a barrier, so an omission can only make a rerun fail.
#pragma once

#include <vector>

#include "remote-syscall/table/syscall_table.h"

namespace drover {

enum class CallRole : std::uint8_t {
  kBarrier,   ///< it has to be repeated, and nothing passes it
  kQuery,     ///< it changes nothing
  kRead,      ///< read(2)
  kWrite,     ///< write(2) and writev(2)
  kWait,      ///< for a time, a signal or a descriptor
  kOfThread,  ///< it changes only the name or the CPUs of a thread
  kAdvice,    ///< about a file's cache
  kNewThread,
};

/// The arguments are those of a CallRequest.
CallRole role_of_call(int number, const CallArguments& arguments);
/// The same for a call that has ended. One that has failed or found nothing is a query, as a rule.
CallRole role_of_ended_call(int number, const CallArguments& arguments, std::int64_t result);

/// The descriptors among its arguments, the most important one first. A call that is not known
/// to have none is taken to have one in its first argument.
std::vector<int> descriptors_of_call(int number, const CallArguments& arguments);
/// Whether it leaves nothing behind once the descriptor is closed, if that is a file's and was
/// opened for reading.
bool only_reads_file(int number, const CallArguments& arguments);
/// Whether it makes an epoll instance, or an eventfd or a pipe that never blocks. Runtimes make
/// those when they first need them, and no other process can tell.
bool makes_private_object(int number, const CallArguments& arguments);
/// Whether it uses or closes such objects, and does not wait.
bool only_uses_private_objects(int number, const CallArguments& arguments);
/// Whether it asks for the size of a descriptor's file or the offset in it.
bool tells_size(int number);
bool waits_in_epoll(int number);

}  // namespace drover
