#include "tools/borrow/personal_node.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include <filesystem>
#include <thread>

#include "common/cluster/membership.h"
#include "common/durable_file.h"
#include "common/inherited_signals.h"
#include "common/local/client.h"
#include "common/log.h"
#include "common/net/host_names.h"
#include "common/process/proc_status.h"
#include "common/sha256.h"
#include "migrate/process_tree.h"
#include "tools/shell_text.h"

namespace drover::borrow {
namespace {

constexpr std::chrono::seconds kRestartPause{1};
constexpr std::size_t kMostLogBytes = 16 << 20;

/// taskd finishes its commits first. Orphans come to this process, their subreaper.
void end_descendants(const std::vector<pid_t>& spared) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(5);
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(2))) {
    while (::waitpid(-1, nullptr, WNOHANG | __WALL) > 0) continue;
    std::vector<pid_t> left = children_of(::getpid());
    std::erase_if(left, [&](pid_t child) { return std::ranges::contains(spared, child); });
    if (left.empty()) return;
    if (std::chrono::steady_clock::now() > deadline)
      for (const pid_t child : left) ::kill(child, SIGKILL);
  }
}

}  // namespace

std::string program_directory() {
  std::error_code ignored;
  return std::filesystem::read_symlink("/proc/self/exe", ignored).parent_path();
}

Result<std::unique_ptr<PersonalNode>> PersonalNode::open(EventLoop& loop,
                                                         std::uint16_t avoided_port,
                                                         Handlers handlers) {
  const sigset_t signals = signal_set({SIGCHLD, SIGTERM, SIGINT, SIGHUP});
  change_signal_mask(SIG_BLOCK, signals);
  ::prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0);
  DROVER_TRY(ClaimedSlot slot, ClaimedSlot::claim());
  std::unique_ptr<PersonalNode> node(new PersonalNode(loop, std::move(slot), std::move(handlers)));
  const OwnedFd log(
      ::open(node->slot_.log().c_str(), O_WRONLY | O_CREAT | O_APPEND, S_IRUSR | S_IWUSR));
  if (!log || ::dup2(log.get(), STDERR_FILENO) < 0) return errno_error(node->slot_.log());
  node->log_timer_ = loop.every(std::chrono::minutes(1), [&self = *node] { self.limit_log(); });
  node->signals_.reset(::signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC));
  DROVER_TRY(node->signals_watch_, loop.watch(node->signals_.get(), EPOLLIN,
                                              [&self = *node](auto) { self.take_signal(); }));
  DROVER_CHECK(node->make_keys());
  DROVER_TRY(NodePorts ports, choose_ports(avoided_port));
  node->line_.name = own_node_name();
  node->line_.zone = "default";
  node->line_.addresses = own_addresses(ports.first);
  DROVER_CHECK(node->routes_.serve(std::move(ports.probes), node->line_.keys));
  return node;
}

PersonalNode::PersonalNode(EventLoop& loop, ClaimedSlot slot, Handlers handlers)
    : loop_(loop),
      slot_(std::move(slot)),
      handlers_(std::move(handlers)),
      routes_(loop, slot_.routes_dir(), handlers_.routes),
      inherited_children_(children_of(::getpid())) {}

PersonalNode::~PersonalNode() {
  if (migrated_ > 0) ::kill(migrated_, SIGKILL);
  if (loadd_ > 0) ::kill(loadd_, SIGTERM);
  end_descendants(inherited_children_);
}

std::string PersonalNode::machine() {
  std::error_code ignored;
  const ProcStatus status(read_kernel_text("/proc/self/status"));
  return hexadecimal(sha256(
      as_bytes(fmt::format("{} {} {} {} {}", read_kernel_text("/proc/sys/kernel/random/boot_id"),
                           std::filesystem::read_symlink("/proc/self/ns/pid", ignored).string(),
                           status.line("Cpus_allowed_list").value_or(""), variable("SLURM_JOB_ID"),
                           variable("SLURMD_NODENAME")))));
}

Result<OwnedFd> PersonalNode::connect(const std::string& node, unsigned offset) const {
  if (node != line_.name) return routes_.connect(node, offset);
  return begin_to_connect(kLoopback, line_.addresses.front().data_port + offset);
}

// Any user of the machine could read metrics.
Status PersonalNode::configure(const std::string& name, NodeSettings settings) {
  line_.name = name;
  const NodeAddress& address = line_.addresses.front();
  const std::map<std::string, std::string> own{
      {"node-name", name},
      {"zone", line_.zone},
      {"guest-zones", line_.zone},
      {"send-zones", line_.zone},
      {"bind-address", kAnyAddress},
      {"data-port", std::to_string(address.data_port)},
      {"control-port", std::to_string(address.control_port)},
      {"state-dir", slot_.state_dir()},
      {"run-dir", slot_.run_dir()},
      {"cache-dir", slot_.cache_dir()},
      {"spool-dir", slot_.state_dir() + "/spool"},
      {"members", slot_.run_dir() + "/members"},
      {"admin-key", slot_.run_dir() + "/admin.pub"},
      {"migrated-metrics-port", "0"},
      {"loadd-metrics-port", "0"}};
  for (const auto& [key, value] : own) settings.set(key, value);
  return replace_file(slot_.config(), settings.text());
}

