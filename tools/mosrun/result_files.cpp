#include "tools/mosrun/result_files.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <filesystem>

#include "common/kernel_file.h"

namespace drover::mosrun {
namespace {

constexpr std::string_view kLineNumber = "{#}";

std::string replaced(std::string text, std::string_view what, const std::string& by) {
  for (std::size_t at = 0; (at = text.find(what, at)) != std::string::npos; at += by.size())
    text.replace(at, what.size(), by);
  return text;
}

}  // namespace

Result<ResultFiles> ResultFiles::parse(const std::string& name) {
  if (name.empty()) return invalid_input("--results: empty directory name");
  if (name.ends_with(".csv") || name.ends_with(".tsv") || name.ends_with(".json"))
    return invalid_input("--results: takes a directory; for a table, see --joblog");
  if (replaced(name, kLineNumber, "").contains('{'))
    return invalid_input("--results: the only replacement string is {#}");
  ResultFiles made;
  made.name_ = name;
  return made;
}

Result<Collected> ResultFiles::open(const FileCommand& command, bool goes_on) const {
  const std::string stem = stem_of(command);
  const bool is_directory = stem.ends_with('/');
  const std::filesystem::path directory = std::filesystem::path(stem).parent_path();
  std::error_code error;
  if (!directory.empty()) std::filesystem::create_directories(directory, error);
  if (error) return Error{error.value(), directory};
  const std::string path = stem + (is_directory ? "seq" : ".seq");
  const OwnedFd number(::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666));
  if (!number) return errno_error(path);
  DROVER_CHECK(write_whole(number.get(), std::to_string(command.line), path));
  return Collected::in_files(stem + (is_directory ? "stdout" : ""),
                             stem + (is_directory ? "stderr" : ".err"), goes_on, 0666);
}

// Two lines may have the same text, or the same beginning. parallel would overwrite the first.
std::string ResultFiles::stem_of(const FileCommand& command) const {
  constexpr std::size_t kLongestName = 255;
  const std::string line = std::to_string(command.line);
  if (name_.contains(kLineNumber)) return replaced(name_, kLineNumber, line);
  const std::string text = replaced(replaced(command.text, "\\", "\\\\"), "/", "\\_");
  std::string usual = fmt::format("{}/1/{}/", name_, text.substr(0, kLongestName));
  const std::string taken_by = read_kernel_text(usual + "seq");
  if (text != "." && text != ".." && (taken_by.empty() || taken_by == line)) return usual;
  return fmt::format("{}/1/{} #{}/", name_, text.substr(0, kLongestName - line.size() - 2), line);
}

}  // namespace drover::mosrun
