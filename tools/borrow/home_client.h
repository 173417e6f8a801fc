// How mosctl and job-parent start a personal cluster, add hosts to it, and give them back.
#pragma once

#include <functional>

#include "common/local/socket.h"
#include "common/personal_files.h"
#include "tools/borrow/borrow.pb.h"
#include "tools/borrow/lenders.h"

namespace drover::borrow {

class HomeClient {
 public:
  /// A jump host's sshd begins to drop connections at 10 logins (MaxStartups in sshd_config(5)).
  static constexpr std::size_t kLoginsAtOnce = 10;
  /// Once a host is lent, a job waits no longer for others that do not answer. They may join later.
  static constexpr std::chrono::seconds kGrace{5};

  enum class Life : bool { kWithThisProcess, kUntilRelease };
  static Result<HomeClient> start(Life life);
  static Result<HomeClient> connect(const PersonalSlot& slot);

  /// The path of its drover.conf.
  const std::string& config() const { return config_; }

  /// Is given the news of kind PRINTED, LENT, WARNING and FAILED.
  using Report = std::function<void(const wire::News&)>;
  enum class Wait : bool { kForAll, kWithGrace };
  /// Returns when home takes jobs, and each host is lent or has failed.
  Status borrow(const std::vector<Lender>& lenders, Wait wait, const Report& report);
  /// Without `nodes`, ends the cluster. Returns when they have gone.
  Status release(const std::vector<std::string>& nodes);

 private:
  class Borrowing;

  HomeClient(LocalSocket socket, std::string config)
      : socket_(std::move(socket)), config_(std::move(config)) {}
  /// ETIMEDOUT, or kUnreachable at its end. News of kind BROKEN is an error too.
  Result<wire::News> receive(std::chrono::milliseconds patience);

  LocalSocket socket_;
  std::string config_;
};

}  // namespace drover::borrow
