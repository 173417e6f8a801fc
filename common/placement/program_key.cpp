#include "common/placement/program_key.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <string>

#include "common/text.h"

namespace drover {

ProgramKey ProgramKey::of(uid_t uid, std::string_view name, std::string_view arguments) {
  constexpr std::size_t kWords = 4, kMostBytes = 512;
  const std::uint64_t program = program_of(uid, name);
  std::string text;
  auto words = split_words(arguments.substr(0, kMostBytes), std::string_view("\0 \t\n=", 5));
  words.resize(kWords);
  for (std::string& word : words) {
    std::erase_if(word, [](char letter) { return letter >= '0' && letter <= '9'; });
    text += " " + word;
  }
  const std::uint64_t command = XXH64(text.data(), text.size(), program);
  return {program, command, XXH64(arguments.data(), arguments.size(), command) | 1};
}

std::uint64_t ProgramKey::program_of(uid_t uid, std::string_view name) {
  return XXH64(name.data(), name.size(), uid);
}

}  // namespace drover
