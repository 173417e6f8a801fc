// Writes the journal of a protected body, and sends it home with each frame that can change P
// (docs/internals/protection.md, "The journal").
#pragma once

#include <set>

#include "common/net/secure_channel.h"
#include "migrate/guest/journal/entry_times.h"
#include "migrate/guest/journal/logged_readings.h"
#include "migrate/guest/journal/write_guard.h"
#include "migrate/journal/call_description.h"
#include "migrate/journal/digests.h"
#include "migrate/journal/packed_entries.h"
#include "remote-syscall/guest/shortcuts/shortcuts.h"

namespace drover {

class JournalRecorder final : public BodyJournal, public FrameTap {
 public:
  /// Records from now on, for as long as it lives. The references outlive it.
  JournalRecorder(Body& body, Shortcuts& shortcuts, SecureChannel& home, const JournalHead& head);
  JournalRecorder(const JournalRecorder&) = delete;
  JournalRecorder& operator=(const JournalRecorder&) = delete;
  ~JournalRecorder() override;

  /// Ends the bundle, if one has begun; home gets nothing of it before. To be called before the
  /// supervisor waits, and not while it handles a call or a frame.
  Status end_bundle();
  /// The same, but it always sends what has been recorded: a snapshot is about to be taken.
  Status send_all();
  /// It has been. Gives the head of the new journal.
  JournalHead begin_anew();
  /// The data of a call's kRequest.
  Bytes describe_request(int number, const CallArguments& arguments) const;

  WriteGuard& guard() { return guard_; }

  Result<bool> admits(const HeldCall& call) override { return guard_.admits(call); }
  bool is_replay() const override { return false; }
  Result<ShortAnswer> answer(const HeldCall& call, const Execute& execute) override;
  std::int64_t read_clock(const BodyThread& thread, clockid_t clock, std::uint64_t site,
                          std::int64_t now_ns) override;
  std::uint64_t settle_instruction(ForeignAddress site, std::uint64_t fresh) override;
  Status settle_cpu_time(const BodyThread& thread, Bytes& data) override;
  bool maps_again(const BodyThread& thread, const CallRequest& request, bool may) override;
  void note_output(ForeignAddress at, ByteView data, const OutputOrigin& origin) override;
  void note_access(ByteView request, ByteView answer) override;
  void note_frame(const Frame& frame) override;
  std::uint64_t position() const override { return head_.position; }
  void note_run() override { add({Kind::kRun}); }
  void note_clocks_unhooked() override {
    add({Kind::kClocksUnhooked});
    has_news_ = true;
  }
  void before_clone(const BodyThread& thread) override { logged_.close(thread.home_tid); }
  void note_brief_mask(const BodyThread& thread, SignalMask in_p) override;
  void note_doubt(Doubt doubt) override;
  Status beat() override;

  Sending on_send(std::uint16_t frame_type, ByteView head, ByteView body) override;

 private:
  using Kind = JournalEntry::Kind;

  Status send_entries(ByteView entries);
  bool lacks_inputs_after_snapshot() const;
  void add(const JournalEntry& entry);
  bool takes_description(std::uint64_t digest);
  void describe(std::uint64_t digest, const CallDescription& call);
  void describe_frame(std::uint64_t digest, std::uint16_t frame_type, ByteView head, ByteView body);
  void add_logged(const JournalEntry& reading);
  void search_generated_code();
  void add_mark();
  void add_counter_sample();
  void add_cpu_accounts();

  Body& body_;
  Shortcuts& shortcuts_;
  SecureChannel& home_;
  JournalHead head_;
  WireWriter entries_;  // not sent yet
  PackedEntries packed_;
  EntryTimes times_;
  WriteGuard guard_{body_, home_};
  LoggedReadings logged_{body_, [this](const JournalEntry& reading) { add_logged(reading); }};
  std::array<std::uint64_t, 256> described_{};  // digests, each at its remainder
  bool has_steps_ = false;                      // since the last snapshot
  bool has_news_ = false;  // of a doubt, which home has to know before the next write
  bool is_in_bundle_ = false;
  bool may_mark_ = true;  // the entries of one call or frame stay together
  std::int64_t marked_ns_ = 0;
  std::int64_t marked_cpu_ns_;
  std::optional<std::int64_t> counter_sampled_ns_;  // since the last snapshot
  std::int64_t searched_cpu_ns_ = 0;
  ClockDistances distances_{};            // as they were recorded last
  Bytes request_data_;                    // of the last call that had to go home
  std::optional<std::uint64_t> reading_;  // the digest of the last one that had to go home
  const HeldCall* call_ = nullptr;        // that is being executed
  WireWriter outputs_;                    // of that
  CallRequest room_;
  std::set<std::int32_t> told_cpu_time_;  // threads, since the last bundle
};

}  // namespace drover
