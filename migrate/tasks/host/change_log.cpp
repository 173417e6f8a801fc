#include "migrate/tasks/host/change_log.h"

#include <algorithm>

#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

using wire::Effect;

bool has_two_paths(const Effect& effect) {
  return effect.kind() == Effect::RENAME || effect.kind() == Effect::LINK;
}

Effect content_effect(Effect::Kind kind, std::uint64_t file, std::uint64_t number,
                      std::int64_t now_ns) {
  Effect effect = path_effect(kind, "", number);
  effect.set_file(file);
  effect.set_modified_ns(now_ns);
  effect.set_is_modified_now(true);
  return effect;
}

}  // namespace

Effect path_effect(Effect::Kind kind, std::string path, std::uint64_t number, std::string data) {
  Effect effect;
  effect.set_kind(kind);
  effect.set_path(std::move(path));
  effect.set_number(number);
  effect.set_data(std::move(data));
  return effect;
}

void ChangeLog::add(Effect effect) {
  if (!effect.path().empty()) touched_.insert(effect.path());
  if (has_two_paths(effect)) touched_.insert(effect.data());
  held_bytes_ += effect.path().size() + effect.data().size();
  entries_.push_back({std::move(effect)});
}

void ChangeLog::add_output(std::uint64_t stream, std::string_view bytes) {
  const Effect* const last = empty() ? nullptr : &entries_.back().effect;
  if (last == nullptr || last->kind() != Effect::OUTPUT || last->file() != stream ||
      last->data().size() >= kPartBytes) {
    add(path_effect(Effect::OUTPUT, ""));
    entries_.back().effect.set_file(stream);
  }
  entries_.back().effect.mutable_data()->append(bytes);
  held_bytes_ += bytes.size();
}

void ChangeLog::open(Effect opening, std::uint64_t size) {
  File& file = files_[opening.file()];
  file.begin = size;
  file.opened_at = entries_.size();
  add(std::move(opening));
}

const ChangeLog::File* ChangeLog::find(std::uint64_t file) const {
  const auto found = files_.find(file);
  return found == files_.end() ? nullptr : &found->second;
}

void ChangeLog::complete(std::uint64_t file, const std::string& head) {
  files_.at(file).bytes.insert(0, head);
  files_.at(file).begin = 0;
  held_bytes_ += head.size();
}

void ChangeLog::write(std::uint64_t number, std::uint64_t offset, std::string_view bytes,
                      std::int64_t now_ns) {
  File& file = files_.at(number);
  const std::uint64_t end = offset + bytes.size();
  copy_referred(file, offset, end);
  if (end > file.begin + file.bytes.size()) set_size(file, end);
  bytes.copy(file.bytes.data() + (offset - file.begin), bytes.size());

  Entry& last = entries_.back();
  if (last.length > 0 && last.length < kPartBytes && last.effect.file() == number &&
      last.effect.number() + last.length == offset) {
    last.length += bytes.size();
    return last.effect.set_modified_ns(now_ns);
  }
  file.referring.push_back(entries_.size());
  entries_.push_back({content_effect(Effect::WRITE, number, offset, now_ns), bytes.size()});
}

void ChangeLog::resize(Effect::Kind kind, std::uint64_t number, std::uint64_t size,
                       std::int64_t now_ns) {
  File& file = files_.at(number);
  copy_referred(file, size, UINT64_MAX);
  set_size(file, size);
  add(content_effect(kind, number, size, now_ns));
}

void ChangeLog::drop(std::uint64_t number) {
  File& file = files_.at(number);
  set_size(file, 0);
  file.bytes.shrink_to_fit();
  for (const std::size_t index : std::exchange(file.referring, {})) entries_[index].length = 0;
  file.is_dropped = true;
}

bool ChangeLog::has_room(std::uint64_t bytes) const {
  return entries_.size() < kMostLogEntries / 2 && bytes <= kMostHeldBytes &&
         held_bytes_ + bytes <= kMostHeldBytes;
}

void ChangeLog::claim(const std::set<std::string>& passing) {
  std::set<std::string> unfit;  // so are the names in these
  for (std::size_t index = 0; index < entries_.size(); ++index) {
    const Effect& effect = entries_[index].effect;
    if (has_two_paths(effect)) unfit.insert({effect.path(), effect.data()});
    if (!passing.contains(effect.path())) {
      // A claim would be in the way of a change to its directory.
      if (effect.kind() != Effect::SYNC && !effect.path().empty()) unfit.insert(effect.path());
      continue;
    }
    Span& span = claims_.try_emplace(effect.path(), Span{index}).first->second;
    span.last = index;
    const bool is_directory = entries_[span.first].effect.kind() == Effect::MKDIR;
    if (is_directory ? effect.kind() == Effect::CHMOD : effect.kind() == Effect::MKDIR)
      unfit.insert(effect.path());
  }
  std::erase_if(claims_, [&](const auto& claim) {
    return unfit.contains(claim.first) || unfit.contains(std::string(directory_of(claim.first)));
  });
}

bool ChangeLog::was_opened_under_claim(std::uint64_t file) const {
  return std::ranges::any_of(claims_, [at = files_.at(file).opened_at](const auto& claim) {
    return claim.second.first < at && at < claim.second.last;
  });
}

void ChangeLog::finish(wire::Log& log, std::int64_t seen_ns) {
  for (auto& [number, file] : files_) {
    copy_referred(file, 0, UINT64_MAX);
    std::string().swap(file.bytes);
    entries_[file.opened_at].effect.set_appends(file.appends);
  }
  for (const auto& [path, span] : claims_) *log.add_claims() = entries_[span.first].effect;
  for (Entry& entry : entries_) {
    Effect& effect = entry.effect;
    const File* const file = effect.kind() == Effect::OUTPUT ? nullptr : find(effect.file());
    if (file != nullptr && file->is_dropped && effect.path().empty()) continue;
    if (effect.modified_ns() <= seen_ns) effect.clear_is_modified_now();
    if (!claims_.contains(effect.path())) *log.add_effects() = std::move(effect);
  }
}

/// Before those bytes change: home must not show a later content in an earlier place of the log.
void ChangeLog::copy_referred(File& file, std::uint64_t from, std::uint64_t to) {
  if (from >= std::min(to, file.begin + file.bytes.size())) return;
  for (const std::size_t index : std::exchange(file.referring, {})) {
    Entry& entry = entries_[index];
    entry.effect.set_data(file.bytes.substr(entry.effect.number() - file.begin, entry.length));
    held_bytes_ += std::exchange(entry.length, 0);
  }
}

void ChangeLog::set_size(File& file, std::uint64_t size) {
  held_bytes_ -= file.bytes.size();
  file.begin = std::min(file.begin, size);
  file.bytes.resize(size - file.begin);
  held_bytes_ += file.bytes.size();
}

}  // namespace drover::tasks
