// Spares a forked process that leaves home from sending and storing what a sibling has
// (docs/internals/protocol.md, "A family moves once").
//
// The first sibling defines the base by the pages that it reads. Any other compares its own with
// their tags. So it does not matter who writes to its memory, or when: what is called a page of the
// base has been seen to be one.
#pragma once

#include "migrate/deputy/departure/away_process.h"
#include "migrate/deputy/departure/family_record.h"
#include "migrate/image/base_messages.h"
#include "migrate/image/pre_copy.h"

namespace drover {

/// Stores the pages of a protected process that its node takes from the base.
class BaseKeeper {
 public:
  BaseKeeper() = default;
  BaseKeeper(const BaseKeeper&) = delete;
  BaseKeeper& operator=(const BaseKeeper&) = delete;
  virtual ~BaseKeeper() = default;

  /// Uses the copy that `finish_copy` has described, and gives true; or else begins a new one.
  virtual bool use_copy(ByteView description, pid_t parent) = 0;
  /// In the order of their addresses.
  virtual void add_from_base(ForeignAddress at, ByteView pages) = 0;
  /// Of a new one. Empty if that has failed.
  virtual Bytes finish_copy() = 0;
};

class LeavingFamily final : public SharedPages {
 public:
  /// Less is sent like other memory.
  static constexpr std::uint64_t kLeastSharedBytes = 512 << 10;

  /// `record_file` may be invalid, and `keeper` null. All else outlives this.
  LeavingFamily(const AwayProcess& process, OwnedFd record_file, BaseKeeper* keeper,
                SecureChannel& node)
      : process_(process), file_(std::move(record_file)), keeper_(keeper), node_(node) {}

  /// Before the process is stopped; `areas` are from smaps. It may first wait for a sibling that is
  /// leaving.
  Status offer(const std::vector<MemoryArea>& areas, bool may_map, const SignOfLife& meanwhile);
  /// Otherwise the process goes without a base.
  bool is_offered() const { return tagger_.has_value(); }

  const PageSet& candidates() const override { return shared_; }
  Result<PageSet> send(ForeignAddress at, ByteView pages, PageSender& sender) override;
  void end() override;

  /// What the node had already.
  std::uint64_t saved_bytes() const { return held_.is_wanted ? 0 : sent_.end(); }
  /// Of the process's memory, so much may be mapped from the base on its node.
  std::uint64_t mapped_bytes() const { return may_map_ ? sent_.end() : 0; }

 private:
  std::optional<pid_t> forked_from() const;
  void find_shared(const std::vector<MemoryArea>& areas);
  Result<bool> await_record(const BaseOffer& offer, const SignOfLife& meanwhile);
  Status choose_base(pid_t parent);
  bool resembles(const FamilyRecord& record) const;
  Result<BaseHeld> await_answer(const BaseOffer& offer, const SignOfLife& meanwhile);
  Result<bool> is_in_base(ForeignAddress at, ByteView page);

  const AwayProcess& process_;
  OwnedFd file_;  // stays open, and so locked, only if the record is to be written
  BaseKeeper* keeper_;
  SecureChannel& node_;
  PageSet shared_;  // with relatives, before the first round
  FamilyRecord record_;
  std::optional<PageTagger> tagger_;
  bool defines_ = false;  // the base
  bool copies_ = false;   // it to the spool
  bool may_map_ = false;
  BaseHeld held_;
  PageIndex sent_;
};

}  // namespace drover
