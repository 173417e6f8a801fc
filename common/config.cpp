#include "common/config.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <netdb.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <boost/program_options.hpp>
#include <climits>
#include <cstdio>
#include <cstdlib>
#include <limits>
#include <sstream>
#include <stdexcept>

#include "common/foreign_words.h"
#include "common/names.h"
#include "common/owned_fd.h"
#include "common/personal_files.h"
#include "common/text.h"
#include "common/version.h"

namespace drover {
namespace {

namespace po = boost::program_options;

constexpr std::uint64_t kMaxUid = 4294967294;
/// A file that sets and explains every key has 4 kB.
constexpr std::size_t kLongestConfigBytes = 1 << 20;

/// What every program has that uses a key of the file.
const OptionSpec& config_option() {
  static const OptionSpec spec{
      "config", 0,  OptionKind::kText,
      "PATH",   "", std::string("configuration file (") + kDefaultConfigPath + ")"};
  return spec;
}

/// An installed node comes before a personal cluster.
std::string default_config_path() {
  if (std::string named = variable(kConfigVariable); !named.empty()) return named;
  const auto personal = has_installed_node() ? std::nullopt : find_personal_cluster();
  return personal ? personal->config() : kDefaultConfigPath;
}

/// The text of a regular file, of a pipe that somebody writes to, or of /dev/null, by which people
/// say "no file". Other devices may never end.
Result<std::string> read_config_file(const std::string& path) {
  // Without O_NONBLOCK the open of a FIFO waits for a writer.
  const OwnedFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY));
  struct stat status {};
  if (!file || ::fstat(file.get(), &status) < 0) return errno_error(path);
  if (S_ISDIR(status.st_mode)) return Error{EISDIR, path};
  if (S_ISCHR(status.st_mode) && status.st_rdev == makedev(1, 3)) return std::string();
  const bool is_pipe = S_ISFIFO(status.st_mode);
  if (!is_pipe && !S_ISREG(status.st_mode)) return invalid_input(path + ": not a regular file");
  if (is_pipe) ::fcntl(file.get(), F_SETFL, 0);
  // Files of /proc do not tell their size.
  std::string text;
  while (text.size() <= kLongestConfigBytes) {
    char buffer[4096];
    const ssize_t n = ::read(file.get(), buffer, sizeof buffer);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return errno_error(path);
    if (n == 0 && is_pipe && text.empty()) return invalid_input(path + ": not a regular file");
    if (n == 0) return text;
    text.append(buffer, static_cast<std::size_t>(n));
  }
  return invalid_input(fmt::format("{}: larger than {} MiB, the limit for a configuration file",
                                   path, kLongestConfigBytes >> 20));
}

