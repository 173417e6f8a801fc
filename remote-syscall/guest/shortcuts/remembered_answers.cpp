#include "remote-syscall/guest/shortcuts/remembered_answers.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "remote-syscall/cpu_clock_id.h"
#include "remote-syscall/guest/body/body_journal.h"

namespace drover {
namespace {

/// Of a process with very many threads or questions, they are forgotten now and then.
constexpr std::size_t kMostRemembered = 4096;
constexpr std::size_t kMostRememberedBytes = 1024;

/// Whom a call asks about: 0 for the process, or its own thread. Nothing for any other call. The
/// CPU time of the process is one answer for all threads, or it could step back from one to the
/// next.
std::optional<std::int32_t> subject_of_question(const HeldCall& call, std::int32_t pid) {
  const std::int32_t caller = call.thread.home_tid;
  const auto first = static_cast<std::int32_t>(call.arguments[0]);
  const auto if_so = [](bool holds, std::int32_t subject) {
    return holds ? std::optional(subject) : std::nullopt;
  };
  switch (call.number) {
    case SYS_prlimit64:
      return if_so(first == 0 && call.arguments[2] == 0, 0);
    case SYS_getrusage:
      return if_so(first != RUSAGE_CHILDREN, first == RUSAGE_THREAD ? caller : 0);
    case SYS_clock_gettime: {
      const auto clock = own_cpu_clock(first, pid, caller);
      return clock ? if_so(clock->thread == 0 || clock->thread == caller, clock->thread)
                   : std::nullopt;
    }
    case SYS_sched_getaffinity:
      return if_so(first == 0 || first == caller, caller);
    default:
      if (call.has(CallFlag::kAsksOfProcess)) return 0;
      return if_so(call.has(CallFlag::kAsksOfThread | CallFlag::kAsksForIds), caller);
  }
}

/// The indexes of the arguments that lead to results.
std::vector<std::size_t> result_pointers(int number, const CallArguments& arguments) {
  const Syscall& row = syscall_row(number);
  std::vector<std::size_t> found;
  for (std::size_t i = 0; i < row.arity; ++i) {
    if (row.arguments[i].is_pointer() && arguments[i] != 0) found.push_back(i);
  }
  return found;
}

/// As times(2) counts them.
std::int64_t clock_ticks_in(std::chrono::nanoseconds time) {
  return time.count() * sysconf(_SC_CLK_TCK) / std::nano::den;
}

}  // namespace

bool asks_about_itself(const HeldCall& call, std::int32_t pid) {
  return subject_of_question(call, pid).has_value();
}

std::optional<std::int32_t> subject_of_reading(const HeldCall& call, std::int32_t pid) {
  const bool varies = call.has(CallFlag::kTellsCpuTime) || call.number == SYS_sysinfo ||
                      call.number == SYS_sched_getaffinity;
  return varies ? subject_of_question(call, pid) : std::nullopt;
}

Result<ShortAnswer> RememberedAnswers::answer(const HeldCall& call) {
  const auto question = question_of(call);
  const auto found = question ? answers_.find(*question) : answers_.end();
  if (found == answers_.end() || !is_current(found->first, found->second)) return ShortAnswer();
  const Answer& known = found->second;
  Bytes data = known.data;
  CallRequest request;
  request.number = call.number;
  request.arguments = call.arguments;
  add_body_cpu(request, {known.result, known.pieces, {}}, body_, call.thread.home_tid, data);
  ByteView rest = data;
  auto piece = known.pieces.begin();
  for (const std::size_t i : result_pointers(call.number, call.arguments)) {
    const std::size_t length = piece++->length;
    // Home says what becomes of the call then, and writes all of it again.
    if (!write_output(body_, ForeignAddress(call.arguments[i]), rest.first(length)))
      return ShortAnswer();
    rest = rest.subspan(length);
  }
  const bool tells_time = call.number == SYS_times;
  return ShortAnswer(known.result +
                     (tells_time ? clock_ticks_in(Clock::now() - known.received) : 0));
}

Status RememberedAnswers::before_forwarding(const HeldCall& call) {
  if (const auto question = question_of(call))
    asked_[call.thread.home_tid] = {*question, Clock::now()};
  return {};
}

Status RememberedAnswers::on_news() {
  news_ = Clock::now();
  return {};
}

// What is malformed is refused by whoever handles the frame.
Result<bool> RememberedAnswers::on_frame(const Frame& frame) {
  if (asked_.empty() || frame.type != type(FrameType::kReply)) return false;
  WireReader reader(frame.payload);
  const auto head = OutcomeHead::decode(reader);
  if (!head) return false;
  const auto asked = asked_.extract(head->tid);
  CallReply reply;
  if (asked && head->end == CallEnd::kDone && reply.decode(reader)) remember(asked.mapped(), reply);
  return false;
}

std::optional<RememberedAnswers::Question> RememberedAnswers::question_of(
    const HeldCall& call) const {
  const auto subject = subject_of_question(call, body_.home_pid);
  if (!subject) return std::nullopt;
  Question question{call.number, *subject};
  const Syscall& row = syscall_row(call.number);
  for (std::size_t i = 0; i < row.arity; ++i) {
    const std::uint64_t value = call.arguments[i];
    question.arguments[i] = row.arguments[i].is_pointer() && value != 0 ? 1 : value;
  }
  return question;
}

// News that has come while the question was under way may be younger than the reply.
bool RememberedAnswers::is_current(const Question& question, const Answer& answer) const {
  return call_has(question.number, question.arguments, CallFlag::kAsksForIds) ||
         (answer.asked > news_ && Clock::now() - answer.asked < kLifetime);
}

void RememberedAnswers::remember(const Asked& asked, const CallReply& reply) {
  const Question& question = asked.question;
  if (reply.result < 0 || reply.result > INT64_MAX / 2 ||
      reply.data.size() > kMostRememberedBytes ||
      reply.pieces.size() != result_pointers(question.number, question.arguments).size()) {
    return;
  }
  if (answers_.size() >= kMostRemembered) answers_.clear();
  answers_[question] = {asked.at, Clock::now(), reply.result, reply.pieces,
                        Bytes(reply.data.begin(), reply.data.end())};
}

}  // namespace drover
