#include "migrate/tasks/agent/file_labels.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include <array>
#include <set>

#include "common/kernel_file.h"
#include "common/selinux.h"

namespace drover::tasks {
namespace {

/// A question and its answer each have a page.
using LabelText = std::array<char, 4096>;

std::string percent_encoded(std::string_view name) {
  std::string encoded;
  for (const char byte : name) encoded += fmt::format("%{:02x}", static_cast<unsigned char>(byte));
  return encoded;
}

/// Empty, with errno, if it fails.
std::string label_of(const std::string& path) {
  LabelText label{};
  ::lgetxattr(path.c_str(), selinux::kLabelAttribute, label.data(), label.size() - 1);
  return label.data();
}

}  // namespace

MaybeDiscard FileLabels::check(const wire::Log& log) const {
  if (context_.empty()) return std::nullopt;
  if (!create("/name", S_IFREG, [] { return true; }))
    return discard_for(wire::FILE, errno_error("choose an SELinux label").message());
  std::set<std::string> seen{""};
  for (const wire::Fact& fact : log.facts()) {
    if (fact.value() == 0) continue;
    const auto [label, is_new] = seen.insert(label_of(fact.path()));
    if (is_new && ask_policy("process", *label, "") != context_)
      return discard_for(wire::FILE, "SELinux runs " + fact.path() + " in a domain of its own");
  }
  return std::nullopt;
}

bool FileLabels::create(const std::string& path, mode_t type,
                        const std::function<bool()>& make) const {
  if (context_.empty()) return make();
  const std::size_t name_at = path.rfind('/') + 1;
  const char* const kind = S_ISDIR(type) ? "dir" : S_ISLNK(type) ? "lnk_file" : "file";
  const std::string of_directory = label_of(path.substr(0, name_at));
  if (of_directory.empty()) return false;
  const std::string label = ask_policy(kind, of_directory, path.substr(name_at));
  if (label.empty()) return false;
  const OwnedFd next(::open("/proc/thread-self/attr/fscreate", O_WRONLY | O_CLOEXEC));
  if (!next || ::write(next.get(), label.data(), label.size()) < 0) return false;
  const bool is_made = make();
  const int error = errno;
  if (::pwrite(next.get(), "\n", 1, 0) < 0) return false;  // the default again
  errno = error;
  return is_made;
}

/// The label of a new object of that class, made in a directory or from a program with `label`.
/// Empty, with errno, if it fails.
std::string FileLabels::ask_policy(const char* kind, const std::string& label,
                                   std::string_view name) const {
  const auto index = read_kernel_number(selinux::path_of(fmt::format("class/{}/index", kind)));
  if (!index) return "";
  const std::string question =
      fmt::format("{} {} {} {}", context_, label, *index, percent_encoded(name));
  LabelText answer{};
  const OwnedFd policy(::open(selinux::path_of("create").c_str(), O_RDWR | O_CLOEXEC));
  if (!policy || ::write(policy.get(), question.data(), question.size()) < 0 ||
      ::read(policy.get(), answer.data(), answer.size() - 1) < 0)
    return "";
  return answer.data();
}

}  // namespace drover::tasks