const std::vector<OptionSpec>& key_table() {
  using enum OptionKind;
  static const std::vector<OptionSpec> table = {
      // What this node is.
      {"node-name", 0, kNodeName, "NAME", "@hostname", "name of this node"},
      {"zone", 0, kNodeName, "ZONE", "default", "trust zone of this node"},
      {"bind-address", 0, kAddress, "ADDRESS", "0.0.0.0", "address to listen on"},
      {"data-port", 0, kNumber, "PORT", "7471", "TCP port of the data plane", 1, 65535},
      {"control-port", 0, kNumber, "PORT", "7472", "TCP port of the control bus", 1, 65535},
      {"physical-host", 0, kText, "NAME", "", "name of the physical host of this VM"},
      {"cpus", 0, kNumber, "N", "0", "number of CPUs to report; 0 to count them", 0, 4096},
      {"memory-mb", 0, kNumber, "MB", "0", "most memory for guests; 0 for what the node can spare",
       0, 1U << 30},
      {"speed", 0, kNumber, "PERCENT", "0",
       "CPU speed in percent of the reference CPU; 0 to measure it", 0, 100000},
      {"invite-port", 0, kNumber, "PORT", "7476", "port that mosctl invite listens on", 1, 65535},
      // Where things are.
      {"state-dir", 0, kPath, "DIR", "/var/lib/drover",
       "directory for keys and other persistent state"},
      {"run-dir", 0, kPath, "DIR", "/run/drover", "directory for local sockets and runtime state"},
      {"cache-dir", 0, kPath, "DIR", "/var/cache/drover",
       "directory for cached files of other nodes"},
      {"spool-dir", 0, kPath, "DIR", "/var/lib/drover/spool",
       "directory for what protects jobs that are away; if unset, spool in state-dir"},
      {"members", 0, kPath, "PATH", "/etc/drover/members", "the signed membership list"},
      {"admin-key", 0, kPath, "PATH", "/etc/drover/admin.pub",
       "public key that verifies the membership list"},
      // Who runs what.
      {"deputy-user", 0, kText, "USER", "drover", "user that deputies run as"},
      {"loadd-user", 0, kText, "USER", "drover-loadd", "user that loadd runs as"},
      {"guest-uid-base", 0, kNumber, "UID", "1879048192",
       "first uid of the range reserved for guests", 1000, kMaxUid},
      {"guest-uid-count", 0, kNumber, "N", "65536", "number of uids reserved for guests", 2,
       kMaxUid},
      // Policy.
      {"guest-zones", 0, kNames, "ZONES", "@zone", "zones that this node accepts guests from"},
      {"send-zones", 0, kNames, "ZONES", "@zone", "zones that this node's jobs may move to"},
      {"allow-root-jobs", 0, kYesNo, "yes|no", "no", "allow jobs of root to leave this node"},
      {"allow-profiles", 0, kText, "PATTERNS", "",
       "AppArmor profiles or SELinux contexts under which jobs may leave this node"},
      {"lease-seconds", 0, kNumber, "S", "60",
       "how long a job runs on another node without contact to this one", 8, 3600},
      {"hold-seconds", 0, kNumber, "S", "0",
       "how long jobs are held while their node is unreachable; 0 for five leases", 0, 604800},
      {"pre-copy-from-kb", 0, kNumber, "KB", "4096",
       "least memory that is sent while a job still runs; 0 for never", 0, 1U << 30},
      {"newest-protocol", 0, kNumber, "N", "0", "has no effect", 0, 255},
      {"tasks", 0, kWord, "off|auto|all", "auto",
       "which programs of a job run as tasks on other nodes"},
      {"task-parents", 0, kText, "PROGRAMS", "make gmake ninja ninja-build cargo xargs parallel",
       "programs whose children may run as tasks"},
      {"wide", 0, kYesNoOrNumber, "yes|no|N", "no",
       "tell programs the CPUs of the cluster, or N, so that they start more workers", 1, 65536},
      {"wide-programs", 0, kText, "PROGRAMS", "", "further programs that are told so"},
      {"wait-for-places", 0, kYesNo, "yes|no", "yes",
       "let processes wait for which home has no CPU or memory"},
      {"accept-tasks", 0, kYesNo, "yes|no", "yes", "run tasks of other nodes"},
      {"block", 0, kYesNo, "yes|no", "no", "do not accept guests"},
      {"max-guests", 0, kNumber, "N", "256", "maximum number of guest process trees", 0, 65536},
      {"max-guests-per-user", 0, kNumber, "N", "256",
       "maximum number of guest process trees per user and home node", 0, 65536},
      {"allow-narrower-cpus", 0, kYesNo, "yes|no", "no",
       "accept guests from CPUs with fewer vector registers"},
      {"guest-weight", 0, kNumber, "N", "10",
       "CPU weight of all guests together; other cgroups have 100", 1, 10000},
      {"guest-cpus", 0, kNumber, "N", "0", "most CPUs that guests use together; 0 for all", 0,
       4095},
      {"guest-hours", 0, kRules, "TIMES", "", "when guests may run; if unset, always"},
      {"pause-group", 0, kText, "GROUP", "", "its members may use mosctl pause"},
      {"adopt", 0, kRules, "RULES", "",
       "processes that may be moved although not started by mosrun"},
      {"freezable-guests", 0, kYesNo, "yes|no", "no",
       "let the kernel suspend with guests at any time; if unset, yes in a Xen DomU"},
      {"use-own-files", 0, kYesNo, "yes|no", "yes",
       "give guests this node's files in /usr where they equal those of their home"},
      {"cache-size-mb", 0, kNumber, "MB", "4096", "maximum size of the file cache", 1, 1U << 30},
      {"spool-size-mb", 0, kNumber, "MB", "16384",
       "maximum size of the spool; 0 turns protection off", 0, 1U << 30},
      {"history-moves", 0, kNumber, "N", "100000", "number of moves kept in the history", 1,
       10'000'000},
      // Virtual machines.
      {"vm-balancing", 0, kWord, "off|advise|on", "off", "whether vmbalanced migrates VMs"},
      {"vm-host", 0, kRules, "'NODE URI'", "", "a host of VMs, and the URI of its libvirt"},
      {"vm", 0, kRules, "PATTERNS", "", "names of VMs that may be migrated"},
      {"vm-shared-disk", 0, kRules, "PATTERNS", "", "disks of VMs that are the same on all hosts"},
      {"vm-imbalance-seconds", 0, kNumber, "S", "60",
       "how long an imbalance lasts before a VM is migrated", 10, 86400},
      {"vm-tunnel", 0, kYesNo, "yes|no", "yes", "send a VM's memory through libvirt's connection"},
      // What is said, and faults for tests.
      {"migrated-metrics-port", 0, kNumber, "PORT", "7474",
       "loopback TCP port for migrated's metrics, or 0 for none", 0, 65535},
      {"loadd-metrics-port", 0, kNumber, "PORT", "7475",
       "loopback TCP port for loadd's metrics, or 0 for none", 0, 65535},
      {"log-level", 0, kWord, "debug|info|warn|error", "info", "log verbosity"},
      {"fault", 0, kText, "SPEC", "", "for tests only: fail or wait at a named step"},
  };
  return table;
}

