// The guest's side of look-ahead and read-ahead (docs/internals/protocol.md, "Look-ahead"): uses
// what home has answered ahead until the process gets news, or that is too old, and has P catch up.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "remote-syscall/guest/ahead/node_files.h"
#include "remote-syscall/guest/ahead/node_outputs.h"
#include "remote-syscall/guest/ahead/read_streams.h"
#include "remote-syscall/guest/shortcuts/shortcuts.h"

namespace drover {

class FilesAhead final : public Shortcut {
 public:
  /// Whether another thread is in a call at home that may give it a descriptor.
  using MakesFds = std::function<bool(const BodyThread& caller)>;

  /// All but `makes_fds` outlive this, which is one of `all`.
  FilesAhead(Body& body, ContentSource& contents, SecureChannel& channel, Shortcuts& all,
             MakesFds makes_fds)
      : body_(body),
        channel_(channel),
        all_(all),
        makes_fds_(std::move(makes_fds)),
        files_(body, contents),
        streams_(body, channel, clock_) {}

  Result<ShortAnswer> answer(const HeldCall& call) override;
  Result<std::uint8_t> ask_ahead(const HeldCall& call) override;
  Status before_forwarding(const HeldCall& call) override;
  Status flush() override;
  Status on_news() override { return drop(); }
  Status on_freeze() override;
  Status on_own_write(std::uint64_t inode) override;
  Result<bool> on_frame(const Frame& frame) override;
  std::optional<Clock::time_point> due() const override;
  Status on_due() override;

 private:
  std::optional<LookupCall> lookup_of(const HeldCall& call) const;
  Result<ShortAnswer> answer_lookup(const LookupCall& call, const BodyThread& caller);
  ShortAnswer write_out(const LookupCall& call, const Answer& answer) const;
  Result<ShortAnswer> answer_read(const CallArguments& arguments);
  Status on_answers(AnswerBatch batch);
  bool was_written(std::uint64_t inode, Clock::time_point since) const;
  std::optional<Clock::time_point> expiry() const;
  Status drop_if_expired();
  Status drop(std::optional<int> spared_stream = {});
  Status drop_answers();
  void note_ahead();

  Body& body_;
  SecureChannel& channel_;
  Shortcuts& all_;
  MakesFds makes_fds_;
  HomeClock clock_;
  NodeFiles files_;
  ReadStreams streams_;
  NodeOutputs outputs_{body_};

  std::unordered_map<Lookup, std::shared_ptr<HeldAnswer>, Lookup::Hash> answers_;
  std::optional<Clock::time_point> taken_;          // the oldest of them
  Clock::time_point progressed_;                    // when one has last arrived, or was first used
  std::uint64_t next_id_ = 0;                       // behind the last one that has come
  std::map<std::int32_t, Clock::time_point> asks_;  // under way, by the thread
  Clock::time_point asks_again_;                    // after batches that came too late
  int late_batches_ = 0;                            // in a row
  std::unordered_map<std::uint64_t, Clock::time_point> written_;  // lately, by inode
  Clock::time_point written_unknown_;  // until then any file may have been
  Clock::time_point last_write_;

  CatchUp untold_;
  bool has_been_served_ = false;                  // since it last stood still
  bool has_dropped_ = false;                      // and home does not know
  std::optional<Clock::time_point> ahead_since_;  // of P
  bool is_asking_ = false;     // the call that is being forwarded is not to be executed
  bool call_follows_ = false;  // it is sent right after the next flush
};

}  // namespace drover
