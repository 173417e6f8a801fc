// Home's side of one rerun (docs/internals/protection.md, "Reruns"): brings P to rest, makes the
// calls in it that no other process notices, and at the end makes it agree with the new image.
#pragma once

#include <set>

#include "migrate/deputy/protection/protection.h"
#include "migrate/deputy/serving/served_process.h"
#include "migrate/journal/rerun_messages.h"

namespace drover {

class RerunService {
 public:
  /// Both outlive this.
  RerunService(ServedProcess& process, Protection& protection)
      : process_(process), protection_(protection) {}
  RerunService(const RerunService&) = delete;
  RerunService& operator=(const RerunService&) = delete;
  /// Unless it has committed, this takes away the descriptors and threads that P has got for it.
  ~RerunService();

  /// Ends the calls that P is in, as for a move that comes to nothing. So the old body can go on if
  /// it is heard again.
  Status begin(SupervisorLink& old_link);
  /// The encoded ProcessFacts.
  ByteView facts() const { return encoded_facts_; }
  /// Gives the payload of the answer to a kTryCall.
  Result<Bytes> try_call(ByteView payload);

  /// The same for a kTryAccess.
  Result<Bytes> try_access(ByteView payload);

  /// The tap of the channel on which the new image comes.
  StoredProcess& outcome() { return outcome_; }
  /// Whether `commit` is expected to succeed now.
  Status check(const RerunEnd& end);
  /// The old link has been reset. After an error the process cannot go on.
  Status commit(const RerunEnd& end);

 private:
  HomeServer& server() { return process_.server(); }
  Result<HomeThread*> stop_thread(std::optional<std::int32_t> tid);
  bool is_unnoticed(const CallRequest& request) const;
  Result<std::optional<std::int64_t>> add_thread(HomeThread& maker);
  Result<bool> keep_descriptors(Injection& injection, const TrialCall& call, std::int64_t& result,
                                Bytes& data);
  Status adjust(const Adjustment& adjustment);
  Status close_in_p(int fd);

  ServedProcess& process_;
  Protection& protection_;
  ProcessFacts facts_;
  Bytes encoded_facts_;
  StoredProcess outcome_{protection_.directory()};
  std::set<int> opened_;
  std::set<int> private_objects_;  // of those
  std::vector<std::int32_t> spare_threads_;
};

}  // namespace drover
