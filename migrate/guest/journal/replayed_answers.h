// The journal and the channel of a body that is being replayed, as its supervisor sees them: what
// was decided on the lost node is decided the same, and nothing that a thread asks for reaches
// home.
#pragma once

#include "migrate/guest/journal/replayed_counter.h"
#include "migrate/guest/journal/stored_journal.h"
#include "migrate/journal/digests.h"
#include "remote-syscall/guest/supervisor/body_supervisor.h"

namespace drover {

/// Why a replay fails whose program does something else than it has done.
Error diverged();

class ReplayedAnswers : public BodyJournal, public FrameTap {
 public:
  /// A frame that was not sent.
  struct Request {
    JournalEntry entry;
    std::uint16_t type = 0;
    Bytes head;
    Bytes body;
  };

  /// All outlive this.
  ReplayedAnswers(Body& body, StoredJournal& journal, ReplayClock& clock)
      : body_(body), journal_(journal), clock_(clock), counter_(body, journal, clock) {}

  /// Those that have not been compared with the journal yet, in order.
  std::list<Request>& requests() { return requests_; }
  std::size_t requests_of(std::int32_t tid) const;
  /// While there is one, it answers calls in place of the journal.
  void answer_by(Execute execute) { instead_ = std::move(execute); }
  ReplayedCounter& counter() { return counter_; }
  /// Gives the supervisor a frame of home's, and the contents that it then asks for.
  Status feed(BodySupervisor& supervisor, const Frame& frame);
  /// Writes the data of a kAnswer into the caller's memory.
  Status write_outputs(ByteView outputs, const HeldCall& call);

  bool is_replay() const override { return true; }
  Result<ShortAnswer> answer(const HeldCall& call, const Execute& execute) override;
  std::int64_t read_clock(const BodyThread& thread, clockid_t clock, std::uint64_t site,
                          std::int64_t now_ns) override;
  std::uint64_t settle_instruction(ForeignAddress site, std::uint64_t fresh) override;
  Result<std::uint64_t> settle_counter(const BodyThread& thread, ForeignAddress site,
                                       std::uint64_t fresh) override;
  bool has_drawn() const override { return has_drawn_; }
  Status settle_cpu_time(const BodyThread& thread, Bytes& data) override;
  bool maps_again(const BodyThread& thread, const CallRequest& request, bool may) override;
  bool sleeps_at_home(const HeldCall& call) const override;
  bool tells_brief_mask(const BodyThread& thread) override;

  Sending on_send(std::uint16_t frame_type, ByteView head, ByteView body) override;

 protected:
  const Body& body() const { return body_; }

 private:
  using Kind = JournalEntry::Kind;

  bool is_next(Kind kind, const BodyThread& thread) const;
  Result<ShortAnswer> answer_by(const JournalEntry& entry, const HeldCall& call);
  Status write(const HeldCall& call, const CallOutput& output);

  const Body& body_;
  StoredJournal& journal_;
  ReplayClock& clock_;
  ReplayedCounter counter_;
  std::list<Request> requests_;
  std::deque<Bytes> content_asks_;  // the payloads of kAskContent that have not been answered
  Execute instead_;
  bool has_drawn_ = false;
  mutable CallRequest room_;
};

}  // namespace drover
