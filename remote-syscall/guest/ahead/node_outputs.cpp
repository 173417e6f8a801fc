#include "remote-syscall/guest/ahead/node_outputs.h"

#include <algorithm>
#include <cerrno>
#include <utility>

#include "remote-syscall/guest/ahead/file_questions.h"
#include "remote-syscall/guest/body/body_journal.h"
#include "remote-syscall/guest/shortcuts/remembered_answers.h"

namespace drover {
namespace {

/// Otherwise read(2) fails even at the end of a file.
bool is_in_user_space(std::uint64_t address, std::uint64_t size) {
  constexpr std::uint64_t kEnd = (std::uint64_t{1} << 47) - kPageSize;
  return address < kEnd && size < kEnd - address;
}

}  // namespace

ShortAnswer NodeOutputs::answer(const HeldCall& call) {
  last_.reset();
  const int fd = static_cast<int>(call.arguments[0]);
  source_of_.erase(fd);
  if (call.number == SYS_dup2) return redirect(fd, static_cast<int>(call.arguments[1]));
  const auto file = std::ranges::find(files_, fd, &EmptyFile::fd);
  if (file == files_.end() || Shortcut::Clock::now() >= files_expire_) return std::nullopt;
  return answer_of_empty(call, *file);
}

ShortAnswer NodeOutputs::redirect(int source, int stream) {
  if (!sources_.contains(source) || !source_of_.contains(stream)) return std::nullopt;
  source_of_[stream] = source;
  untold_[stream] = {.fd = stream, .kind = FileStep::kRedirect, .position = source};
  body_.last_mapping.reset();
  return stream;
}

ShortAnswer NodeOutputs::answer_of_empty(const HeldCall& call, const EmptyFile& file) {
  const CallArguments& a = call.arguments;
  const auto zero_if = [](bool holds) { return holds ? ShortAnswer(0) : std::nullopt; };
  if (asks_for_terminal(call)) return -ENOTTY;
  // Only once: who asks again waits for a change.
  if (const auto buffer = buffer_of_fstat(call, body_.memory)) {
    return zero_if(without_status_.insert(file.status.st_ino).second &&
                   write_output(body_, *buffer, std::as_bytes(std::span(&file.status, 1))));
  }
  switch (call.number) {
    case SYS_lseek:
      return zero_if(a[1] == 0 && a[2] <= SEEK_END);
    case SYS_read:
      return zero_if(file.may_read != 0 && is_in_user_space(a[1], a[2]));
    case SYS_ftruncate:
      if (a[1] != 0 || file.may_truncate == 0) return std::nullopt;
      without_status_.insert(file.status.st_ino);
      untold_[file.fd] = {.fd = file.fd, .kind = FileStep::kTouch};
      return 0;
    default:
      return std::nullopt;
  }
}

void NodeOutputs::note_call(const HeldCall& call, bool is_alone) {
  const CallArguments& a = call.arguments;
  forget_files();
  last_.reset();
  // Their replies need not be news, so older answers about files would outlast the notes' arrival.
  if (call.number == SYS_mmap || asks_about_itself(call, body_.home_pid)) return;
  source_of_.erase(static_cast<int>(a[0]));
  if (call.has(CallFlag::kChangesFirstFd)) forget_descriptor(static_cast<int>(a[0]));
  if (call.has(CallFlag::kChangesSecondFd)) forget_descriptor(static_cast<int>(a[1]));
  if (call.has(CallFlag::kChangesAnyFd | CallFlag::kLocksRecords | CallFlag::kChangesLimits))
    forget_all();
  last_ = LastCall{call.thread.home_tid, a, Shortcut::Clock::now(), is_alone};
}

void NodeOutputs::note_reply(std::int32_t tid) {
  forget_files();
  if (last_ && last_->has_reply) last_.reset();
  if (last_) last_->has_reply = last_->tid == tid;
}

void NodeOutputs::take(const OutputNotes& notes) {
  if (!last_ || !last_->has_reply) return;
  files_ = notes.files;
  files_expire_ = std::min(Shortcut::Clock::now() + kAnswerLifetime, last_->sent + kMostAnswerAge);
  without_status_.clear();
  if (!notes.may_redirect || !last_->is_alone) return;
  const int source = static_cast<int>(last_->arguments[0]);
  sources_.insert(source);
  source_of_[static_cast<int>(last_->arguments[1])] = source;
}

void NodeOutputs::forget_all() {
  forget_files();
  last_.reset();
  sources_.clear();
  source_of_.clear();
}

void NodeOutputs::forget_descriptor(int fd) {
  sources_.erase(fd);
  std::erase_if(source_of_, [fd](const auto& one) { return one.first == fd || one.second == fd; });
}

void NodeOutputs::tell(std::vector<FileStep>& steps) {
  for (const auto& [fd, step] : std::exchange(untold_, {})) steps.push_back(step);
}

}  // namespace drover
