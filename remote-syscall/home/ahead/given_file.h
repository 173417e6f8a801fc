// Gives P a file that the program has opened on the node: the very one that P opened ahead,
// whatever has become of its name since (unix(7), SCM_RIGHTS).
#pragma once

#include "common/process/injection/injection.h"
#include "remote-syscall/home/files/files.h"

namespace drover {

/// `fd`: the number that it is to have, which is free, as are three more. No thread of P may be in
/// a call that makes descriptors.
Status give_file(Injection& injection, const ForeignMemory& memory, const Scratch& scratch,
                 const HomeFiles& files, const OwnedFd& file, int fd, bool close_on_exec);

}  // namespace drover
