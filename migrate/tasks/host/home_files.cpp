#include "migrate/tasks/host/home_files.h"

#include <algorithm>

#include "migrate/tasks/stamps.h"

namespace drover::tasks {

HomeFile::HomeFile(HomeFiles& files, std::string path)
    : files_(files),
      path_(std::move(path)),
      parts_(files.supply_, path_, status_,
             [this](std::size_t bytes) { files_.count(*this, bytes); }) {}

std::uint64_t HomeFile::stamp() const { return status_stamp(status_, name_.data()); }

Result<std::string> HomeFile::read(std::uint64_t offset, std::uint64_t size, Use& use) {
  auto bytes = parts_.read(offset, size, use);
  if (!bytes) forget();
  return bytes;
}

const OwnedFd* HomeFile::whole(Use& use) {
  const auto content = parts_.whole(use);
  if (!content) forget();
  return content ? *content : nullptr;
}

Result<std::shared_ptr<const wire::Answer>> HomeFile::list() {
  const std::lock_guard lock(mutex_);
  if (listing_) return listing_;
  DROVER_TRY(wire::Answer answer, ask(wire::Question::LISTING));
  auto listing = std::make_shared<const wire::Answer>(std::move(answer));
  if (listing->is_settled()) listing_ = listing;
  return listing;
}

Result<std::string> HomeFile::read_kernel_file() {
  const std::lock_guard lock(mutex_);
  if (constant_) return *constant_;
  DROVER_TRY(const wire::Answer answer, ask(wire::Question::KERNEL_FILE));
  if (answer.is_settled()) constant_ = answer.data();
  return answer.data();
}

Result<std::string> HomeFile::file_system() {
  const std::lock_guard lock(mutex_);
  const bool is_constant = S_ISDIR(status_.st_mode) && is_kernel_path(path_);
  if (is_constant && constant_) return *constant_;
  DROVER_TRY(const wire::Answer answer, ask(wire::Question::FILE_SYSTEM));
  if (is_constant) constant_ = answer.data();
  return answer.data();
}

Status HomeFile::look_up() {
  if (is_known_) return {};
  const std::lock_guard lock(mutex_);
  if (is_known_) return {};
  DROVER_TRY(name_, ask(wire::Question::NAME));
  status_ = unpacked<struct stat>(name_.status());
  if (status_.st_size < 0) return malformed("invalid file size");
  is_known_ = true;
  return {};
}

Result<wire::Answer> HomeFile::ask(wire::Question::Kind kind) {
  wire::Answer answer = files_.answers_.ask(question_about(kind, path_, stamp()));
  if (answer.error() == 0 || (kind == wire::Question::NAME && answer.error() == ENOENT))
    return answer;
  forget();
  return Error{answer.error(), path_};
}

void HomeFile::forget() {
  wire::Stale stale;
  stale.add_paths(path_);
  files_.forget(stale);
}

// The entry is there while home is asked, so that others wait for the same answer, and word of a
// change that crosses the answer finds something to remove.
Result<std::shared_ptr<HomeFile>> HomeFiles::find(const std::string& path) {
  std::unique_lock lock(mutex_);
  make_room();
  const auto known = names_.find(path);
  if (known != names_.end() && known->second->is_known_ && !known->second->name().is_watched())
    drop(known, std::next(known));
  std::shared_ptr<HomeFile>& entry = names_[path];
  if (!entry) entry = std::make_shared<HomeFile>(*this, path);
  entry->used_at_ = ++uses_;
  std::shared_ptr<HomeFile> file = entry;
  lock.unlock();
  DROVER_CHECK(file->look_up());
  return file;
}

void HomeFiles::prefetch(const wire::Question& part) {
  supply_.await_room_ahead();
  const auto file = find(part.path());
  if (file && S_ISREG((*file)->status().st_mode) && (*file)->stamp() == part.stamp())
    (*file)->parts_.prefetch(part.part());
}

void HomeFiles::forget(const wire::Stale& stale) {
  const std::lock_guard lock(mutex_);
  answers_.forget(stale);
  if (stale.all()) drop(names_.begin(), names_.end());
  for (const std::string& path : stale.paths()) {
    const auto [from, to] =
        path.ends_with('/') ? with_prefix(names_, path) : names_.equal_range(path);
    drop(from, to);
  }
}

void HomeFiles::count(HomeFile& file, std::size_t bytes) {
  const std::lock_guard lock(mutex_);
  if (file.is_dropped_) return;
  if (file.content_bytes_ == 0) ++contents_;
  file.content_bytes_ += bytes;
  content_bytes_ += bytes;
}

/// Tasks that use them keep them.
void HomeFiles::drop(Names::iterator from, Names::iterator to) {
  for (; from != to; from = names_.erase(from)) {
    HomeFile& file = *from->second;
    file.is_dropped_ = true;
    if (file.content_bytes_ > 0) --contents_;
    content_bytes_ -= file.content_bytes_;
  }
}

// A quarter at a time, so that the names are seldom sorted.
void HomeFiles::make_room() {
  if (names_.size() <= limits_.names && contents_ <= limits_.contents &&
      content_bytes_ <= limits_.content_bytes)
    return;
  const auto is_over = [](std::uint64_t held, std::uint64_t most) {
    return held > most - most / 4;
  };
  std::vector<Names::iterator> by_age;
  for (auto at = names_.begin(); at != names_.end(); ++at) by_age.push_back(at);
  std::ranges::sort(by_age, {}, [](Names::iterator at) { return at->second->used_at_; });
  for (const Names::iterator at : by_age) {
    const bool has_too_much =
        is_over(contents_, limits_.contents) || is_over(content_bytes_, limits_.content_bytes);
    if (is_over(names_.size(), limits_.names) || (has_too_much && at->second->content_bytes_ > 0))
      drop(at, std::next(at));
  }
}

}  // namespace drover::tasks
