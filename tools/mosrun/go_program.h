// What Go has noted in a program about its build (Go's package debug/buildinfo; elf(5)).
#pragma once

#include <string>

namespace drover::mosrun {

/// Whether the file is a program of Go 1.18 or later that is built for any x86-64 CPU.
bool is_go_program_for_v1(const std::string& path);

}  // namespace drover::mosrun
