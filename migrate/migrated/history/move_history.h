// What migrated remembers of the moves that it ordered, and of jobs that have ended. The disk is
// waited for by a thread of its own, never by the loop.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "common/event_loop.h"
#include "common/local/server.h"
#include "migrate/migrated/history/move_store.h"

namespace drover {

/// Used by the loop's thread alone. When the disk is full or fails, moves wait, the oldest are
/// forgotten if they become too many, and the log says so once.
class MoveHistory {
 public:
  /// The file at `path` is opened later, by the thread. `most` moves are kept in it.
  static Result<std::unique_ptr<MoveHistory>> start(EventLoop& loop, const std::string& path,
                                                    std::uint64_t most);
  /// Writes what waits, if the disk takes it.
  ~MoveHistory();

  void add(local::Move move);
  void add(local::EndedJob job);
  void add(local::Checkpointed checkpoint);

  /// Answered on the loop's thread, with every move that was added before: those of `owner`'s
  /// jobs, or all. An answer that may lack some has a warning; sums of nothing are then an error,
  /// for they would say that nothing has happened.
  void list(std::optional<uid_t> owner, const local::ListMoves& request,
            LocalServer::Answer answer);
  void sum(std::optional<uid_t> owner, const local::SumMoves& request, LocalServer::Answer answer);
  void sum(std::optional<uid_t> owner, const local::SumJobs& request, LocalServer::Answer answer);

  struct Waiting {
    std::size_t moves = 0;   ///< not written yet
    std::uint64_t lost = 0;  ///< never will be
  };
  Waiting waiting() const;
  /// What is wrong with the file, as far as is known, a sentence each.
  std::vector<std::string> warnings() const;

  static constexpr std::size_t kMostWaiting = 10'000;
  static constexpr std::size_t kMostQuestions = 100;
  /// After an error the disk is tried again after this.
  static constexpr std::chrono::seconds kNextTry{5};

 private:
  using Clock = std::chrono::steady_clock;
  struct Question {
    std::uint64_t id = 0;
    std::int64_t since_ms = 0;  // the time that it is about begins then
    std::function<Result<local::Reply>(MoveStore&)> ask;
  };
  struct Answered {
    std::uint64_t id = 0;
    Result<local::Reply> reply;
  };

  MoveHistory(const std::string& path, std::uint64_t most, OwnedFd answered)
      : store_(path, most), event_(std::move(answered)) {}
  template <class Entry>
  void enqueue(std::deque<Entry>& queue, Entry entry);
  void ask(std::int64_t since_ms, std::function<Result<local::Reply>(MoveStore&)> question,
           LocalServer::Answer answer);
  void give_answers();

  // The thread's.
  void run();
  bool write_some(std::unique_lock<std::mutex>& lock);
  void answer_one(std::unique_lock<std::mutex>& lock);
  void drop_oldest();
  void note(const Status& written);

  MoveStore store_;  // the thread's
  Clock::time_point next_try_{};

  mutable std::mutex mutex_;  // for what follows
  std::condition_variable wake_;
  std::deque<local::Move> moves_;
  std::deque<local::EndedJob> jobs_;
  std::deque<local::Checkpointed> checkpoints_;
  std::size_t being_written_ = 0;
  std::uint64_t lost_ = 0;
  std::string unwritten_;  // that the last write has failed, and why; or empty
  std::deque<Question> questions_;
  std::vector<Answered> answered_;
  bool stopping_ = false;

  OwnedFd event_;  // answers are there
  EventLoop::Hold watch_;
  std::map<std::uint64_t, LocalServer::Answer> askers_;  // the loop's
  std::uint64_t next_question_ = 1;
  std::thread thread_;
};

}  // namespace drover
