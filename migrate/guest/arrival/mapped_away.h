// The contents of the files that a body maps while it runs (remote-syscall/file_mapping.h). They
// take their places among those that it came with, by the numbers that home gives them, and so go
// with it in a hop. The place of one that is given up has an empty content until it is used again.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <optional>
#include <set>

#include "migrate/guest/arrival/body_image.h"
#include "remote-syscall/guest/body/file_source.h"

namespace drover {

class MappedAway final : public FileSource {
 public:
  /// All but `blank`, which has become the body, outlive this.
  MappedAway(Body& body, Sandbox::Blank blank, HostedImage& hosted, ContentStore& store,
             SecureChannel& home)
      : body_(&body), blank_(std::move(blank)), hosted_(&hosted), store_(&store), home_(&home) {}

  Status on_frame(const Frame& frame) override;
  bool is_coming(std::uint32_t index) const override { return coming_.contains(index); }
  bool is_here(std::uint32_t index) const override;
  Result<std::int64_t> map(const TracedThread& thread, std::uint32_t index,
                           const MappingCall& call) override;
  Result<std::int64_t> map_stand_in(const TracedThread& thread, ForeignRange page) override;
  Status release_unmapped() override;
  /// In a replay: gives up just these, if the body maps none of them.
  bool release_if_unmapped(const std::vector<std::uint32_t>& indices);
  /// A content is being looked for, verified or copied, which may take long. Nothing is being sent.
  bool is_storing() const { return storing_; }
  /// When a piece was asked for that has come lately.
  std::chrono::steady_clock::time_point answered() const { return answered_; }

 private:
  struct TimedAsk {
    std::uint64_t offset;
    std::chrono::steady_clock::time_point when;
  };
  struct Coming {
    Content content;
    ContentReceiver receiver;  // of this one alone
    std::uint64_t asked = 0;
    std::uint64_t taken = 0;
    std::optional<TimedAsk> timed = {};  // one of those under way
  };

  Status on_content(const ContentOffer& offer);
  Status on_piece(ByteView payload);
  Status go_on(std::uint32_t index, const std::function<Status(Coming&)>& step);
  Status look_for(Coming& coming);
  Status settle(std::uint32_t index, Coming& coming);
  std::optional<std::uint32_t> content_with(const ContentKey& key) const;
  Result<OwnedFd> file_like(std::uint32_t index);
  Result<std::int64_t> map_file(const TracedThread& thread, const OwnedFd& file,
                                CallArguments arguments);
  void vacate(std::uint32_t index);
  std::set<std::uint32_t> find_unmapped();
  void release(std::uint32_t index);

  Body* body_;
  Sandbox::Blank blank_;
  HostedImage* hosted_;
  ContentStore* store_;
  SecureChannel* home_;
  std::map<std::uint32_t, Coming> coming_;
  std::set<std::uint32_t> told_;    // of by home, and not given up
  std::set<ContentKey> in_memory_;  // of the store, which keeps for good what no cache has taken
  std::uint64_t bytes_in_memory_ = 0;
  bool storing_ = false;
  std::chrono::steady_clock::time_point answered_;
};

}  // namespace drover
