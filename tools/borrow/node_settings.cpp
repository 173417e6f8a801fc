#include "tools/borrow/node_settings.h"

#include <fmt/format.h>
#include <sched.h>
#include <sys/utsname.h>

#include "common/config.h"
#include "common/durable_file.h"
#include "common/names.h"
#include "common/personal_files.h"
#include "common/text.h"

namespace drover::borrow {
namespace {

std::string user_config_path() {
  const std::string base = variable("XDG_CONFIG_HOME");
  return (base.empty() ? variable("HOME") + "/.config" : base) + "/drover/drover.conf";
}

}  // namespace

Result<NodeSettings> NodeSettings::read(const std::string& from_home) {
  constexpr std::size_t kLongestFile = 1 << 20;
  NodeSettings settings;
  DROVER_CHECK(settings.add(from_home, "home's settings"));
  const std::string path = user_config_path();
  const auto text = read_small_file(path, kLongestFile);
  if (!text && !std::ranges::contains(std::array{ENOENT, ENOTDIR}, text.error().code))
    return text.error();
  if (text) DROVER_CHECK(settings.add(*text, path));
  NodeSettings shared = settings;
  for (const char* key : {"cpus", "memory-mb", "speed", "physical-host", "block", "spool-dir",
                          "guest-cpus", "guest-hours"})
    shared.values_.erase(key);
  settings.for_hosts_ = shared.text();
  settings.add_grant();
  return settings;
}

std::string NodeSettings::text() const {
  std::string all;
  for (const auto& [key, value] : values_)
    all += value.contains('#') ? fmt::format("{} = \"{}\"\n", key, value)
                               : fmt::format("{} = {}\n", key, value);
  return all;
}

std::chrono::seconds NodeSettings::lease() const {
  const auto given = values_.find("lease-seconds");
  const std::string& usual =
      std::ranges::find(file_keys(), "lease-seconds", &OptionSpec::name)->fallback;
  return std::chrono::seconds(
      parse_number<unsigned>(given != values_.end() ? given->second : usual).value_or(0));
}

Status NodeSettings::add(const std::string& text, const std::string& name) {
  DROVER_TRY(const auto entries, parse_config(text, name));
  for (const auto& [key, entry] : entries) values_[key] = entry.value;
  return {};
}

// The variables are those of srun(1), "OUTPUT ENVIRONMENT VARIABLES". Not every site enforces them.
// The CPUs have no other owner, so guests need not yield.
void NodeSettings::add_grant() {
  const std::uint64_t cpus = parse_number(variable("SLURM_CPUS_ON_NODE")).value_or(0);
  if (cpus == 0 || variable("SLURMD_NODENAME").empty()) return;
  cpu_set_t allowed{};
  if (::sched_getaffinity(0, sizeof allowed, &allowed) < 0 ||
      std::cmp_greater(CPU_COUNT(&allowed), cpus))
    set("cpus", std::to_string(cpus));
  const std::uint64_t megabytes =
      parse_number(variable("SLURM_MEM_PER_NODE"))
          .value_or(cpus * parse_number(variable("SLURM_MEM_PER_CPU")).value_or(0));
  if (megabytes > 0) set("memory-mb", std::to_string(megabytes));
  set("guest-weight", "100");
}

std::string own_node_name() {
  utsname names{};
  ::uname(&names);
  const std::string of_slurm = variable("SLURMD_NODENAME");
  return node_name_for(of_slurm.empty() ? names.nodename : of_slurm);
}

std::string node_name_for(std::string_view host) {
  constexpr std::size_t kRoomForNumber = 6;
  if (host.starts_with("ssh://")) host = trimmed(host.substr(0, host.find(':', 4)).substr(4), "/");
  host.remove_prefix(host.rfind('@') + 1);
  if (host.find_first_not_of("0123456789.") != std::string_view::npos)
    host = host.substr(0, host.find('.'));
  std::string name;
  for (const unsigned char letter : host.substr(0, kMaxNameLength - kRoomForNumber))
    name +=
        std::isalnum(letter) != 0 || letter == '.' ? static_cast<char>(std::tolower(letter)) : '-';
  name = std::string(trimmed(name, "-."));
  return name.empty() || name == kHomeTarget ? "host" : name;
}

}  // namespace drover::borrow