Status PersonalNode::set_list(std::string_view list) {
  Ed25519PublicKey admin{};
  if (list.size() < admin.size()) return malformed("the membership list is cut short");
  if (is_stopping_) return {};
  list.copy(reinterpret_cast<char*>(admin.data()), admin.size());
  DROVER_CHECK(replace_file(slot_.run_dir() + "/members", list.substr(admin.size())));
  if (!std::exchange(has_list_, true)) {
    DROVER_CHECK(store_admin_public_key(slot_.run_dir() + "/admin.pub", admin));
    start_migrated();
    return {};
  }
  for (const pid_t daemon : {migrated_, loadd_})
    if (daemon > 0) ::kill(daemon, SIGHUP);
  return {};
}

void PersonalNode::stop() {
  if (std::exchange(is_stopping_, true)) return;
  migrated_timer_.reset();
  if (migrated_ > 0) return static_cast<void>(::kill(migrated_, SIGTERM));
  handlers_.stopped();
}

Status PersonalNode::make_keys() {
  constexpr std::size_t kLongestKeyFile = 4096;
  DROVER_TRY(const NodeKeys keys, NodeKeys::load_or_create(keys_dir()));
  line_.keys = keys.public_keys();
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator(keys_dir(), ignored)) {
    DROVER_TRY(key_files_[entry.path()], read_small_file(entry.path(), kLongestKeyFile));
    std::filesystem::remove(entry.path(), ignored);
  }
  return {};
}

void PersonalNode::start_migrated() {
  for (const auto& [path, text] : key_files_)
    if (const Status written = replace_file(path, text); !written)
      log_error("{}", written.error().message());
  migrated_ = spawn(kMigrated);
  if (migrated_ < 0) return take_end_of_migrated();
  migrated_timer_ = loop_.every(std::chrono::milliseconds(5), [this] { await_migrated(); });
}

/// It listens only when it has read its keys. loadd would wait a second for one that does not.
void PersonalNode::await_migrated() {
  if (!LocalSocket::connect_at_once(local_socket_path(slot_.run_dir(), kMigrated))) return;
  migrated_timer_.reset();
  for (const auto& [path, text] : key_files_) ::unlink(path.c_str());
  if (std::exchange(has_started_, true)) return;
  loadd_ = spawn(kLoadd);
  handlers_.started({});
}

// A daemon inherits its signals blocked, so none is lost while it starts. On a host, its loader and
// libraries are in the current directory (program_pack.h).
pid_t PersonalNode::spawn(const char* program) const {
  const std::vector<std::string> words{program_directory() + "/" + program, "--config",
                                       slot_.config()};
  std::vector<std::string> environment{kRoutesVariable + ("=" + slot_.routes_dir())};
  for (const char* name :
       {"LD_LIBRARY_PATH", kDirectoryVariable, "TZ", "ASAN_OPTIONS", "UBSAN_OPTIONS"})
    if (!variable(name).empty()) environment.push_back(name + ("=" + variable(name)));
  const pid_t parent = ::getpid(), child = ::fork();
  if (child != 0) return child;
  ::prctl(PR_SET_PDEATHSIG, SIGTERM, 0, 0, 0);
  ::close_range(STDERR_FILENO + 1, ~0U, 0);
  if (::getppid() == parent)
    ::execve(words[0].c_str(), exec_pointers(words).data(), exec_pointers(environment).data());
  log_error("{}", errno_error(words[0]).message());
  ::_exit(1);
}

void PersonalNode::take_signal() {
  signalfd_siginfo signal{};
  if (::read(signals_.get(), &signal, sizeof signal) < 0) return;
  signal.ssi_signo == SIGCHLD ? reap() : handlers_.signaled();
}

void PersonalNode::reap() {
  for (pid_t child = 0; (child = ::waitpid(-1, nullptr, WNOHANG | __WALL)) > 0;) {
    if (child == migrated_) take_end_of_migrated();
    if (child != loadd_) continue;
    loadd_ = 0;
    loadd_timer_ = loop_.after(kRestartPause, [this] {
      if (!is_stopping_) loadd_ = spawn(kLoadd);
    });
  }
}

void PersonalNode::take_end_of_migrated() {
  migrated_ = 0;
  migrated_timer_.reset();
  if (is_stopping_) return handlers_.stopped();
  if (!has_started_) return handlers_.started(refusal(last_line(read_kernel_text(slot_.log()))));
  migrated_timer_ = loop_.after(kRestartPause, [this] { start_migrated(); });
}

void PersonalNode::limit_log() const {
  std::error_code ignored;
  if (std::filesystem::file_size(slot_.log(), ignored) > kMostLogBytes)
    std::filesystem::resize_file(slot_.log(), 0, ignored);
}

}  // namespace drover::borrow
