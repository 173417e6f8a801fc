// Home's account of the writes that are collected on the node (docs/internals/protocol.md,
// "Collected writes"): the credit that it has granted, and what becomes of a write that fails all
// the same. write_barrier.cpp keeps everything else behind them.
#pragma once

#include <sys/stat.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "common/net/secure_channel.h"
#include "remote-syscall/home/writes/background_writer.h"
#include "remote-syscall/home/writes/pipe_room.h"
#include "remote-syscall/home/writes/unwritten_output.h"
#include "remote-syscall/home/writes/write_target.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

class CollectedWrites {
 public:
  /// Puts a line on the job's standard error.
  using TellUser = std::function<void(const std::string&)>;

  /// Of a process that we trace.
  explicit CollectedWrites(pid_t pid) : targets_(pid), pipe_room_(pid), writer_(pid) {}
  void tell_user_by(TellUser tell) { tell_user_ = std::move(tell); }
  /// Why the process fails. Only the first reason is told.
  void tell_user(const std::string& text);

  /// What the process is like when credit is asked for.
  struct Asker {
    HomeFiles& files;
    bool may_have_credit;
    bool has_one_thread;
    bool may_be_filling_pipe = false;  ///< a thread is in such a call
  };
  /// Answers a kAskCredit, unless that is for more of a credit and there is none.
  Status on_ask(const CreditAsked& asked, const Asker& asker, SecureChannel& channel);
  /// Sends a kNewFile, if the descriptor is fit for credit. The thread's reply has to follow.
  Status offer(int fd, std::int32_t tid, HomeFiles& files, SecureChannel& channel);
  /// Ends such a credit, whose writes have been made, and gives the status of its file.
  std::optional<struct stat> close_new_file(const NewFileClosed& closed);
  /// Takes a kWrites, and begins to write. An error, and nothing of it is written, if it is not the
  /// next one or exceeds its credit.
  /// `before_write` is told the descriptor of each, and whether it is sequential.
  Status on_batch(const Frame& frame, const std::function<void(int, bool)>& before_write);
  /// Begins to write bytes that have had no credit, to a pipe without a name.
  Status add_to_pipe(int fd, Bytes data);
  Status on_return(const Frame& frame);
  /// Grants more where writes are done and there is room.
  Status top_up(SecureChannel& channel);
  /// Ends the credit of descriptors on which a write has failed.
  Status notice_failures(SecureChannel& channel);
  /// Ends that of those on which one may fail. To be called before the process learns anything:
  /// that may be that a pipe's reader has gone, or that the disk is full, or has room again.
  Status check_credit(SecureChannel& channel);
  /// The same for a process that learns nothing: now and then, and if `lost_readers` is readable.
  Status look(SecureChannel& channel);
  int lost_readers() const { return targets_.lost_readers(); }
  /// Ends the credit for a file that the process is about to map: its copy would not show them.
  Status before_mapping(int fd, HomeFiles& files, SecureChannel& channel);

  /// Has the supervisor send what it holds, and return all credit. `may_hold_more`: than
  /// writes, so that it is asked even if it has none.
  Status recall_credit(SecureChannel& channel, bool may_hold_more = false);
  /// The supervisor has not answered that yet.
  bool is_recalling() const { return recalls_ > 0; }
  /// Writes may have returned on the node of which nothing is known here.
  bool has_credit_out() const { return !credits_.empty(); }
  /// Whether all that has arrived is written, or has failed, within that time. If not, a SIGCHLD
  /// tells when it is.
  bool await_written(std::chrono::milliseconds patience);
  /// Has that try those again that have failed.
  void retry() { may_retry_ = true; }
  /// The channel leads to another supervisor now.
  void begin_anew();
  /// Nothing more is written, and the process's files are let go.
  void end();

  UnwrittenOutput& unwritten() { return unwritten_; }
  /// If bytes are missing, tells the user so, once. Whether they are.
  bool tell_of_loss();

 private:
  struct Credit {
    std::shared_ptr<WriteTarget> target;
    std::uint64_t limit_bytes = 0;
    std::uint64_t used_bytes = 0;
    bool revoked = false;  // what is on its way still counts
    bool must_fit = false;
  };

  Status raise_limit(CreditId id, Credit& credit, SecureChannel& channel);
  Status revoke_if(const std::function<bool(const WriteTarget&)>& is_over, SecureChannel& channel);
  bool await_writer(std::chrono::milliseconds patience);

  WriteTargets targets_;
  PipeRoom pipe_room_;
  BackgroundWriter writer_;
  TellUser tell_user_;
  std::map<CreditId, Credit> credits_;
  CreditId next_offered_ = kFirstCreditOfNewFile;
  int offers_in_vain_ = 0;  // in a row, also those that were left out for that
  std::uint64_t batches_ = 0;
  int recalls_ = 0;
  UnwrittenOutput unwritten_;
  bool may_retry_ = false;
};

}  // namespace drover