const OptionSpec* find_spec(std::span<const OptionSpec> specs, std::string_view name) {
  for (const OptionSpec& spec : specs)
    if (spec.name == name) return &spec;
  return nullptr;
}

std::vector<std::string> split_names(std::string_view text) { return split_words(text, ", \t"); }

/// A value as the program wants it: where capitals cannot matter they do not.
std::string in_its_own_words(const OptionSpec& spec, const std::string& text) {
  using enum OptionKind;
  const bool is_yes_or_no = spec.kind == kYesNo || (spec.kind == kYesNoOrNumber && text != "1");
  if (!is_yes_or_no && spec.kind != kWord && spec.kind != kNodeName && spec.kind != kNames)
    return text;
  std::string small = text;
  std::ranges::transform(small, small.begin(), [](char c) {
    return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  });
  if (!is_yes_or_no) return small;
  if (small == "true" || small == "on" || small == "1") return "yes";
  if (small == "false" || small == "off" || small == "0") return "no";
  return small;
}

bool is_address(const std::string& text) {
  addrinfo hints{}, *found = nullptr;
  hints.ai_flags = AI_NUMERICHOST;
  if (::getaddrinfo(text.c_str(), nullptr, &hints, &found) != 0) return false;
  ::freeaddrinfo(found);
  return true;
}

/// "" if `text` is one of the words of "a|b|c", else what it must be.
std::string objection_to_word(std::string words, const std::string& text) {
  if (!text.empty() && text.find('|') == std::string::npos &&
      ("|" + words + "|").find("|" + text + "|") != std::string::npos)
    return "";
  words.replace(words.rfind('|'), 1, " or ");
  for (std::size_t at; (at = words.find('|')) != std::string::npos;) words.replace(at, 1, ", ");
  return "must be " + words;
}

/// "" if `text` is a value that `spec` allows, else why not.
std::string objection(const OptionSpec& spec, const std::string& text) {
  switch (spec.kind) {
    case OptionKind::kSwitch:
    case OptionKind::kText:
    case OptionKind::kRules:
      return "";
    case OptionKind::kPath:
      return text.empty() ? "must not be empty" : "";
    case OptionKind::kAddress:
      return is_address(text) ? "" : "must be an IP address of this machine, or 0.0.0.0 for all";
    case OptionKind::kWord:
      return objection_to_word(spec.value_name, text);
    case OptionKind::kNodeName:
      return valid_name(text) ? "" : "must consist of lowercase letters, digits, dots and dashes";
    case OptionKind::kYesNo:
      return text == "yes" || text == "no" ? "" : "must be yes or no";
    case OptionKind::kNames:
      for (const std::string& name : split_names(text))
        if (!valid_name(name))
          return name + ": must consist of lowercase letters, digits, dots and dashes";
      return "";
    case OptionKind::kYesNoOrNumber:
      if (text == "yes" || text == "no") return "";
      break;
    case OptionKind::kNumber:
      break;
  }
  const auto value = parse_number(text);
  if (value && *value >= spec.least && *value <= spec.most) return "";
  if (spec.most == UINT64_MAX) return fmt::format("must be an integer of at least {}", spec.least);
  return fmt::format("must be {}an integer from {} to {}",
                     spec.kind == OptionKind::kNumber ? "" : "yes, no or ", spec.least, spec.most);
}

