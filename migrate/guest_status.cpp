#include "migrate/guest_status.h"

#include <utility>

namespace drover {
namespace {

constexpr std::pair<GuestStatus, std::string_view> kGuestStatusWords[] = {
    {GuestStatus::kPrepared, "prepared"}, {GuestStatus::kBuilding, "building"},
    {GuestStatus::kRunning, "running"},   {GuestStatus::kFrozen, "frozen"},
    {GuestStatus::kStopped, "stopped"},   {GuestStatus::kStuck, "stuck"},
    {GuestStatus::kEnding, "ending"},     {GuestStatus::kHeld, "held"}};

}  // namespace

std::string_view guest_status_word(GuestStatus status) {
  for (const auto& [known, word] : kGuestStatusWords)
    if (known == status) return word;
  return "?";
}

GuestStatus parse_guest_status(std::string_view word) {
  for (const auto& [status, known] : kGuestStatusWords)
    if (known == word) return status;
  return GuestStatus::kUnknown;
}

}  // namespace drover
