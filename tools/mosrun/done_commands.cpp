#include "tools/mosrun/done_commands.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>

#include "common/text.h"

namespace drover::mosrun {
namespace {

std::string_view bare_command(std::string_view text) { return trimmed(text, " \t\r"); }

std::size_t hash_of_command(std::string_view text) { return std::hash<std::string_view>()(text); }

Error command_has_moved(std::size_t from, std::size_t to) {
  return invalid_input(
      fmt::format("cannot resume: line {} is in the job log as line {}; put it back, and add new "
                  "lines at the end",
                  to, from));
}

}  // namespace

DoneCommands::Entry::Entry(std::size_t number, std::string_view command, bool done,
                           bool has_newline)
    : line(number),
      hash(hash_of_command(bare_command(command))),
      length(static_cast<unsigned>(bare_command(command).size())),
      is_done(done),
      may_be_cut(!has_newline) {}

DoneCommands::DoneCommands(std::vector<Entry> entries) {
  std::ranges::stable_sort(entries, {}, &Entry::line);
  for (const Entry& entry : entries) {
    if (!entries_.empty() && entries_.back().line == entry.line) {
      if (entries_.back().hash == entry.hash) continue;
      entries_.pop_back();
    }
    if (entry.is_done) entries_.push_back(entry);
  }
}

Result<bool> DoneCommands::is_done(const FileCommand& command) {
  DROVER_CHECK(pass_entries_before(command.line));
  const std::string_view text = bare_command(command.text);
  const std::size_t hash = hash_of_command(text);
  if (next_ < entries_.size() && entries_[next_].line == command.line) {
    const Entry& entry = entries_[next_++];
    if (entry.hash == hash) return true;
    if (entry.may_be_cut && entry.hash == hash_of_command(text.substr(0, entry.length)))
      return false;
    return invalid_input(fmt::format(
        "cannot resume: line {} differs from its command in the job log; put that back and add new "
        "lines at the end, or remove it from the log",
        command.line));
  }
  if (const auto was = vanished_.find(hash); was != vanished_.end())
    return command_has_moved(was->second, command.line);
  if (next_ < entries_.size()) to_run_.emplace(hash, command.line);
  return false;
}

Status DoneCommands::end_of_file() {
  DROVER_CHECK(pass_entries_before(SIZE_MAX));
  next_ = 0;
  vanished_.clear();
  to_run_.clear();
  return {};
}

Status DoneCommands::pass_entries_before(std::size_t line) {
  for (; next_ < entries_.size() && entries_[next_].line < line; ++next_) {
    const Entry& entry = entries_[next_];
    if (const auto now = to_run_.find(entry.hash); now != to_run_.end())
      return command_has_moved(entry.line, now->second);
    vanished_.emplace(entry.hash, entry.line);
  }
  return {};
}

}  // namespace drover::mosrun
