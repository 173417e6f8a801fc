// mosctl borrow and release: a personal cluster that lasts.
#include <cstdio>

#include "common/durable_file.h"
#include "tools/borrow/home_client.h"
#include "tools/borrow/slot.h"
#include "tools/mosctl/commands.h"
#include "tools/terminal_text.h"

namespace drover::mosctl {
namespace {

using borrow::HomeClient;
using borrow::Lender;
using borrow::wire::News;

Result<std::vector<Lender>> lenders_of(const Options& options) {
  const std::vector<std::string> hosts(options.operands().begin() + 1, options.operands().end());
  std::vector<Lender> lenders;
  if (!hosts.empty()) {
    DROVER_TRY(lenders, borrow::ssh_lenders(hosts));
  }
  if (options.given("via")) {
    DROVER_TRY(Lender command, borrow::command_lender(options.text("via")));
    lenders.push_back(std::move(command));
  }
  if (const auto others = borrow::allocation_lender(); lenders.empty() && others)
    lenders.push_back(*others);
  if (lenders.empty() && variable("SLURM_JOB_ID").empty())
    return invalid_input("borrow: name hosts, or a command with --via");
  return lenders;
}

std::optional<PersonalSlot> lasting_cluster() {
  const auto found = find_personal_cluster();
  return found && found->is_lasting() ? found : std::nullopt;
}

/// Two that start at once get the same cluster.
Result<HomeClient> find_or_start_home() {
  DROVER_CHECK(borrow::make_personal_directory());
  DROVER_TRY(const OwnedFd lock, lock_directory(personal_directory()));
  const auto running = lasting_cluster();
  return running ? HomeClient::connect(*running)
                 : HomeClient::start(HomeClient::Life::kUntilRelease);
}

}  // namespace

Status borrow_hosts(const Options& options) {
  DROVER_TRY(const std::vector<Lender> lenders, lenders_of(options));
  if (lenders.empty()) return {};  // an allocation of one node
  DROVER_TRY(HomeClient home, find_or_start_home());
  std::size_t lent = 0, failed = 0;
  DROVER_CHECK(home.borrow(lenders, HomeClient::Wait::kForAll, [&](const News& news) {
    lent += news.kind() == News::LENT ? 1 : 0;
    failed += news.kind() == News::FAILED ? 1 : 0;
    if (news.kind() == News::LENT)
      std::printf("borrowed %s: %s\n", news.node().c_str(), news.text().c_str());
    else
      print_error("mosctl",
                  refusal(news.node().empty() ? news.text() : news.node() + ": " + news.text()));
    std::fflush(stdout);
  }));
  if (lent > 0 && has_installed_node() && variable(kConfigVariable) != home.config())
    std::printf("this machine's installed cluster stays the default; for yours: export %s=%s\n",
                kConfigVariable, home.config().c_str());
  if (failed == 0) return {};
  return refusal(lent == 0 ? "no host was borrowed" : "not all hosts were borrowed");
}

Status release_hosts(const Options& options) {
  const auto running = lasting_cluster();
  if (!running && variable("SLURM_JOB_NUM_NODES") == "1") return {};
  if (!running) return refusal("release: no hosts are borrowed");
  DROVER_TRY(HomeClient home, HomeClient::connect(*running));
  return home.release({options.operands().begin() + 1, options.operands().end()});
}

}  // namespace drover::mosctl
