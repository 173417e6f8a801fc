#include "migrate/journal/call_roles.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>

namespace drover {
namespace {

bool asks_terminal(const CallArguments& arguments) {
  constexpr unsigned kTcgets2 = 0x802c542a;  // whose macro needs the kernel's struct termios2
  const auto request = static_cast<unsigned>(arguments[1]);
  return request == TCGETS || request == kTcgets2 || request == TIOCGWINSZ || request == TIOCGPGRP;
}

}  // namespace

CallRole role_of_call(int number, const CallArguments& arguments) {
  const auto if_so = [](bool holds, CallRole role) { return holds ? role : CallRole::kBarrier; };
  switch (number) {
    case SYS_read:
      return CallRole::kRead;
    case SYS_write:
    case SYS_writev:
      return CallRole::kWrite;
    case SYS_poll:
    case SYS_ppoll:
    case SYS_select:
    case SYS_pselect6:
    case SYS_epoll_wait:
    case SYS_epoll_pwait:
    case SYS_nanosleep:
    case SYS_clock_nanosleep:
    case SYS_pause:
    case SYS_rt_sigsuspend:
      return CallRole::kWait;
    case SYS_pread64:
    case SYS_preadv:
      return CallRole::kQuery;
    case SYS_lseek:
      return if_so(arguments[1] == 0 && static_cast<int>(arguments[2]) == SEEK_CUR,
                   CallRole::kQuery);
    case SYS_ioctl:
      return if_so(asks_terminal(arguments), CallRole::kQuery);
    case SYS_prctl:
      if (arguments[0] == PR_SET_NAME || arguments[0] == PR_GET_NAME) return CallRole::kOfThread;
      break;
    case SYS_sched_setaffinity:
      return if_so(arguments[0] == 0, CallRole::kOfThread);
    case SYS_fadvise64:
    case SYS_readahead:
      return CallRole::kAdvice;
    case SYS_clone:
    case SYS_clone3:
      return if_so((arguments[0] & CLONE_THREAD) != 0, CallRole::kNewThread);
    default:
      break;
  }
  return if_so(call_has(number, arguments, CallFlag::kNoEffect), CallRole::kQuery);
}

CallRole role_of_ended_call(int number, const CallArguments& arguments, std::int64_t result) {
  const CallRole role = role_of_call(number, arguments);
  if (role != CallRole::kBarrier && role != CallRole::kRead && role != CallRole::kWrite)
    return role;
  // These errors tell of an effect, or are told only once.
  const bool is_effect = number == SYS_close || number == SYS_connect || result == -EPIPE ||
                         result == -ECONNRESET || result == -EIO || result == -ENOSPC ||
                         result == -EDQUOT || result == -EFBIG || result == -EFAULT;
  if (result < 0) return is_effect ? CallRole::kBarrier : CallRole::kQuery;
  const bool has_found_nothing = result == 0 && (number == SYS_wait4 || role == CallRole::kWrite);
  return has_found_nothing ? CallRole::kQuery : role;
}

std::vector<int> descriptors_of_call(int number, const CallArguments& arguments) {
  const auto at = [&](auto... indices) {
    return std::vector<int>{static_cast<int>(arguments.at(indices))...};
  };
  switch (number) {
    case SYS_mmap:
      return at(4);
    case SYS_epoll_ctl:
      return at(2, 0);
    case SYS_symlinkat:
      return at(1);
    case SYS_dup2:
    case SYS_dup3:
    case SYS_sendfile:
    case SYS_tee:
      return at(0, 1);
    case SYS_splice:
    case SYS_copy_file_range:
    case SYS_renameat:
    case SYS_renameat2:
    case SYS_linkat:
      return at(0, 2);
    case SYS_alarm:
    case SYS_setitimer:
    case SYS_timer_create:
    case SYS_timer_settime:
    case SYS_timer_delete:
    case SYS_eventfd2:
    case SYS_epoll_create1:
    case SYS_socket:
    case SYS_socketpair:
    case SYS_prctl:
    case SYS_umask:
    case SYS_wait4:
    case SYS_waitid:
      return {};
    default:
      break;
  }
  const Syscall& row = syscall_row(number);
  const bool has_none =
      row.arity == 0 || row.arguments[0].is_pointer() ||
      call_has(number, arguments,
               CallFlag::kAsksOfProcess | CallFlag::kAsksOfThread | CallFlag::kAsksForIds |
                   CallFlag::kTellsCpuTime | CallFlag::kChangesLimits | CallFlag::kChangesSchedule);
  return has_none ? std::vector<int>() : at(0);
}

bool only_reads_file(int number, const CallArguments& arguments) {
  switch (number) {
    case SYS_read:
    case SYS_readv:
    case SYS_pread64:
    case SYS_preadv:
    case SYS_lseek:
    case SYS_getdents64:
    case SYS_fstat:
    case SYS_newfstatat:
    case SYS_statx:
    case SYS_fstatfs:
    case SYS_close:
      return true;
    case SYS_fcntl:
      return arguments[1] == F_GETFD || arguments[1] == F_SETFD || arguments[1] == F_GETFL ||
             arguments[1] == F_SETFL;
    case SYS_ioctl:
      return asks_terminal(arguments) || arguments[1] == FIOCLEX || arguments[1] == FIONREAD;
    default:
      return false;
  }
}

// EFD_NONBLOCK and EFD_CLOEXEC have the values of their O_ counterparts (eventfd(2)).
bool makes_private_object(int number, const CallArguments& arguments) {
  constexpr std::uint64_t kFlags = O_NONBLOCK | O_CLOEXEC;
  return number == SYS_epoll_create1 ||
         ((number == SYS_eventfd2 || number == SYS_pipe2) && (arguments[1] & kFlags) == kFlags);
}

bool only_uses_private_objects(int number, const CallArguments& arguments) {
  if (waits_in_epoll(number)) return static_cast<int>(arguments[3]) == 0;
  if (number == SYS_fcntl)
    return arguments[1] == F_GETFD || arguments[1] == F_SETFD || arguments[1] == F_GETFL;
  return number == SYS_read || number == SYS_write || number == SYS_epoll_ctl ||
         number == SYS_close;
}

bool tells_size(int number) {
  return number == SYS_fstat || number == SYS_newfstatat || number == SYS_statx ||
         number == SYS_lseek || number == SYS_stat || number == SYS_lstat;
}

bool waits_in_epoll(int number) { return number == SYS_epoll_wait || number == SYS_epoll_pwait; }

}  // namespace drover
