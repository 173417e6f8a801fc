#include "common/personal_files.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>

#include "common/config.h"
#include "common/kernel_file.h"
#include "common/local/socket.h"

namespace drover {
namespace {

bool path_exists(const std::string& path) { return ::access(path.c_str(), F_OK) == 0; }

}  // namespace

std::string variable(const char* name) {
  const char* const value = std::getenv(name);
  return value != nullptr ? value : "";
}

std::string personal_directory() {
  if (std::string named = variable(kDirectoryVariable); !named.empty()) return named;
  const std::string temporary = ::access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp";
  return temporary + "/drover-" + std::to_string(::geteuid());
}

bool is_personal_directory_safe() {
  struct stat status {};
  return ::lstat(personal_directory().c_str(), &status) == 0 && S_ISDIR(status.st_mode) &&
         status.st_uid == ::geteuid() && (status.st_mode & (S_IRWXG | S_IRWXO)) == 0;
}

std::string parent_socket_path(pid_t parent) {
  return personal_directory() + "/parent-" + std::to_string(parent) + ".sock";
}

PersonalSlot PersonalSlot::numbered(unsigned number) {
  return {personal_directory() + "/" + std::to_string(number)};
}

bool PersonalSlot::is_lasting() const { return path_exists(lasting_file()); }

bool has_installed_node() {
  return path_exists("/run/drover/migrated.sock") || path_exists("/etc/drover/members") ||
         path_exists(kDefaultConfigPath);
}

Error no_cluster() {
  return unreachable(
      "no cluster is running here: start one with mosctl borrow HOST; that of mosrun --hosts "
      "exists only within its job");
}

std::optional<PersonalSlot> find_personal_cluster() {
  if (!is_personal_directory_safe()) return std::nullopt;
  const std::string own_job = variable("SLURM_JOB_ID");
  std::optional<PersonalSlot> found;
  for (unsigned number = 0;; ++number) {
    PersonalSlot slot = PersonalSlot::numbered(number);
    if (!path_exists(slot.directory)) return found;
    if (!own_job.empty() && read_kernel_text(slot.job_file()) != own_job) continue;
    if (!LocalSocket::connect_at_once(slot.socket())) continue;
    if (slot.is_lasting()) return slot;
    if (!found) found = slot;
  }
}

unsigned yama_scope() {
  return read_kernel_number("/proc/sys/kernel/yama/ptrace_scope").value_or(0);
}

}  // namespace drover
