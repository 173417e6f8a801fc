// Durations and sizes as users type them.
#pragma once

#include <algorithm>
#include <cctype>
#include <chrono>
#include <cmath>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/text.h"

namespace drover {

/// Takes the digits and points from the beginning of `text`. Nothing if they are no number.
inline std::optional<double> take_decimal(std::string_view& text) {
  const std::string_view digits = text.substr(0, text.find_first_not_of("0123456789."));
  text.remove_prefix(digits.size());
  return parse_number<double>(digits);
}

/// A sum of numbers with the units s, m, h, d or w, such as 90m or 1h30m. A number alone is
/// seconds. Nothing if it is 0, or more than 100,000 years.
inline std::optional<std::chrono::duration<double>> parse_duration(std::string_view text) {
  constexpr std::string_view kUnits = "smhdw";
  constexpr double kSeconds[] = {1, 60, 3600, 86400, 7 * 86400}, kMostSeconds = 3e12;
  double seconds = 0;
  while (!text.empty()) {
    const auto number = take_decimal(text);
    const std::size_t unit = !text.empty() ? kUnits.find(text[0]) : seconds == 0 ? 0 : kUnits.npos;
    if (!number || unit == kUnits.npos) return std::nullopt;
    seconds += *number * kSeconds[unit];
    text.remove_prefix(text.empty() ? 0 : 1);
  }
  if (seconds <= 0 || seconds > kMostSeconds) return std::nullopt;
  return std::chrono::duration<double>(seconds);
}

/// A size such as 600, 600M, 1.5G or 8GiB, rounded up to whole MiB. As in Slurm, the units are
/// powers of 1024, and a number alone is MiB. Nothing if it is 0, or more than 1024T.
inline std::optional<std::uint64_t> parse_memory_size(std::string_view text) {
  constexpr std::string_view kUnits = "kmgt";
  constexpr double kMostMebibytes = 1 << 30;
  const auto number = take_decimal(text);
  std::string unit(text.empty() ? "m" : text);
  for (char& letter : unit)
    letter = static_cast<char>(std::tolower(static_cast<unsigned char>(letter)));
  const std::size_t power = kUnits.find(unit[0]);
  unit.erase(0, 1);
  if (!number || power == kUnits.npos || !(unit.empty() || unit == "b" || unit == "ib"))
    return std::nullopt;
  const double mebibytes = std::ceil(std::ldexp(*number, 10 * (static_cast<int>(power) - 1)));
  if (mebibytes < 1 || mebibytes > kMostMebibytes) return std::nullopt;
  return static_cast<std::uint64_t>(mebibytes) << 20;
}

}  // namespace drover
