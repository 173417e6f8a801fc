// Where mosrun -S answers mosps --queue and mosctl cancel. The socket is abstract (unix(7)), so it
// goes with its process. Anybody could take such a name, so both ends check who the other is.
#pragma once

#include <sys/types.h>

#include <string>

namespace drover {

inline std::string sweep_socket_name(pid_t pid) {
  return std::string(1, '\0') + "drover-sweep-" + std::to_string(pid);
}

}  // namespace drover
