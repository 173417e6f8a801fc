// Programs whose runs end so soon that even to stop them and look would slow them down, as the
// pipelines of a shell script do.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <set>

namespace drover::tasks {

class BriefPrograms {
 public:
  static constexpr std::int64_t kBriefNs = 50'000'000;
  /// A brief run adds one to a program's score, and another run halves it.
  static constexpr int kScoreOfBrief = 16, kMostScore = 2 * kScoreOfBrief;
  static constexpr std::size_t kMostPrograms = 10'000;

  struct Run {
    std::uint64_t program = 0;
    std::int64_t began_ns = 0;
  };

  /// Whether it is expected to be brief: not while another one lasts.
  bool begin(const Run& run) {
    if (programs_.size() >= kMostPrograms) programs_.clear();
    Program& program = programs_[run.program];
    program.running.insert(run.began_ns);
    return program.score >= kScoreOfBrief && run.began_ns - *program.running.begin() < kBriefNs;
  }

  void end(const Run& run, std::int64_t now_ns) {
    Program& program = programs_[run.program];
    program.running.extract(run.began_ns);
    const bool was_brief = now_ns - run.began_ns < kBriefNs;
    program.score = was_brief ? std::min(program.score + 1, kMostScore) : program.score / 2;
  }

 private:
  struct Program {
    int score = 0;
    std::multiset<std::int64_t> running;  // when they began
  };

  std::map<std::uint64_t, Program> programs_;
};

}  // namespace drover::tasks
