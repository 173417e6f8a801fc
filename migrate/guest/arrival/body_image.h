// The image of a process at its remote end: taken from a channel and built into a body.
#pragma once

#include <optional>

#include "common/net/secure_channel.h"
#include "migrate/guest/arrival/body_builder.h"
#include "migrate/guest/contents/cached_contents.h"
#include "migrate/guest/contents/hosted_base.h"
#include "migrate/guest/contents/hosted_contents.h"
#include "migrate/guest/sandbox/sandbox.h"
#include "migrate/image/image.h"
#include "migrate/image/image_receiver.h"
#include "migrate/journal/messages.h"
#include "remote-syscall/guest/supervisor/body_supervisor.h"

namespace drover {

/// What a guest has of a process besides the body itself: what the next move needs.
struct HostedImage {
  Identity identity;
  HostedContents contents;
  MappedContents mapped;
  std::vector<SpecialArea> foreign_specials;  // home's, if memory stands in their place
  ForeignRange vdso;
  MemoryFields memory;
  Bytes auxiliary_vector;
  std::uint64_t personality = 0;
  std::uint64_t extended_permission = 0;
  std::uint64_t membarrier = 0;
  SignalsOfThreads undelivered;  // when the image was taken
  CpuAccount cpu;
  Overruns overruns;
  CpuAccounts threads_cpu;
  std::optional<WriteTracker> tracker;  // none: it cannot be pre-copied
};

/// Ids and place of the body, as migrated gave them.
struct Hosting {
  std::string job;
  std::uint32_t job_uid = 0;
  std::uint32_t job_gid = 0;
  std::uint32_t outer_uid = 0;
  bool freezable = false;  ///< Body::is_freezable
  std::string guest_root;  ///< see enter_guest_root
  HomeClocks clocks;
  HomeCpu home_cpu;
  std::optional<ProtectOrder> protection;  ///< as home has ordered it
};

/// Puts a body together from the frames of an image, in their order.
class Arrival final : public ImageSink {
 public:
  /// `sandbox`, which has yet to be set up, and `store` outlive this.
  Arrival(const Hosting& hosting, Sandbox& sandbox, ContentStore& store)
      : hosting_(hosting), sandbox_(&sandbox), contents_(store), cached_(store), base_(store) {}

  /// Takes a frame; answers to it go out on `channel`. True when the image is complete.
  Result<bool> on_frame(const Frame& frame, SecureChannel& channel);

  /// The image comes from another guest: its process may stand still, and waits for no transfer of
  /// others.
  void expect_hop() { is_hop_ = true; }

  /// Before the image.
  void protect(const ProtectOrder& order) { hosting_.protection = order; }
  void borrow_by(ContentReceiver::DialLender dial) { dial_lender_ = std::move(dial); }

  /// The finished body, once. It waits for `BodySupervisor::run`.
  Result<Body> take_body();
  HostedImage& hosted() { return hosted_; }
  Sandbox::Blank take_blank() { return builder_->take_blank(); }

 private:
  Status on_identity(const Identity& identity);
  Status on_base(const Frame& frame, SecureChannel& channel);
  Status end_round();
  Status on_content_offer(ByteView payload, SecureChannel& channel);
  void spare_home(const ContentOffer& offer, SecureChannel& home);
  /// Home's vDSO, if it is another one than ours.
  Result<Bytes> foreign_vdso();
  Status borrow(const std::function<Status(Injection&)>& use) override {
    return builder_->borrow(use);
  }
  Status read_held(ForeignAddress at, std::span<std::byte> into) override {
    return base_.read(at, into);
  }
  Status lay_out(const Layout& layout, Stage& stage, const PageSet& held) override;
  Status write(ForeignAddress at, ByteView pages) override {
    return builder_->memory().write(at, pages);
  }
  Status load(const ProcessState& state);
  /// How far the process's clock is ahead of what it would be here, in nanoseconds.
  std::int64_t ahead_of_clock(const ProcessState& state) const;
  Status wait_for_clock();

  Hosting hosting_;
  Sandbox* sandbox_;
  std::string own_vdso_build_;
  bool same_vdso_ = false;
  ContentReceiver contents_;
  CachedContents cached_;
  ContentReceiver::DialLender dial_lender_;
  HostedBase base_;
  HostedImage hosted_;
  std::optional<BodyBuilder> builder_;
  std::optional<ImageReceiver> receiver_;
  MayWait may_work_ahead_;  // from a kComingContent until its offer
  bool is_hop_ = false;
};

}  // namespace drover
