#include "migrate/guest/rerun/written_stream.h"

#include <ranges>

#include "migrate/journal/call_description.h"

namespace drover {

void WrittenStream::add(const Portion& portion) {
  if (!required_.empty() && required_.back().tid != portion.tid) has_several_writers_ = true;
  required_.push_back(portion);
}

void WrittenStream::allow_revoking(std::uint64_t bytes, std::size_t from_step) {
  is_revocable_ = true;
  while (!required_.empty()) {
    const Portion& last = required_.back();
    if (last.is_short || last.size > bytes) return;
    if (last.step < from_step) break;
    bytes -= last.size;
    free_from_ = last.step;
    revocable_.push_front(last);
    required_.pop_back();
  }
  // The unread bytes begin before these portions, so nobody has looked since.
  if (bytes > 0 && (required_.empty() || bytes >= required_.back().size)) free_from_ = from_step;
}

std::optional<WrittenStream::Taken> WrittenStream::write(ByteView bytes, const Rules& rules) {
  if (bytes.empty()) return std::nullopt;
  if (!required_.empty()) return repeat(bytes, rules);
  if ((!is_revocable_ && !rules.is_stalled) || bytes.size() > rules.room) return std::nullopt;
  write_freely(bytes);
  return Taken{bytes.size(), {}};
}

std::uint64_t WrittenStream::revoked_bytes() const {
  std::uint64_t sum = 0;
  for (const Portion& portion : revocable_) sum += portion.size;
  return sum;
}

std::optional<WrittenStream::Taken> WrittenStream::repeat(ByteView bytes, const Rules& rules) {
  const Portion& first = required_.front();
  if ((first.is_short || !rules.may_divide) && bytes.size() != first.size) return std::nullopt;
  Bytes all = unmatched_;
  all.append_range(bytes);
  ByteView rest = all;
  Taken taken{.steps = {}, .is_short = first.is_short};
  bool ends_within = false;
  for (const Portion& portion : required_) {
    if (rest.empty() || portion.step >= rules.before_step) break;
    if (portion.is_short && !taken.steps.empty()) break;
    ends_within = rest.size() < portion.size;
    if (ends_within) break;
    if (digest_of_written(rest.first(portion.size)) != portion.digest) return std::nullopt;
    rest = rest.subspan(portion.size);
    taken.steps.push_back(portion.step);
  }
  const bool is_guess = ends_within && taken.steps.empty() && has_several_writers_;
  if (is_guess ? !rules.is_stalled : !ends_within && taken.steps.empty()) return std::nullopt;
  required_.erase(required_.begin(), required_.begin() + std::ssize(taken.steps));
  taken.size = ends_within ? bytes.size() : bytes.size() - rest.size();
  unmatched_ = ends_within ? std::ranges::to<Bytes>(rest) : Bytes();
  return taken;
}

// What is equal to the old bytes stays in the file, so an encoder needs no room here.
void WrittenStream::write_freely(ByteView bytes) {
  unmatched_.append_range(bytes);
  ByteView rest = unmatched_;
  while (is_catching_up() && rest.size() >= revocable_.front().size) {
    const Portion& portion = revocable_.front();
    has_differed_ = digest_of_written(rest.first(portion.size)) != portion.digest;
    if (has_differed_) break;
    rest = rest.subspan(portion.size);
    revocable_.pop_front();
  }
  unmatched_.erase(unmatched_.begin(), unmatched_.end() - std::ssize(rest));
}

}  // namespace drover