/// The host name as a node's name: in small letters, dashes for what a name cannot have.
Result<std::string> host_name() {
  char host[HOST_NAME_MAX + 1] = {};
  if (::gethostname(host, sizeof host - 1) < 0) return errno_error("node-name");
  std::string name;
  for (const char c : std::string_view(host)) {
    const char small = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
    const bool allowed = valid_name(std::string_view(&small, 1)) || small == '.';
    if (allowed || !name.empty()) name += allowed ? small : '-';
  }
  name = name.substr(0, kMaxNameLength);
  if (!valid_name(name))
    return invalid_input("node-name: must be set, because the host name is not a valid node name");
  return name;
}

po::options_description describe(std::span<const OptionSpec> specs, const std::string& title) {
  po::options_description description(title);
  for (const OptionSpec& spec : specs) {
    const std::string name = spec.letter ? spec.name + "," + spec.letter : spec.name;
    std::string help = spec.help;
    if (!spec.fallback.empty() && spec.fallback[0] != '@') help += " (" + spec.fallback + ")";
    if (spec.kind == OptionKind::kSwitch)
      description.add_options()(name.c_str(), po::bool_switch(), help.c_str());
    else if (spec.kind == OptionKind::kYesNoOrNumber)
      description.add_options()(
          name.c_str(), po::value<std::string>()->implicit_value("yes", "yes")->value_name("N"),
          help.c_str());
    else
      description.add_options()(name.c_str(), po::value<std::string>()->value_name(spec.value_name),
                                help.c_str());
  }
  return description;
}

/// Options end at the first operand, as sudo(8) and nice(1) have it.
std::vector<po::option> command_after_options(std::vector<std::string>& arguments) {
  std::vector<po::option> found;
  if (arguments.empty() || (arguments[0].size() > 1 && arguments[0][0] == '-')) return found;
  for (std::string& argument : arguments) {
    po::option operand;
    operand.value.push_back(argument);
    operand.original_tokens.push_back(argument);
    operand.position_key = std::numeric_limits<int>::max();
    found.push_back(operand);
  }
  arguments.clear();
  return found;
}

constexpr char kOperand[] = "drover-operand";

/// The keys and values of a command line, operands as kOperand, or the library's complaint.
Result<po::parsed_options> split_command_line(int argc, const char* const* argv,
                                              const po::options_description& visible,
                                              bool rest_is_command) {
  po::options_description all;
  all.add(visible).add_options()(kOperand, po::value<std::vector<std::string>>());
  po::positional_options_description positions;
  positions.add(kOperand, -1);
  const std::vector<std::string> arguments(argv + (argc > 0 ? 1 : 0), argv + argc);
  po::command_line_parser parser(arguments);
  parser.options(all).positional(positions).style(po::command_line_style::unix_style &
                                                  ~po::command_line_style::allow_guessing);
  if (rest_is_command) parser.extra_style_parser(command_after_options);
  try {
    po::parsed_options parsed = parser.run();
    parsed.description = nullptr;  // it points to `all`, which goes
    return parsed;
  } catch (const po::unknown_option& e) {
    return invalid_input(e.get_option_name() + ": unknown option");
  } catch (const po::error_with_option_name& e) {
    return invalid_input(e.get_option_name() + ": " +
                         (dynamic_cast<const po::invalid_command_line_syntax*>(&e)
                              ? "missing or unexpected value"
                              : "invalid value"));
  } catch (const po::error& e) {
    return invalid_input(std::string("command line: ") + e.what());
  }
}

}  // namespace

std::span<const OptionSpec> file_keys() { return key_table(); }

