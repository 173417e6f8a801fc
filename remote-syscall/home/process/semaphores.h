// Home's side of the shortcuts on semaphores (docs/internals/protocol.md, "Semaphores").
#pragma once

#include <map>
#include <memory>
#include <optional>

#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/process/shared_words.h"
#include "remote-syscall/semaphore_messages.h"

namespace drover {

struct HomeProcess;

class HomeSemaphores {
 public:
  /// `process` outlives this.
  explicit HomeSemaphores(HomeProcess& process);

  /// Only the last one is answered.
  void on_ask(const SemaphoreAsked& asked);
  /// Executes a run without P, if it only loads the semaphore that is asked for, or takes a token
  /// from it: whether it did.
  bool execute(const HollowThread& thread, MemoryAccess& access);
  /// Tells the state that the thread has asked for, if it may know that. To be called when its
  /// request has been executed, before HomeProcess::before_news. `is_woken`: that is a call, and
  /// has ended as a futex(2) does after a post.
  Status before_reply(const HollowThread& thread, bool is_woken = false);
  /// These are made for a stopped thread, whatever signals wait: the program is past them.
  Status add(HollowThread& thread, const SemaphoreAddition& addition);
  Status settle(const TokenSettled& token);
  /// Of those that are not settled: nothing that their threads have done since will take effect.
  void put_back_tokens();

  /// Whether the supervisor may make additions of which nothing is known here yet.
  bool are_in_use() const { return are_in_use_; }
  /// P is about to map or unmap shared memory, or may come home.
  void forget_mappings() { words_.forget_all(); }
  /// The channel leads to another supervisor now.
  void begin_anew();

 private:
  std::optional<SemaphoreState> read_asked(const HollowThread& thread) const;
  std::optional<SemaphoreState> read(std::uint64_t address) const;
  std::shared_ptr<SharedWord> word_at(std::uint64_t address);
  bool take_token(SemaphoreState& state, bool of_waiter);

  HomeProcess* process_;
  SharedWords words_;
  std::optional<SemaphoreAsked> asked_;
  std::chrono::steady_clock::time_point asked_at_;
  std::optional<SemaphoreState> loaded_;  // by the request that is about to get its reply
  std::map<std::int32_t, std::shared_ptr<SharedWord>> unsettled_;  // by thread
  int spared_p_ = 0;                                               // accesses in a row
  bool are_in_use_ = false;
};

}  // namespace drover
