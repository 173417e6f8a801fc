#include "migrate/tasks/agent/file_labels.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include <array>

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

}  // namespace

bool FileLabels::are_usable() const {
  return create("/name", S_IFREG, [] { return true; });
}

bool FileLabels::create(const std::string& path, mode_t type,
                        const std::function<bool()>& make) const {
  if (context_.empty()) return make();
  const std::string label = label_for(path, type);
  if (label.empty()) return false;
  const OwnedFd next(::open("/proc/thread-self/attr/fscreate", O_WRONLY | O_CLOEXEC));
  if (!next || ::write(next.get(), label.data(), label.size()) < 0) return false;
  const bool is_made = make();
  const int error = errno;
  if (::pwrite(next.get(), "\n", 1, 0) < 0) return false;  // the default again
  errno = error;
  return is_made;
}

/// Empty, with errno, if it fails.
std::string FileLabels::label_for(const std::string& path, mode_t type) const {
  const std::size_t name_at = path.rfind('/') + 1;
  const char* const kind = S_ISDIR(type) ? "dir" : S_ISLNK(type) ? "lnk_file" : "file";
  const auto index = read_kernel_number(selinux::path_of(fmt::format("class/{}/index", kind)));
  LabelText of_directory{}, answer{};
  if (!index || ::getxattr(path.substr(0, name_at).c_str(), selinux::kLabelAttribute,
                           of_directory.data(), of_directory.size() - 1) < 0)
    return "";
  const std::string question = fmt::format("{} {} {} {}", context_, of_directory.data(), *index,
                                           percent_encoded(path.substr(name_at)));
  const OwnedFd policy(::open(selinux::path_of("create").c_str(), O_RDWR | O_CLOEXEC));
  if (!policy || ::write(policy.get(), question.data(), question.size()) < 0 ||
      ::read(policy.get(), answer.data(), answer.size() - 1) < 0)
    return "";
  return answer.data();
}

}  // namespace drover::tasks
