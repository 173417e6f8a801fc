// Drover's version. Its number is in the top CMakeLists.txt, and nowhere else.
#pragma once

#include <cstdint>
#include <cstdio>
#include <string_view>

namespace drover {

/// Tells two builds of one version apart. It is the beginning of the commit's name, or of a digest
/// of the sources if they are no commit's (build_id.cmake).
std::uint32_t build_id();

// Scripts take the third word for the version.
inline void print_version(const char* program) {
  std::printf("%s (Drover@%08x) %s\n", program, build_id(), DROVER_VERSION);
}

/// For a helper, which has no Options: prints the version if that is what was asked for.
inline bool answer_version(const char* program, int argc, char** argv) {
  const bool is_asked = argc == 2 && std::string_view(argv[1]) == "--version";
  if (is_asked) print_version(program);
  return is_asked;
}

}  // namespace drover
