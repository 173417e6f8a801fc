// Home's account of the writes that are collected on the node (docs/protocol.md, "Collected
// writes"): the credit that it has granted, and what becomes of a write that fails all the same.
// write_barrier.cpp keeps everything else behind them.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "common/net/secure_channel.h"
#include "remote-syscall/home/background_writer.h"
#include "remote-syscall/home/write_target.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

class CollectedWrites {
 public:
  /// Puts a line on the job's standard error.
  using TellUser = std::function<void(const std::string&)>;

  /// Of a process that we trace.
  explicit CollectedWrites(pid_t pid) : targets_(pid) {}
  void tell_user_by(TellUser tell) { tell_user_ = std::move(tell); }

  /// What the process is like when credit is asked for.
  struct Asker {
    HomeFiles& files;
    bool may_have_credit;
    bool has_one_thread;
  };
  /// Answers a kAskCredit, unless that is for more of a credit and there is none.
  Status on_ask(const CreditAsked& asked, const Asker& asker, SecureChannel& channel);
  /// Takes a kWrites, and begins to write. An error, and nothing of it is written, if it is not the
  /// next one or exceeds its credit.
  Status on_batch(const Frame& frame);
  Status on_return(const Frame& frame);
  /// Grants more where writes are done and there is room.
  Status top_up(SecureChannel& channel);
  /// Ends the credit of descriptors on which a write has failed, and tells the user.
  Status notice_failures(SecureChannel& channel);
  /// To be called before the process learns anything: that may be that a pipe's reader has gone,
  /// and then its next write must fail.
  Status before_news(SecureChannel& channel);

  /// Has the supervisor send what it holds, and return all credit.
  Status recall_credit(SecureChannel& channel);
  /// The supervisor has not answered that yet.
  bool is_recalling() const { return recalls_ > 0; }
  /// Writes may have returned on the node of which nothing is known here.
  bool has_credit_out() const { return !credits_.empty(); }
  /// Whether all that has arrived is written within that time. If not, a SIGCHLD tells when it is.
  bool await_written(std::chrono::milliseconds patience);
  /// The channel leads to another supervisor now.
  void begin_anew();
  /// Nothing more is written, and the process's files are let go.
  void end();

  /// Why bytes are missing that the program has been told were written.
  const std::optional<Error>& loss() const { return loss_; }
  /// The errno with which a call fails unexecuted because of that, once for a descriptor; or 0.
  int take_error(const CallRequest& request);
  /// What the program is told of a call that has come to `result`: close(2) closes, and then fails.
  std::int64_t result_of(const CallRequest& request, std::int64_t result);

 private:
  struct Credit {
    std::shared_ptr<WriteTarget> target;
    std::uint64_t limit_bytes = 0;
    std::uint64_t used_bytes = 0;
    bool revoked = false;  // what is on its way still counts
  };

  Status raise_limit(CreditId id, Credit& credit, SecureChannel& channel);
  Status revoke_if(const std::function<bool(const WriteTarget&)>& is_over, SecureChannel& channel);
  void take_failures();
  int take_error_of(std::uint64_t fd);

  WriteTargets targets_;
  BackgroundWriter writer_;
  TellUser tell_user_;
  std::map<CreditId, Credit> credits_;
  std::uint64_t batches_ = 0;
  int recalls_ = 0;
  std::optional<Error> loss_;
  std::map<int, int> untold_errors_;  // by descriptor
};

}  // namespace drover
