#include "migrate/checkpoint/images/criu_limits.h"

#include <fcntl.h>
#include <fmt/format.h>

#include "common/durable_file.h"
#include "common/process/memory/page_map.h"
#include "migrate/checkpoint/criu.pb.h"
#include "migrate/checkpoint/files/file_contents.h"
#include "migrate/checkpoint/files/paths.h"
#include "migrate/checkpoint/files/sized_records.h"
#include "migrate/checkpoint/images/images.h"
#include "migrate/checkpoint/rights/identity.h"

namespace drover::checkpoint {

Status check_guard_regions(const std::vector<pid_t>& processes) {
  for (const pid_t pid : processes) {
    const std::string path = fmt::format("/proc/{}/pagemap", pid);
    DROVER_TRY(NamedFile file, with_ptrace([&] { return NamedFile::open(path, O_RDONLY); }));
    DROVER_TRY(const PageMap pages, PageMap::over(std::move(file.fd)));
    DROVER_TRY(const auto guards, pages.guards());
    if (!guards.empty())
      return unmovable(fmt::format("process {} has guard regions, which need CRIU 4.2", pid));
  }
  return {};
}

Status check_registers(const std::string& images) {
  constexpr std::uint64_t kTileComponents = std::uint64_t{3} << 17;  // of XSAVE
  for (const std::string& path : list_directory(images).value_or(std::vector<std::string>())) {
    if (!base_name(path).starts_with("core-")) continue;
    DROVER_TRY(const std::string text, read_small_file(path, kLargestImage));
    std::string_view rest = std::string_view(text).substr(std::min(kMagicBytes, text.size()));
    criu::Core core;
    if (!take_record(rest, core)) return malformed(path + " is damaged");
    if ((core.registers().floating_point().extended().components() & kTileComponents) != 0)
      return unmovable("the job uses AMX, whose registers CRIU does not save");
  }
  return {};
}

}  // namespace drover::checkpoint
