// The calls that a task's filter does not simply allow. One that asks about the machine gets home's
// answer; one that stays within the task runs; any other discards the task.
#pragma once

#include <sys/user.h>

#include <variant>

#include "migrate/tasks/sandbox/library_questions.h"
#include "migrate/tasks/sandbox/single_id.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

class TracedCalls {
 public:
  /// `last_pid`: after which those of the first process's descendants begin.
  TracedCalls(const wire::Start& start, const TaskUser& user, pid_t last_pid)
      : start_(start), user_(user), last_pid_(last_pid) {}

  /// Of a thread in a seccomp stop, which the caller resumes.
  MaybeDiscard take(pid_t thread);
  /// Whether that call is to stop again at its end, for `take_result`.
  bool awaits_result() const {
    return user_.ids.is_single() && SingleId::is_status_call(registers_);
  }
  MaybeDiscard take_result(pid_t thread) {
    return single_id_.correct_status(TracedThread::born_traced(thread));
  }
  /// That thread has executed a program, or has ended.
  void forget(pid_t thread) { questions_.forget(thread); }
  /// Then a process may die of SIGKILL without the node's doing.
  bool has_killed() const { return has_killed_; }
  /// Whether the first process leads a process group.
  bool leads_group() const { return leads_group_; }
  std::uint64_t count() const { return count_; }

 private:
  struct Runs {};
  /// The number is a result in place of the kernel's.
  using Verdict = std::variant<Runs, long, wire::Discard>;

  Verdict judge();
  Verdict about_process(std::uint64_t pid) const;
  Verdict judge_kill();
  Verdict judge_socket();
  Verdict judge_attribute() const;
  Verdict use_acl(const std::string& name) const;
  Verdict judge_niceness(pid_t pid) const;
  Verdict judge_group(pid_t process, pid_t group);
  Verdict announce_offset();
  Verdict announce_status();
  void announce_if_written(const std::string& attribute) const;
  Verdict announce_splice(std::uint64_t source) const;
  Verdict judge_limit(std::uint64_t resource, std::uint64_t new_at, std::uint64_t old_at);
  Verdict judge_lock() const;
  Verdict judge_path(int directory, std::uint64_t address) const;
  Verdict tell_file_system() const;
  Verdict tell_selinux_file_system() const;
  Verdict tell_parent() const;
  Verdict tell_groups() const;
  Verdict tell_relative(std::uint64_t pid, pid_t (*ask)(pid_t), pid_t at_home) const;
  bool is_own(pid_t pid) const;
  bool is_first_process() const;
  std::string path_of_descriptor(std::uint64_t fd) const;
  bool is_string(std::uint64_t address, const std::string& text) const;
  std::string read_string(std::uint64_t address, std::size_t most_bytes) const;
  std::string read(std::uint64_t address, std::size_t bytes) const;
  Verdict write(std::uint64_t address, const std::string& bytes, long result = 0) const;

  const wire::Start& start_;
  const TaskUser& user_;
  SingleId single_id_{user_.ids};
  pid_t last_pid_;
  bool has_killed_ = false, leads_group_ = start_.group() == start_.pid();
  std::uint64_t count_ = 0;
  LibraryQuestions questions_;
  pid_t thread_ = 0;
  user_regs_struct registers_{};
};

}  // namespace drover::tasks
