// Text taken apart into words and numbers.
#pragma once

#include <sys/types.h>

#include <algorithm>
#include <charconv>
#include <optional>
#include <string_view>
#include <vector>

#include "common/result.h"

namespace drover {

/// Nothing unless all of `text` is a number that fits. `format`: as for std::from_chars.
template <class Number = std::uint64_t>
std::optional<Number> parse_number(std::string_view text, auto... format) {
  Number number{};
  const char* const end = text.data() + text.size();
  const auto [stop, code] = std::from_chars(text.data(), end, number, format...);
  return code == std::errc() && stop == end ? std::optional(number) : std::nullopt;
}

/// One that a user has typed.
inline Result<pid_t> parse_pid(const std::string& text) {
  const pid_t pid = parse_number<pid_t>(text).value_or(0);
  if (pid <= 0) return invalid_input(text + ": not a process id");
  return pid;
}

/// What stands between any of the `separators`, even if that is empty.
inline std::vector<std::string> split_fields(std::string_view text, std::string_view separators) {
  std::vector<std::string> fields;
  for (;;) {
    const std::size_t end = text.find_first_of(separators);
    fields.emplace_back(text.substr(0, end));
    if (end == std::string_view::npos) return fields;
    text.remove_prefix(end + 1);
  }
}

/// The fields that are not empty.
inline std::vector<std::string> split_words(std::string_view text,
                                            std::string_view separators = " \t\n") {
  std::vector<std::string> words = split_fields(text, separators);
  std::erase(words, "");
  return words;
}

/// Without any of the `blanks` at either end.
inline std::string_view trimmed(std::string_view text, std::string_view blanks) {
  text.remove_prefix(std::min(text.find_first_not_of(blanks), text.size()));
  return text.substr(0, text.find_last_not_of(blanks) + 1);
}

/// As execve(2) takes them. They point into `words`.
inline std::vector<char*> exec_pointers(const std::vector<std::string>& words) {
  std::vector<char*> list;
  for (const std::string& word : words) list.push_back(const_cast<char*>(word.c_str()));
  list.push_back(nullptr);
  return list;
}

}  // namespace drover
