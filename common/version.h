// Drover's version. Its number is in the top CMakeLists.txt, and nowhere else.
#pragma once

#include <cstdio>
#include <string_view>

namespace drover {

inline void print_version(const char* program) {
  std::printf("%s (Drover) %s\n", program, DROVER_VERSION);
}

/// For a helper, which has no Options: prints the version if that is what was asked for.
inline bool answer_version(const char* program, int argc, char** argv) {
  const bool is_asked = argc == 2 && std::string_view(argv[1]) == "--version";
  if (is_asked) print_version(program);
  return is_asked;
}

}  // namespace drover