Result<std::map<std::string, ConfigEntry>> parse_config(const std::string& text,
                                                        const std::string& path) {
  auto entries = read_config_text(text);
  if (!entries) return entries.error().within(path);
  std::map<std::string, ConfigEntry> values;
  for (ConfigEntry& entry : *entries) {
    const std::string where = path + ": " + config_line(entry.line) + plain_words(entry.key, 100);
    const OptionSpec* spec = find_spec(file_keys(), entry.key);
    if (spec == nullptr) return invalid_input(where + ": unknown key");
    entry.value = in_its_own_words(*spec, entry.value);
    const auto [known, is_new] = values.emplace(entry.key, entry);
    if (is_new) continue;
    if (spec->kind != OptionKind::kRules)
      return invalid_input(where + ": set twice, first on line " +
                           std::to_string(known->second.line));
    known->second.value += "; " + entry.value;
  }
  return values;
}

Options::Options(std::string program, std::string usage, std::string summary)
    : program_(std::move(program)), usage_(std::move(usage)), summary_(std::move(summary)) {}

Options& Options::add(OptionSpec spec) {
  if (find_spec(specs_, spec.name)) throw std::logic_error("option declared twice: " + spec.name);
  specs_.push_back(std::move(spec));
  return *this;
}

Options& Options::use(std::string_view key, char letter) {
  const OptionSpec* known = find_spec(file_keys(), key);
  if (known == nullptr) throw std::logic_error("no such configuration key: " + std::string(key));
  OptionSpec spec = *known;
  spec.letter = letter;
  file_specs_ += 1;
  return add(std::move(spec));
}

Options& Options::operands(std::size_t at_least, std::size_t at_most, bool rest_is_command) {
  least_operands_ = at_least;
  most_operands_ = at_most;
  rest_is_command_ = rest_is_command;
  return *this;
}

Options& Options::require_file() {
  file_required_ = true;
  return *this;
}

Result<Options::Outcome> Options::parse(int argc, const char* const* argv) {
  warning_.clear();
  values_.clear();
  operand_values_.clear();
  DROVER_CHECK(read_command_line(argc, argv));
  if (values_.count("help")) return Outcome::kHelp;
  if (values_.count("version")) return Outcome::kVersion;
  if (operand_values_.size() < least_operands_)
    return invalid_input("usage: " + program_ + " " + usage_.substr(0, usage_.find('\n')));
  if (operand_values_.size() > most_operands_)
    return invalid_input(operand_values_[most_operands_] + ": extra operand");
  if (file_specs_ > 0) DROVER_CHECK(read_file());
  DROVER_CHECK(settle());
  return Outcome::kRun;
}

void Options::parse_or_exit(int argc, const char* const* argv) {
  const Result<Outcome> outcome = parse(argc, argv);
  if (!outcome) {
    std::fprintf(stderr, "%s: %s\n", program_.c_str(),
                 plain_words(outcome.error().message(), std::string::npos).c_str());
    std::exit(2);
  }
  if (!warning_.empty()) std::fprintf(stderr, "%s: %s\n", program_.c_str(), warning_.c_str());
  if (*outcome == Outcome::kRun) return;
  if (*outcome == Outcome::kHelp)
    std::fputs(help().c_str(), stdout);
  else
    print_version(program_.c_str());
  if (std::fflush(stdout) != 0) {
    std::fprintf(stderr, "%s: stdout: %s\n", program_.c_str(), std::strerror(errno));
    std::exit(1);
  }
  std::exit(0);
}

std::string Options::help() const {
  std::vector<OptionSpec> all = specs_;
  if (file_specs_ > 0) all.push_back(config_option());
  all.push_back({"help", 0, OptionKind::kSwitch, "", "", "print this help and exit"});
  all.push_back({"version", 0, OptionKind::kSwitch, "", "", "print the version and exit"});
  std::ostringstream out;
  out << "Usage: " << program_ << " " << usage_ << "\n"
      << summary_ << "\n\n"
      << describe(all, "Options");
  return out.str();
}

