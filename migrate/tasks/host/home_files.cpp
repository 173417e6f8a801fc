#include "migrate/tasks/host/home_files.h"

#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

template <class Value>
void erase_with_prefix(std::map<std::string, Value>& map, const std::string& prefix) {
  for (auto at = map.lower_bound(prefix); at != map.end() && at->first.starts_with(prefix);)
    at = map.erase(at);
}

}  // namespace

std::uint64_t HomeFile::stamp() const { return status_stamp(status_, name_.data()); }

Result<std::string> HomeFile::read(std::uint64_t offset, std::uint64_t size, Use& use) {
  const auto end = static_cast<std::uint64_t>(status_.st_size);
  if (offset >= end || size == 0) return std::string();
  std::string bytes(std::min(size, end - offset), '\0');
  const std::lock_guard lock(mutex_);
  for (std::uint64_t part = offset / kPartBytes; part * kPartBytes < offset + bytes.size(); ++part)
    DROVER_CHECK(need_part(part, use));
  if (::pread(content_.get(), bytes.data(), bytes.size(), offset) != std::ssize(bytes))
    return errno_error("read a cached file");
  return bytes;
}

// Of a large library, a program that merely loads it touches a few pages.
const OwnedFd* HomeFile::whole(Use& use) {
  constexpr unsigned kUsersInDemand = 3, kShareInDemand = 4;
  const std::lock_guard lock(mutex_);
  const std::uint64_t parts = (status_.st_size + kPartBytes - 1) / kPartBytes;
  if (++users_ < kUsersInDemand || parts_.size() * kShareInDemand < parts) return nullptr;
  for (std::uint64_t part = 0; part < parts; ++part)
    if (!need_part(part, use)) return nullptr;
  if (sealed_) return &sealed_;
  auto sealed = seal_memory_file(OwnedFd(::dup(content_.get())));
  return sealed ? &(sealed_ = *std::move(sealed)) : nullptr;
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

Result<wire::Answer> HomeFile::ask(wire::Question::Kind kind, std::uint64_t part) {
  wire::Question question;
  question.set_kind(kind);
  question.set_path(path_);
  question.set_stamp(stamp());
  question.set_part(part);
  DROVER_TRY(wire::Answer answer, files_.ask(question));
  if (answer.error() == 0 || (kind == wire::Question::NAME && answer.error() == ENOENT))
    return answer;
  wire::Stale stale;
  stale.add_paths(path_);
  files_.forget(stale);
  return Error{answer.error(), path_};
}

Status HomeFile::need_part(std::uint64_t part, Use& use) {
  if (!parts_.contains(part)) {
    if (!content_) {
      DROVER_TRY(content_, make_memory_file(status_.st_size));
      ++files_.contents_;
    }
    DROVER_TRY(const wire::Answer answer, fetch_part(part, use));
    const std::string& data = answer.data();
    if (data.size() != std::min(kPartBytes, status_.st_size - part * kPartBytes))
      return Error{ESTALE, path_};
    if (::pwrite(content_.get(), data.data(), data.size(), part * kPartBytes) != std::ssize(data))
      return errno_error("cache " + path_);
    files_.content_bytes_ += data.size();
    parts_[part] = answer.is_settled() ? std::nullopt : std::optional(checksum(data));
  }
  if (const auto sum = parts_[part]) use.unsettled_parts[part] = *sum;
  return {};
}

Result<wire::Answer> HomeFile::fetch_part(std::uint64_t part, Use& use) {
  DROVER_TRY(wire::Answer answer, ask(wire::Question::PART, part));
  if (!answer.key().empty()) {
    const auto key = unpacked<ContentKey>(answer.key());
    if (auto data = files_.load(key)) {
      answer.set_data(*std::move(data));
      return answer;
    }
    DROVER_TRY(answer, ask(wire::Question::PART_DATA, part));
    files_.keep(key, answer.data());
  }
  use.fetched_bytes += answer.data().size();
  return answer;
}

// The entry is there while home is asked, so that others wait for the same answer, and word of a
// change that crosses the answer finds something to remove.
Result<std::shared_ptr<HomeFile>> HomeFiles::find(const std::string& path) {
  std::unique_lock lock(mutex_);
  if (names_.size() > kMostNames || contents_ > kMostContents || content_bytes_ > kMostContentBytes)
    clear();
  std::shared_ptr<HomeFile>& entry = names_[path];
  if (!entry || (entry->is_known_ && !entry->name().is_watched()))
    entry = std::make_shared<HomeFile>(*this, path);
  std::shared_ptr<HomeFile> file = entry;
  lock.unlock();
  DROVER_CHECK(file->look_up());
  return file;
}

void HomeFiles::learn(wire::Foreseen foreseen) {
  const std::lock_guard lock(mutex_);
  if (foreseen_bytes_ > kMostForeseenBytes) foreseen_.clear();
  if (foreseen_.empty()) foreseen_bytes_ = 0;
  foreseen_bytes_ += foreseen.ByteSizeLong() + sizeof foreseen;
  foreseen_[key_of(foreseen.question())] = std::move(*foreseen.mutable_answer());
}

void HomeFiles::forget(const wire::Stale& stale) {
  const std::lock_guard lock(mutex_);
  if (stale.all()) clear();
  for (const std::string& path : stale.paths()) {
    names_.erase(path);
    if (path.ends_with('/')) erase_with_prefix(names_, path);
    erase_with_prefix(foreseen_, path.ends_with('/') ? path : path + '\0');
  }
}

Result<wire::Answer> HomeFiles::ask(const wire::Question& question) {
  std::unique_lock lock(mutex_);
  if (auto known = foreseen_.extract(key_of(question))) return std::move(known.mapped());
  lock.unlock();
  return ask_(question);
}

std::optional<std::string> HomeFiles::load(const ContentKey& key) {
  const std::lock_guard lock(store_mutex_);
  if (store_ == nullptr) return std::nullopt;
  const auto file = store_->find(Sharing::kPrivate, key);
  if (!file || !*file) return std::nullopt;
  std::string data(kPartBytes, '\0');
  data.resize(std::max<ssize_t>(::pread((*file)->get(), data.data(), data.size(), 0), 0));
  return data;
}

// What the cache does not take, its client would hold in memory for good.
void HomeFiles::keep(const ContentKey& key, const std::string& data) {
  const std::lock_guard lock(store_mutex_);
  if (store_ == nullptr || is_store_full_) return;
  const auto filling = store_->fill(Sharing::kPrivate, key, data.size());
  if (!filling || !(*filling)->write(0, as_bytes(data))) return;
  const auto kept = (*filling)->finish();
  is_store_full_ = kept && is_memory_file(*kept);
}

void HomeFiles::clear() {
  names_.clear();
  foreseen_.clear();
  contents_ = content_bytes_ = 0;
}

}  // namespace drover::tasks
