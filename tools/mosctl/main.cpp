// mosctl: the cluster's members, this node's policy and what loadd goes by.
#include <unistd.h>

#include <algorithm>
#include <cstdio>

#include "common/crash_report.h"
#include "tools/mosctl/commands.h"
#include "tools/terminal_text.h"

namespace drover::mosctl {
namespace {

constexpr char kUsage[] =
    "[options] COMMAND\n"
    "       mosctl status [--json] [NODE] show a node, and this one's view of all\n"
    "       mosctl demo                   show in seconds that work spreads\n"
    "       mosctl borrow HOST...         use these machines through ssh, without root\n"
    "       mosctl borrow --via COMMAND   the same through srun or another command\n"
    "       mosctl release [NODE...]      give borrowed machines back\n"
    "       mosctl drain | open [NODE...] expel and bring | noblock and nostay;\n"
    "                                     the next five lines take NODEs, too\n"
    "       mosctl stay | nostay          do not send this node's jobs away | undo\n"
    "       mosctl spare | nospare        send jobs away whenever possible | undo\n"
    "       mosctl block | noblock        do not accept guests | undo\n"
    "       mosctl expel                  block, and send all guests away now\n"
    "       mosctl bring                  stay, and bring this node's jobs home now\n"
    "       mosctl pause TIME | resume    have no guests for a time, such as 2h | undo\n"
    "       mosctl cancel PID LINE...     cancel lines of a sweep (mosrun -S)\n"
    "       mosctl lock PID | unlock PID  do not move this job automatically | undo\n"
    "       mosctl explain PID            explain why a job stays or moves\n"
    "       mosctl checkpoint PID | all   take a checkpoint of a job now (mosrun -C)\n"
    "       mosctl speed N                set this node's speed; 0 to measure it\n"
    "       mosctl tune [NAME=VALUE...]   show or change loadd's settings\n"
    "       mosctl debug | nodebug        log every step of a move on this node | undo\n"
    "       mosctl unfence                clear the fence after a name conflict\n"
    "       mosctl check [NODE...]        diagnose this node and its connections\n"
    "       mosctl nodes [--json]         show the nodes: up or down, load, keys\n"
    "       mosctl init [--start]         create a cluster with this node in it\n"
    "       mosctl deploy HOST...         install or upgrade nodes by ssh; or --remove\n"
    "       mosctl invite                 invite one new node and wait for it to join\n"
    "       mosctl join [HOST] TOKEN      join the cluster that invited this node\n"
    "       mosctl revoke NODE            exclude a node permanently\n"
    "       mosctl key                    print this node's key line, for mosctl add\n"
    "       mosctl add NODE-KEY           add a node, or change its zone or addresses\n"
    "       mosctl add NODE --address A   change a member's addresses";

Options declare_options() {
  Options options("mosctl", kUsage, "Manage the cluster's membership and this node's policy.");
  options.use("node-name").use("zone").use("bind-address").use("data-port").use("control-port");
  options.use("newest-protocol");
  options.use("invite-port").use("vm-balancing").use("vm-host");
  options.use("state-dir").use("run-dir").use("members").use("admin-key");
  options.add({"admin-dir", 0, OptionKind::kText, "DIR", "/var/lib/drover/admin",
               "directory of the administrator's private key"});
  options.add({"address", 0, OptionKind::kText, "HOST[,HOST...]", "",
               "a node's addresses, preferred first (key, init, join, add)"});
  options.add(
      {"minutes", 0, OptionKind::kNumber, "M", "10", "how long an invitation is valid", 1, 1440});
  options.add({"stop", 0, OptionKind::kSwitch, "", "", "end the job after its checkpoint"});
  options.add({"start", 0, OptionKind::kSwitch, "", "", "enable and start the services (init)"});
  options.add({"remove", 0, OptionKind::kSwitch, "", "", "drain, uninstall and revoke (deploy)"});
  options.add({"open-ports", 0, OptionKind::kSwitch, "", "",
               "open firewalld or ufw to the members (deploy)"});
  options.add({"take-over", 0, OptionKind::kSwitch, "", "",
               "take the hosts from another cluster (deploy)"});
  options.add({"via", 0, OptionKind::kText, "COMMAND", "", "runs a program on the hosts (borrow)"});
  options.add({"json", 0, OptionKind::kSwitch, "", "", "print JSON"});
  options.operands(1, SIZE_MAX);
  return options;
}

struct Command {
  const char* name;
  std::size_t least;  // operands after the command itself
  std::size_t most;
  Status (*run)(const Options&);
};

constexpr Command kCommands[] = {
    {"status", 0, 1, print_status},
    {"demo", 0, 0, demo},
    {"borrow", 0, SIZE_MAX, borrow_hosts},
    {"release", 0, SIZE_MAX, release_hosts},
    {"drain", 0, SIZE_MAX, drain},
    {"open", 0, SIZE_MAX, reopen},
    {"check", 0, SIZE_MAX, check},
    {"stay", 0, SIZE_MAX, stay},
    {"nostay", 0, SIZE_MAX, nostay},
    {"spare", 0, SIZE_MAX, spare},
    {"nospare", 0, SIZE_MAX, nospare},
    {"block", 0, SIZE_MAX, block},
    {"noblock", 0, SIZE_MAX, noblock},
    {"expel", 0, SIZE_MAX, expel},
    {"bring", 0, SIZE_MAX, bring},
    {"pause", 1, 1, pause_guests},
    {"resume", 0, 0, resume_guests},
    {"cancel", 2, SIZE_MAX, cancel},
    {"lock", 1, 1, lock},
    {"unlock", 1, 1, unlock},
    {"explain", 1, 1, explain},
    {"speed", 1, 1, speed},
    {"tune", 0, 1000, tune},
    {"unfence", 0, 0, unfence},
    {"nodes", 0, 0, print_nodes},
    {"init", 0, 0, init},
    {"deploy", 1, SIZE_MAX, deploy},
    {"invite", 0, 0, invite},
    {"join", 1, 2, join},
    {"revoke", 1, 1, revoke},
    {"key", 0, 0, print_key},
    {"add", 1, 1, add},
    {"debug", 0, SIZE_MAX, debug},
    {"nodebug", 0, SIZE_MAX, nodebug},
    {"checkpoint", 1, 1, checkpoint},
};

const char* wanted(const Command& command) {
  if (command.most == 0) return "takes no operand";
  if (command.least == 0) return "takes at most one operand";
  if (command.most == SIZE_MAX)
    return command.least == 1 ? "takes one or more operands" : "takes two or more operands";
  return command.least == command.most ? "takes one operand" : "takes one or two operands";
}

/// The keys and the membership list are root's files.
Error with_hint_at_root(const Error& error) {
  const std::string words = error.message();
  if (error.code != EACCES || ::geteuid() == 0 || words.contains("root")) return error;
  return refusal(words + "; this needs root");
}

int run(int argc, char** argv) {
  Options options = declare_options();
  options.parse_or_exit(argc, argv);
  const std::string& word = options.operands()[0];
  const auto* command = std::find_if(std::begin(kCommands), std::end(kCommands),
                                     [&](const Command& c) { return word == c.name; });
  if (command == std::end(kCommands)) {
    print_error("mosctl", invalid_input(word + ": no such command"));
    return 2;
  }
  const std::size_t operands = options.operands().size() - 1;
  if (operands < command->least || operands > command->most) {
    std::fprintf(stderr, "mosctl: %s: %s\n", word.c_str(), wanted(*command));
    return 2;
  }
  Status status = command->run(options);
  if (std::fflush(stdout) != 0 && status) status = errno_error("stdout");
  if (status) return 0;
  print_error("mosctl", with_hint_at_root(status.error()));
  return 1;
}

}  // namespace
}  // namespace drover::mosctl

int main(int argc, char** argv) {
  drover::report_crashes();
  return drover::mosctl::run(argc, argv);
}