Status Options::read_command_line(int argc, const char* const* argv) {
  std::vector<OptionSpec> all = specs_;
  if (file_specs_ > 0) all.push_back(config_option());
  all.push_back({"help", 0, OptionKind::kSwitch, "", "", ""});
  all.push_back({"version", 0, OptionKind::kSwitch, "", "", ""});
  DROVER_TRY(const po::parsed_options parsed,
             split_command_line(argc, argv, describe(all, ""), rest_is_command_));
  for (const po::option& option : parsed.options) {
    if (option.string_key == kOperand) {
      operand_values_.push_back(option.value.at(0));
      continue;
    }
    const OptionSpec* spec = find_spec(all, option.string_key);
    if (spec == nullptr) return invalid_input(option.string_key + ": unknown option");
    if (spec->kind != OptionKind::kSwitch && values_.count(spec->name))
      return invalid_input("--" + spec->name + ": given twice");
    const std::string alone = spec->kind == OptionKind::kYesNoOrNumber ? "yes" : "";
    const std::string value =
        in_its_own_words(*spec, option.value.empty() ? alone : option.value[0]);
    if (const std::string why = objection(*spec, value); !why.empty())
      return invalid_input("--" + spec->name + ": " + why);
    set(spec->name, value);
  }
  return {};
}

Status Options::read_file() {
  const auto named = values_.find("config");
  const std::string path = named == values_.end() ? default_config_path() : named->second.text;
  const bool is_named = named != values_.end() || path != kDefaultConfigPath;
  file_path_ = path;
  const auto text = read_config_file(path);
  if (!text) {
    const int code = text.error().code;
    if (code == ENOENT && !is_named) return {};
    if (code != EACCES || is_named || file_required_) return text.error();
    warning_ = path + ": not readable by this user; using the defaults";
    return {};
  }
  DROVER_TRY(const auto values, parse_config(*text, path));
  for (const auto& [key, entry] : values) {
    if (values_.count(key)) continue;  // the command line said it
    std::string value = entry.value;
    if (const OptionSpec* spec = find_spec(specs_, key)) {
      const std::string why = objection(*spec, value);
      if (!why.empty())
        return invalid_input(path + ": " + config_line(entry.line) + key + ": " + why);
      // Who reads it may be in any directory; daemons are started in /.
      if (spec->kind == OptionKind::kPath && value[0] != '/') value.insert(0, "/");
    }
    values_[key] = {value, true, entry.line};
  }
  return {};
}

/// Gives every option that nobody set its fallback.
Status Options::settle() {
  values_.try_emplace(config_option().name, Value{file_path_});
  for (const OptionSpec& spec : specs_) {
    if (values_.count(spec.name)) continue;
    std::string text = spec.fallback;
    if (text == "@hostname") {
      DROVER_TRY(text, host_name());
    } else if (text == "@zone") {
      // The file may set the zone though this program does not declare it.
      const auto zone = values_.find("zone");
      text = zone == values_.end() ? find_spec(file_keys(), "zone")->fallback : zone->second.text;
    }
    values_[spec.name].text = text;
  }
  return {};
}

void Options::set(const std::string& name, std::string text) {
  values_[name] = {std::move(text), true, 0};
}

const OptionSpec& Options::spec(std::string_view name) const {
  if (file_specs_ > 0 && name == config_option().name) return config_option();
  const OptionSpec* found = find_spec(specs_, name);
  if (found == nullptr) throw std::logic_error("option not declared: " + std::string(name));
  return *found;
}

bool Options::given(std::string_view name) const {
  const auto value = values_.find(spec(name).name);
  return value != values_.end() && value->second.given;
}

bool Options::on_command_line(std::string_view name) const {
  const auto value = values_.find(spec(name).name);
  return value != values_.end() && value->second.given && value->second.line == 0;
}

std::string Options::source(std::string_view name) const {
  if (on_command_line(name)) return "--" + std::string(name);
  const auto value = values_.find(name);
  const int line = value == values_.end() ? 0 : value->second.line;
  return (line == 0 ? "" : file_path_ + ": " + config_line(line)) + std::string(name);
}

const std::string& Options::text(std::string_view name) const {
  const auto value = values_.find(spec(name).name);
  if (value == values_.end()) throw std::logic_error("options not parsed yet");
  return value->second.text;
}

std::uint64_t Options::number(std::string_view name) const {
  const std::string& written = text(name);
  const auto value = parse_number(written);
  if (!value && !written.empty())
    throw std::logic_error("option is not a number: " + std::string(name));
  return value.value_or(0);
}

std::uint16_t Options::port(std::string_view name) const {
  return static_cast<std::uint16_t>(number(name));
}

bool Options::yes(std::string_view name) const {
  return spec(name).kind == OptionKind::kSwitch ? given(name) : text(name) == "yes";
}

std::vector<std::string> Options::names(std::string_view name) const {
  return split_names(text(name));
}

}  // namespace drover
