#include "loadd/cpu_count_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/local/usable_cpus.h"

namespace drover {

Result<CpuCountFile> CpuCountFile::open(const std::string& run_dir) {
  constexpr mode_t kReadableByAll = 0644;
  const std::string path = run_dir + kUsableCpusFile;
  CpuCountFile made;
  made.file_.reset(::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, kReadableByAll));
  if (!made.file_ || ::fchmod(made.file_.get(), kReadableByAll) < 0) return errno_error(path);
  return made;
}

// The text has a fixed width, so that one write replaces it. A write that fails is made again.
void CpuCountFile::update(const std::vector<local::Reply>& nodes) {
  long count = 0;
  for (const local::Reply& reply : nodes)
    for (const local::Node& node : reply.nodes().nodes()) count += usable_cpus(node);
  const std::string text = fmt::format("{:<9}\n", count);
  if (count != count_ && ::pwrite(file_.get(), text.data(), text.size(), 0) > 0) count_ = count;
}

}  // namespace drover
