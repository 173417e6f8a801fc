#include "migrate/guest/journal/recorder.h"

#include <sys/syscall.h>

#include "common/fault.h"
#include "migrate/guest/code/random_sites.h"
#include "remote-syscall/guest/journal/recorded_inputs.h"
#include "remote-syscall/guest/journal/timed_call.h"

namespace drover {

JournalRecorder::JournalRecorder(Body& body, Shortcuts& shortcuts, SecureChannel& home,
                                 const JournalHead& head)
    : body_(body),
      shortcuts_(shortcuts),
      home_(home),
      head_(head),
      marked_cpu_ns_(cpu_ns_of(body)) {
  body.journal = this;
  home.set_tap(this);
  add_mark();
  if (!body.vdso_hooks.has_clocks()) add({Kind::kClocksUnhooked});
  logged_.renew(body.leader().home_tid);
}

JournalRecorder::~JournalRecorder() {
  body_.journal = nullptr;
  home_.set_tap(nullptr);
  // The next frame would end the bundle without its journal.
  if (is_in_bundle_) home_.abort();
}

Status JournalRecorder::end_bundle() {
  constexpr std::size_t kMostUnsentBytes = 1 << 20;
  may_mark_ = true;
  request_data_.clear();
  return std::exchange(has_news_, false) || is_in_bundle_ ||
                 entries_.data().size() > kMostUnsentBytes
             ? send_all()
             : Status{};
}

// Or the work since the last effect would be lost, but not the time that it has taken: a search
// with a time limit would end without having searched.
Status JournalRecorder::beat() {
  logged_.take();
  if (cpu_ns_of(body_) - marked_cpu_ns_ >= JournalEntry::kMarkPeriodNs) add_mark();
  search_generated_code();
  return entries_.data().empty() ? Status{} : send_all();
}

// Such code can change without a call, so it gets no breakpoints.
void JournalRecorder::search_generated_code() {
  if (!body_.instruction_traps.are_complete()) return;
  const std::int64_t used_ns = cpu_ns_of(body_);
  if (std::exchange(searched_cpu_ns_, used_ns) == used_ns ||
      !may_have_generated_sites(body_.memory))
    return;
  body_.instruction_traps.note_unsearched_code();
  add_mark();  // the doubt leaves with it
}

// A call that is in the journal is not made again, so what it has left to be sent goes with it.
Status JournalRecorder::send_all() {
  DROVER_CHECK(shortcuts_.flush());
  logged_.take();
  if (!is_in_bundle_ && entries_.data().empty()) return {};
  add_cpu_accounts();
  if (has_steps_ && body_.threads.size() > 1) note_doubt(Doubt::kThreads);
  if (has_steps_ && !body_.vdso_hooks.has_clocks()) note_doubt(Doubt::kClocks);
  // A replay fails if it polls RDTSC beyond what was recorded, even without a step.
  const InstructionTraps& traps = body_.instruction_traps;
  const bool polls_counter = !traps.are_set() && !traps.has_rested() &&
                             body_.vdso_hooks.has_clocks() && body_.threads.size() == 1;
  if (has_steps_ ? !traps.are_complete() : polls_counter) note_doubt(Doubt::kInstructions);
  is_in_bundle_ = false;
  DROVER_CHECK(send_entries(std::exchange(entries_, {}).data()));
  return fault_point("guest.journal.frame");
}

Status JournalRecorder::send_entries(ByteView entries) {
  JournalHead head = head_;
  const std::optional<Bytes> packed = packed_.pack(entries);
  packed_.note(entries);
  head.is_packed = packed ? 1 : 0;
  head.lacks_readings = body_.vdso_hooks.has_clocks() ? 0 : 1;
  head.is_lasting = head.doubt != Doubt::kNone && lacks_inputs_after_snapshot() ? 1 : 0;
  return home_.send(type(FrameType::kJournal), encode_record(head), packed ? *packed : entries);
}

// A snapshot sets the hooks and traps again that have rested (hook_inputs).
bool JournalRecorder::lacks_inputs_after_snapshot() const {
  if (!body_.vdso_hooks.has_clocks()) return !body_.vdso_hooks.has_rested();
  const InstructionTraps& traps = body_.instruction_traps;
  return traps.are_set() ? !traps.are_complete() : !traps.has_rested();
}

JournalHead JournalRecorder::begin_anew() {
  times_ = {};
  described_ = {};
  has_steps_ = false;
  packed_ = {};  // home has ignored all entries if it had no image
  head_.doubt = Doubt::kNone;
  distances_ = {};
  counter_sampled_ns_.reset();
  marked_cpu_ns_ = cpu_ns_of(body_);
  add_mark();
  return head_;
}

// A single thread repeats its calls exactly.
Bytes JournalRecorder::describe_request(int number, const CallArguments& arguments) const {
  if (body_.threads.size() == 1) return {};
  if (const auto poll = PollCall::of(number, arguments)) return encode_record(*poll);
  const auto sleep = SleepCall::of(body_, number, arguments);
  return sleep ? encode_record(*sleep) : Bytes();
}

Result<ShortAnswer> JournalRecorder::answer(const HeldCall& call, const Execute& execute) {
  const std::uint64_t digest = digest_of_call(body_.memory, call, room_);
  const std::int32_t tid = call.thread.home_tid;
  logged_.renew(tid);
  call_ = &call;
  Result<ShortAnswer> result = execute();
  call_ = nullptr;
  Bytes outputs = std::exchange(outputs_, {}).take();
  const auto reading = key_of_reading(body_, call, digest);
  if (reading && result && !*result) reading_ = digest;
  if (!reading && takes_description(digest)) describe(digest, CallDescription::of(room_));
  request_data_ = describe_request(call.number, call.arguments);
  if (!result || !*result) return result;
  if (const auto poll = PollCall::of(call.number, call.arguments)) {
    if (!request_data_.empty() && **result >= 0)
      add({Kind::kPoll, tid, poll->key(), **result, std::move(outputs)});
    return result;
  }
  const bool is_signal = call.number == SYS_tgkill || call.number == SYS_tkill;
  if (call.has(CallFlag::kTellsCpuTime)) told_cpu_time_.insert(tid);
  const Kind kind = reading ? Kind::kReading : is_signal ? Kind::kOwnSignal : Kind::kAnswer;
  add({kind, tid, reading.value_or(digest), **result, std::move(outputs)});
  if (reading && **result == 0) logged_.note_reading(call, *reading);
  return result;
}

std::int64_t JournalRecorder::read_clock(const BodyThread& thread, clockid_t clock,
                                         std::uint64_t site, std::int64_t now_ns) {
  add({Kind::kClock, thread.home_tid, site, now_ns, {static_cast<std::byte>(clock)}});
  logged_.note_clock(thread.home_tid);
  return now_ns;
}

std::uint64_t JournalRecorder::settle_instruction(ForeignAddress site, std::uint64_t fresh) {
  add({Kind::kInstruction, 0, site.value(), static_cast<std::int64_t>(fresh)});
  return fresh;
}

Status JournalRecorder::settle_cpu_time(const BodyThread& thread, Bytes& data) {
  told_cpu_time_.insert(thread.home_tid);
  if (call_ == nullptr) add({.kind = Kind::kCpuTimeReply, .tid = thread.home_tid, .data = data});
  return {};
}

bool JournalRecorder::maps_again(const BodyThread& thread, const CallRequest& request, bool may) {
  if (!may) return false;
  const std::uint64_t digest = digest_of_request(request);
  if (takes_description(digest)) describe(digest, CallDescription::of(request));
  add({Kind::kMappedAgain, thread.home_tid, digest});
  return true;
}

// By the argument that leads there: under another kernel, a replay may have other addresses.
void JournalRecorder::note_output(ForeignAddress at, ByteView data, const OutputOrigin& origin) {
  constexpr std::size_t kWorthReference = 64;
  if (call_ == nullptr) return;
  CallOutput output{CallOutput::kAbsolute, at.value(), static_cast<std::uint32_t>(data.size()),
                    data.size() < kWorthReference ? OutputOrigin() : origin, data};
  const Syscall& row = syscall_row(call_->number);
  for (std::uint8_t i = 0; i < row.arity; ++i) {
    const std::uint64_t offset = at.value() - call_->arguments.at(i);
    if (!row.arguments[i].is_pointer() || offset >= output.offset) continue;
    output.argument = i;
    output.offset = offset;
  }
  output.encode(outputs_);
}

void JournalRecorder::note_access(ByteView request, ByteView answer) {
  JournalEntry entry = entry_of_request(type(FrameType::kAccess), request, {});
  entry.kind = Kind::kAccess;
  entry.data.assign(answer.begin(), answer.end());
  add(entry);
}

void JournalRecorder::note_frame(const Frame& frame) {
  if (!is_kept_by_home(frame.type)) return;
  static_cast<void>(fault_point("guest.journal.frame"));
  const auto kind = static_cast<FrameType>(frame.type);
  const bool names_thread = kind == FrameType::kReply || kind == FrameType::kMaskSet ||
                            kind == FrameType::kAccessed || kind == FrameType::kSignal;
  const auto tid = names_thread ? WireReader(frame.payload).number<std::int32_t>() : 0;
  logged_.note_frame(tid);
  if (kind != FrameType::kRead)
    add({Kind::kFrame, tid, head_.position,
         kind == FrameType::kSignal ? times_.since_last(tid).count() : 0});
  head_.position += kFrameHeaderSize + frame.payload.size();
}

void JournalRecorder::note_brief_mask(const BodyThread& thread, SignalMask in_p) {
  add({Kind::kBriefMask, thread.home_tid, in_p});
}

void JournalRecorder::note_doubt(Doubt doubt) {
  if (head_.doubt != Doubt::kNone) return;
  head_.doubt = doubt;
  has_news_ = true;
}

FrameTap::Sending JournalRecorder::on_send(std::uint16_t frame_type, ByteView head, ByteView body) {
  if (is_request(frame_type)) {
    JournalEntry entry = entry_of_request(frame_type, head, body);
    if (frame_type == type(FrameType::kCall)) entry.data = std::exchange(request_data_, {});
    if (entry.key != reading_) {
      describe_frame(entry.key, frame_type, head, body);
      add(entry);
    }
    if (frame_type == type(FrameType::kCall)) {
      reading_.reset();
      logged_.note_call_to_home(entry.tid);
    }
  }
  if (frame_type == type(FrameType::kUnmapped))
    add({.kind = Kind::kUnmapped, .data = {head.begin(), head.end()}});
  is_in_bundle_ = is_in_bundle_ || begins_bundle(frame_type);
  return is_in_bundle_ ? Sending::kBundled : Sending::kAsUsual;
}

void JournalRecorder::add(const JournalEntry& entry) {
  // An account has to be later than all readings before it.
  if (entry.kind != Kind::kCpuAccount) logged_.take();
  if (std::exchange(may_mark_, false) &&
      now_in_body(body_, CLOCK_MONOTONIC) - marked_ns_ >= JournalEntry::kMarkPeriodNs)
    add_mark();
  entry.encode(entries_);
  has_steps_ = has_steps_ || entry.is_step();
  if (entry.kind != Kind::kCpuAccount) times_.note(entry.tid);
}

// Most calls are repeated, and are described only the first time.
bool JournalRecorder::takes_description(std::uint64_t digest) {
  return std::exchange(described_[digest % described_.size()], digest) != digest;
}

void JournalRecorder::describe(std::uint64_t digest, const CallDescription& call) {
  JournalEntry{Kind::kDescription, 0, digest, 0, call.encode()}.encode(entries_);
}

// `answer` has described most calls already.
void JournalRecorder::describe_frame(std::uint64_t digest, std::uint16_t frame_type, ByteView head,
                                     ByteView body) {
  if (!takes_description(digest)) return;
  if (frame_type != type(FrameType::kCall)) return describe(digest, {-frame_type});
  if (const auto request = request_in_frame(head, body))
    describe(digest, CallDescription::of(*request));
}

void JournalRecorder::add_logged(const JournalEntry& reading) {
  reading.encode(entries_);
  times_.note(reading.tid);
  if (reading.kind != Kind::kReading) return;
  told_cpu_time_.insert(reading.tid);
  shortcuts_.count(SYS_clock_gettime);
}

void JournalRecorder::add_mark() {
  const auto is_same = [](std::int64_t one, std::int64_t other) {
    constexpr std::int64_t kAccuracyNs = 20'000;
    return std::abs(one - other) < kAccuracyNs;
  };
  const std::int64_t used_ns = std::max<std::int64_t>(0, cpu_ns_of(body_) - marked_cpu_ns_);
  marked_cpu_ns_ += used_ns;
  marked_ns_ = now_in_body(body_, CLOCK_MONOTONIC);
  JournalEntry mark{Kind::kTime, 0, static_cast<std::uint64_t>(used_ns), marked_ns_};
  if (const ClockDistances now = clock_distances(body_);
      !std::ranges::equal(now, distances_, is_same)) {
    distances_ = now;
    mark.data = encode_record(now);
  }
  mark.encode(entries_);
  add_counter_sample();
}

void JournalRecorder::add_counter_sample() {
  constexpr std::int64_t kPeriodNs = 10'000'000;
  const bool is_recorded = body_.instruction_traps.are_set();
  if (counter_sampled_ns_ && (is_recorded || marked_ns_ - *counter_sampled_ns_ < kPeriodNs)) return;
  counter_sampled_ns_ = marked_ns_;
  JournalEntry{Kind::kInstruction, 0,
               is_recorded ? JournalEntry::kOfRecordedCounter : JournalEntry::kOfUnrecordedCounter,
               static_cast<std::int64_t>(__builtin_ia32_rdtsc())}
      .encode(entries_);
}

// A replay may take less, and the program's CPU clocks are not to step back after it.
void JournalRecorder::add_cpu_accounts() {
  if (told_cpu_time_.empty()) return;
  add({.kind = Kind::kCpuAccount, .data = encode_record(body_.cpu.process(body_))});
  for (const BodyThread& thread : body_.threads) {
    const std::int32_t tid = thread.home_tid;
    if (told_cpu_time_.contains(tid))
      add({.kind = Kind::kCpuAccount,
           .tid = tid,
           .data = encode_record(body_.cpu.thread(body_, tid))});
  }
  told_cpu_time_.clear();
}

}  // namespace drover
