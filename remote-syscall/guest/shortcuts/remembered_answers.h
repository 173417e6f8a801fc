// What a process asks about itself and its machine, answered from home's last reply to the same
// question.
//
// Its ids cannot change while it is away. Its limits, its CPUs, its NUMA policy, uname(2) and
// sysinfo(2) can, so those replies are used until there is news, and for kLifetime at most. So is
// P's share of the CPU time, to which the body's is added anew each time.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <tuple>
#include <vector>

#include "remote-syscall/guest/shortcuts/shortcut.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// Whether a call of the process `pid` is such a question. Its reply tells nothing of what others
/// have done, and is no news.
bool asks_about_itself(const HeldCall& call, std::int32_t pid);

/// Of those, the ones that runtimes ask whenever they like, as they read a clock: CPU time, free
/// memory and CPUs. Gives the thread that it is about, or 0 for the process.
std::optional<std::int32_t> subject_of_reading(const HeldCall& call, std::int32_t pid);

class RememberedAnswers final : public Shortcut {
 public:
  static constexpr std::chrono::milliseconds kLifetime{100};

  /// `body` outlives this.
  explicit RememberedAnswers(Body& body) : body_(body) {}

  Result<ShortAnswer> answer(const HeldCall& call) override;
  Status before_forwarding(const HeldCall& call) override;
  Status on_news() override;
  /// Only looks at replies: they are still to be handled.
  Result<bool> on_frame(const Frame& frame) override;

 private:
  struct Question {
    int number = 0;
    std::int32_t thread = 0;    // who asks; 0 if all get the same answer
    CallArguments arguments{};  // of a pointer, whether it is not null

    bool operator<(const Question& other) const {
      return std::tie(number, thread, arguments) <
             std::tie(other.number, other.thread, other.arguments);
    }
  };
  struct Asked {
    Question question;
    Clock::time_point at;
  };
  struct Answer {
    Clock::time_point asked;
    Clock::time_point received;
    std::int64_t result = 0;
    std::vector<Piece> pieces;  // one for each pointer that is not null, in their order
    Bytes data;
  };

  std::optional<Question> question_of(const HeldCall& call) const;
  bool is_current(const Question& question, const Answer& answer) const;
  void remember(const Asked& asked, const CallReply& reply);

  Body& body_;
  std::map<std::int32_t, Asked> asked_;  // by the thread that waits for the reply
  std::map<Question, Answer> answers_;
  Clock::time_point news_;
};

}  // namespace drover
