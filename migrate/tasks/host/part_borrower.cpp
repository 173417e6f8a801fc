#include "migrate/tasks/host/part_borrower.h"

#include "migrate/contentd/lending.h"

namespace drover::tasks {

void PartBorrower::reach_lender_by(Dial dial) {
  dial_ = std::move(dial);
  has_lender_ = true;
}

// After an error the channel may be in the middle of a part, so the lender is given up.
bool PartBorrower::borrow(const KeyedPart& part, Done done) {
  return has_lender_ && queue_.add([this, part, done = std::move(done)] {
    if (!has_lender_) return done(std::nullopt);
    auto data = take(part);
    if (data) return done(*std::move(data));
    has_lender_ = false;
    lender_.reset();
    done(std::nullopt);
  });
}

Result<std::optional<std::string>> PartBorrower::take(const KeyedPart& part) {
  if (!lender_) {
    DROVER_TRY(lender_, dial_());
  }
  const auto may_wait = [due = std::chrono::steady_clock::now() + 2 * kLenderPatience]() -> Status {
    if (std::chrono::steady_clock::now() < due) return {};
    return Error{ETIMEDOUT, "wait for the other node"};
  };
  MemoryStore verified;
  DROVER_TRY(const bool is_lent,
             borrow_content(*lender_, {part.key}, part.size, verified, may_wait));
  if (!is_lent) return std::optional<std::string>();
  DROVER_TRY(const auto file, verified.find(Sharing::kPrivate, part.key));
  std::string data(part.size, '\0');
  if (!file || ::pread(file->get(), data.data(), data.size(), 0) != std::ssize(data))
    return errno_error("read a borrowed part");
  return std::optional(std::move(data));
}

}  // namespace drover::tasks
