// Brings the parts of home's files to this node by the cheapest way: its cache, its own system,
// another node, or home. Any thread may use it.
#pragma once

#include <future>

#include "migrate/tasks/host/home_answers.h"
#include "migrate/tasks/host/part_borrower.h"

namespace drover::tasks {

class PartSupply {
 public:
  /// On their way before anybody needs them. They fill a gigabit link of 30 ms, and all else waits
  /// behind them.
  static constexpr std::size_t kMostBytesAhead = 4 << 20;

  /// Which part of which file.
  struct Wanted {
    const std::string& path;
    const struct stat& status;
    std::uint64_t part = 0;
    bool is_needed = false;  ///< now, by the calling thread
  };
  struct Delivery {
    wire::Answer answer;  ///< an error, the part, or only its key
    bool has_crossed_link = false;
  };

  /// Both outlive it; `store` may be null.
  PartSupply(HomeAnswers& answers, ContentStore* store) : answers_(answers), store_(store) {}

  PartBorrower& borrower() { return borrower_; }

  /// Neither waits for the network. The second is for a delivery that has only the key.
  std::future<Delivery> order(const Wanted& wanted);
  std::future<Delivery> order_by_key(const Wanted& wanted, wire::Answer keyed);

  bool has_room_ahead();
  void await_room_ahead();

 private:
  using Promise = std::shared_ptr<std::promise<Delivery>>;

  Promise begin(const Wanted& wanted);
  void end(const Promise& promise, std::size_t size, wire::Answer answer);

  HomeAnswers& answers_;
  PartStore store_;
  std::mutex mutex_;  // for the next two
  std::condition_variable has_arrived_;
  std::size_t bytes_on_way_ = 0;
  PartBorrower borrower_;
};

std::size_t size_of_part(const struct stat& status, std::uint64_t part);

}  // namespace drover::tasks
