#include "migrate/migrated/node/guest_hours.h"

#include <strings.h>

#include <array>
#include <optional>
#include <string>
#include <utility>

#include "common/foreign_words.h"
#include "common/text.h"

namespace drover {
namespace {

std::optional<int> day_named(const std::string& word) {
  constexpr std::array kDays = {"Sunday",   "Monday", "Tuesday", "Wednesday",
                                "Thursday", "Friday", "Saturday"};
  for (int day = 0; day < std::ssize(kDays); ++day)
    if (word.size() >= 3 && ::strncasecmp(word.c_str(), kDays.at(day), word.size()) == 0)
      return day;
  return std::nullopt;
}

/// HH or HH:MM, up to 24:00.
std::optional<int> minute_named(const std::string& word) {
  const std::vector<std::string> parts = split_fields(word, ":");
  const auto hour = parse_number<std::uint8_t>(parts.front());
  const auto minute = parse_number<std::uint8_t>(parts.size() == 2 ? parts.back() : "0");
  if (parts.size() > 2 || !hour || !minute || *minute >= 60 || *hour * 60 + *minute > 24 * 60)
    return std::nullopt;
  return *hour * 60 + *minute;
}

/// Takes FIRST-LAST from the front of `words`. FIRST alone is both.
std::optional<std::pair<int, int>> take_range(std::vector<std::string>& words,
                                              std::optional<int> (*named)(const std::string&)) {
  if (words.empty()) return std::nullopt;
  const std::vector<std::string> ends = split_fields(words.front(), "-");
  const auto first = named(ends.front()), last = named(ends.back());
  if (ends.size() > 2 || !first || !last) return std::nullopt;
  words.erase(words.begin());
  return std::pair(*first, *last);
}

}  // namespace

Result<GuestHours> GuestHours::parse(std::string_view text) {
  GuestHours hours;
  const std::vector<std::string> entries = split_words(trimmed(text, " \t"), ",;");
  if (!entries.empty()) hours.closed_.set();
  for (const std::string& entry : entries)
    if (!hours.add(entry))
      return invalid_input(plain_words(std::string(trimmed(entry, " \t"))) +
                           ": must be days, hours or both, such as Mon-Fri 18:00-08:00");
  return hours;
}

bool GuestHours::includes(const std::tm& time) const {
  return !closed_.test(time.tm_wday * kMinutesOfDay + time.tm_hour * 60 + time.tm_min);
}

// Hours that pass midnight begin on the days that are named.
bool GuestHours::add(std::string_view entry) {
  std::vector<std::string> words = split_words(entry);
  if (words.empty()) return true;
  const auto [first_day, last_day] = take_range(words, day_named).value_or(std::pair(0, 6));
  const auto [from, to] = take_range(words, minute_named).value_or(std::pair(0, kMinutesOfDay));
  if (!words.empty() || from == to) return false;
  const int end = to > from ? to : to + kMinutesOfDay;
  for (int day = first_day; day <= last_day + (last_day < first_day ? 7 : 0); ++day)
    for (int minute = from; minute < end; ++minute)
      closed_.reset((day * kMinutesOfDay + minute) % kMinutesOfWeek);
  return true;
}

}  // namespace drover
