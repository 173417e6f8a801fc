// The programs that a host needs, with their libraries and loader, in a form that runs from any
// directory on any distribution: they are started in that directory, with LD_LIBRARY_PATH=.
#pragma once

#include <string>

#include "common/result.h"

namespace drover::borrow {

/// Differs if the pack of `directory` would. It reads no file.
std::string pack_name(const std::string& directory);

/// A line with the size of all files, a line "OFFSET SIZE NAME" for each, an empty line, and the
/// files. The offsets count from 1, as for tail(1).
Result<std::string> pack_programs(const std::string& directory);

/// Changes a program or library (elf(5)): its loader is ./ld.so, LD_LIBRARY_PATH comes before its
/// own search path, and it loses what is not loaded, such as symbols.
Status make_portable(std::string& image);

}  // namespace drover::borrow
