// The other nodes as a deputy sees them, over real channels: supervisors that follow a script.
// They keep an image instead of building a body, and time passes only when everybody waits.
#pragma once

#include <linux/sockios.h>
#include <sys/ioctl.h>

#include <atomic>
#include <mutex>

#include "migrate/deputy/link/supervisor_link.h"
#include "migrate/image/image_receiver.h"

namespace drover {

class ScriptedSupervisor {
 public:
  /// Passes a step of common/fault.h: false if it fails.
  using Step = std::function<bool(ScriptedSupervisor&, std::string_view)>;

  /// `other` is the target of its hops.
  ScriptedSupervisor(const LinkClock& clock, ScriptedSupervisor* other, Step step)
      : clock_(clock), other_(other), step_(std::move(step)) {}

  void serve(SecureChannel home) { home_ = std::move(home); }

  /// Answers all that has come.
  void settle() {
    if (!home_) return;
    for (auto frame = home_->receive(); frame && *frame; frame = home_->receive())
      if (!cut_at_ && !dead_) take(**frame);
    if (committed_ && clock_.now() - beaten_ >= kHeartbeatPeriod) {
      beaten_ = clock_.now();
      say(FrameType::kHeartbeat, encode_record(GuestHeartbeat{}));
    }
    // Before the commit it is home's kernel that notices a cut (notice_silence).
    if (!committed_ && cut_for() > kLease) die();
  }

  bool is_sending() const {
    int unsent = 0;
    return home_ && !dead_ && ioctl(home_->poll_fd(), SIOCOUTQNSD, &unsent) == 0 && unsent > 0;
  }

  void cut() { cut_at_ = cut_at_.value_or(clock_.now()); }
  LinkClock::Millis cut_for() const {
    return std::chrono::floor<LinkClock::Millis>(clock_.now() - cut_at_.value_or(clock_.now()));
  }
  void die() {
    dead_ = true;
    static_cast<void>(home_->close());
  }
  /// For as long as the protocol lets it.
  bool body_runs() const { return runs_ && !dead_ && clock_.now() < heard_ + kLease + kMargin; }

 private:
  void take(const Frame& frame) {
    heard_ = clock_.now();
    if (ImageReceiver::takes(frame)) return image_.push_back(frame);
    switch (static_cast<FrameType>(frame.type)) {
      case FrameType::kHello:
        say(FrameType::kHello, frame.payload);
        return say(FrameType::kClockDone);
      case FrameType::kOfferContent:
        return say(FrameType::kWantContent, ContentWant{}.encode());
      case FrameType::kImageEnd:
        return get_ready();
      case FrameType::kCommit:
        return start_body();
      case FrameType::kPrepare:
        return say(FrameType::kPrepared, passes("guest.leave.prepared") ? Bytes() : words());
      case FrameType::kUnprepare:
        return say(FrameType::kUnprepare);
      case FrameType::kRecall:
      case FrameType::kHop:
        if (committed_) leave(frame.type == type(FrameType::kHop));
        return;
      case FrameType::kImageRefused:
        runs_ = true;
        return;
      case FrameType::kDiscard:
        return end(FrameType::kEnded);
      default:
        return;
    }
  }

  void get_ready() {
    if (!passes("guest.image.loaded")) return end(FrameType::kFailed);
    say(FrameType::kReady);
    if (!passes("guest.image.ready-sent")) end(FrameType::kFailed);
  }

  void start_body() {
    if (!passes("guest.image.committed")) return end(FrameType::kFailed);
    committed_ = runs_ = true;
    say(FrameType::kRunning);
    if (!passes("guest.image.running")) end(FrameType::kFailed);
  }

  void leave(bool hops) {
    if (!passes("guest.leave.asked")) return say(FrameType::kFailed, words());
    runs_ = false;
    if (!passes("guest.leave.frozen")) return say(FrameType::kFailed, words());
    if (hops) {
      other_->get_ready();
      say(FrameType::kImageSent, encode_record(ImageSent{}));
    } else {
      for (const Frame& frame : image_) say(static_cast<FrameType>(frame.type), frame.payload);
      say(FrameType::kImageEnd);
    }
    if (!passes("guest.leave.image-sent")) end(FrameType::kEnded);
  }

  void end(FrameType last_word) {
    say(last_word, words());
    die();
  }
  bool passes(std::string_view step) { return step_(*this, step); }
  void say(FrameType kind, ByteView payload = {}) {
    if (!cut_at_ && !dead_) static_cast<void>(home_->send(type(kind), payload));
  }
  static Bytes words() {
    WireWriter words;
    words.text("by the script");
    return {words.data().begin(), words.data().end()};
  }

  const LinkClock& clock_;
  ScriptedSupervisor* other_;
  Step step_;
  std::optional<SecureChannel> home_;
  std::vector<Frame> image_;
  LinkClock::Time heard_;
  LinkClock::Time beaten_;
  std::optional<LinkClock::Time> cut_at_;
  bool committed_ = false;
  bool runs_ = false;
  bool dead_ = false;
};

/// Two nodes besides home, and their time. The deputy's thread and the test's both make them act.
class ScriptedCluster final : public LinkClock {
 public:
  explicit ScriptedCluster(const ScriptedSupervisor::Step& step)
      : second_(*this, nullptr, step), first_(*this, &second_, step) {}

  /// Lets them answer all that has come, and then calls `use` with the first and the second.
  template <class Use>
  auto settled(const Use& use) {
    const std::lock_guard lock(mutex_);
    second_.settle();
    first_.settle();
    if (first_.body_runs() && second_.body_runs()) had_two_bodies_ = true;
    return use(first_, second_);
  }
  bool had_two_bodies() const { return had_two_bodies_; }

  Time now() const override { return now_; }
  int poll(std::span<pollfd> fds, std::chrono::nanoseconds longest) override {
    const bool sends = settled([](auto& a, auto& b) { return a.is_sending() || b.is_sending(); });
    const int ready = LinkClock::poll(fds, std::min<std::chrono::nanoseconds>(longest, Millis(1)));
    if (ready == 0 && !sends) now_ = now() + longest;
    return ready;
  }
  /// Asked only of the source of a move.
  Millis unacknowledged_for(int /*socket*/) const override {
    const std::lock_guard lock(mutex_);
    return first_.cut_for();
  }

 private:
  mutable std::mutex mutex_;
  std::atomic<Time> now_ = Time(std::chrono::hours(1));
  std::atomic<bool> had_two_bodies_ = false;
  ScriptedSupervisor second_;
  ScriptedSupervisor first_;
};

}  // namespace drover
