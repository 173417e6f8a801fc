#include "migrate/tasks/host/part_supply.h"

#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

/// A larger file of data is as a rule read once, and to keep it costs 6 ms of CPU time for each MB.
constexpr off_t kAlwaysKeptBytes = 4 << 20;
/// A smaller part is not worth a round trip to the lender, which answers one at a time.
constexpr std::size_t kWorthBorrowingBytes = 32 << 10;

wire::Question question_for(wire::Question::Kind kind, const PartSupply::Wanted& wanted) {
  return question_about(kind, wanted.path, status_stamp(wanted.status), wanted.part);
}

std::future<PartSupply::Delivery> delivered(wire::Answer answer) {
  std::promise<PartSupply::Delivery> promise;
  promise.set_value({std::move(answer)});
  return promise.get_future();
}

}  // namespace

std::size_t size_of_part(const struct stat& status, std::uint64_t part) {
  return std::min(kPartBytes, static_cast<std::uint64_t>(status.st_size) - part * kPartBytes);
}

std::future<PartSupply::Delivery> PartSupply::order(const Wanted& wanted) {
  const wire::Question question = question_for(wire::Question::PART, wanted);
  if (auto answer = answers_.at_hand(question)) return delivered(*std::move(answer));
  const Promise promise = begin(wanted);
  std::future<Delivery> delivery = promise->get_future();
  const bool is_kept =
      wanted.status.st_size <= kAlwaysKeptBytes || is_software(wanted.path, wanted.status);
  const std::size_t size = size_of_part(wanted.status, wanted.part);
  answers_.post(question, [this, promise, size, is_kept](wire::Answer answer) {
    if (answer.data().size() == size && (is_kept || answer.is_link_slow()))
      store_.keep(std::nullopt, answer.data());
    end(promise, size, std::move(answer));
  });
  return delivery;
}

std::future<PartSupply::Delivery> PartSupply::order_by_key(const Wanted& wanted,
                                                           wire::Answer keyed) {
  const KeyedPart part{unpacked<ContentKey>(keyed.key()), wanted.path,
                       static_cast<std::uint64_t>(wanted.status.st_size), wanted.part * kPartBytes,
                       size_of_part(wanted.status, wanted.part)};
  keyed.clear_key();
  if (auto data = store_.find(part)) {
    keyed.set_data(*std::move(data));
    return delivered(std::move(keyed));
  }
  const Promise promise = begin(wanted);
  std::future<Delivery> delivery = promise->get_future();
  const auto take = [this, promise, key = part.key, size = part.size](wire::Answer answer) {
    answer.clear_key();
    if (answer.data().size() == size) store_.keep(key, answer.data());
    end(promise, size, std::move(answer));
  };
  const auto take_or_ask = [this, take, keyed,
                            question = question_for(wire::Question::PART_DATA, wanted)](
                               std::optional<std::string> lent) mutable {
    if (!lent) return answers_.post(question, take);
    keyed.set_data(*std::move(lent));
    take(std::move(keyed));
  };
  const bool is_shared = part.size >= kWorthBorrowingBytes && is_software(part.path, wanted.status);
  if (is_shared) store_.announce(part.key);
  if (!is_shared || !borrower_.borrow(part, take_or_ask))
    PartBorrower::Done{take_or_ask}(std::nullopt);
  return delivery;
}

bool PartSupply::has_room_ahead() {
  const std::lock_guard lock(mutex_);
  return bytes_on_way_ < kMostBytesAhead;
}

void PartSupply::await_room_ahead() {
  std::unique_lock lock(mutex_);
  has_arrived_.wait(lock, [this] { return bytes_on_way_ < kMostBytesAhead; });
}

PartSupply::Promise PartSupply::begin(const Wanted& wanted) {
  if (wanted.is_needed) ++HomeAnswers::round_trips();
  const std::lock_guard lock(mutex_);
  bytes_on_way_ += size_of_part(wanted.status, wanted.part);
  return std::make_shared<std::promise<Delivery>>();
}

void PartSupply::end(const Promise& promise, std::size_t size, wire::Answer answer) {
  std::unique_lock lock(mutex_);
  bytes_on_way_ -= size;
  lock.unlock();
  has_arrived_.notify_all();
  promise->set_value({std::move(answer), /*has_crossed_link=*/true});
}

}  // namespace drover::tasks
