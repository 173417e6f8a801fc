#include "migrate/guest/body_image.h"

#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>

#include "common/clock.h"
#include "common/process/clock_offsets.h"
#include "migrate/guest/saved_states.h"
#include "migrate/image/capture.h"
#include "migrate/image/content_transfer.h"
#include "migrate/image/foreign_vdso.h"
#include "migrate/image/guard_regions.h"
#include "migrate/image/page_stream.h"
#include "migrate/image/protection_keys.h"
#include "migrate/image/used_parts.h"

namespace drover {
namespace {

/// Zeros for one that never came: the other side finds that they are not the content either.
Status read_content(const OwnedFd& file, std::uint64_t offset, std::span<std::byte> into) {
  std::fill(into.begin(), into.end(), std::byte{0});
  if (!file) return {};
  const ssize_t n = pread(file.get(), into.data(), into.size(), static_cast<off_t>(offset));
  if (n != static_cast<ssize_t>(into.size())) return errno_error("read file content");
  return {};
}

}  // namespace

Result<bool> ImageReceiver::on_frame(const Frame& frame, SecureChannel& channel) {
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kIdentity: {
      DROVER_TRY(const Identity identity, Identity::decode(frame.payload));
      DROVER_CHECK(on_identity(identity));
      return false;
    }
    case FrameType::kOfferContent: {
      DROVER_TRY(const ContentOffer offer, ContentOffer::decode(frame.payload));
      // During home's first offer the process still runs. Home waits 20 s for the answer.
      constexpr std::chrono::seconds kPatienceWithOthers{12};
      if (offer.first_index == 0 && !is_hop_) contents_.await_others(offer, kPatienceWithOthers);
      DROVER_TRY(const ContentWant want, contents_.on_offer(offer));
      DROVER_CHECK(channel.send(type(FrameType::kWantContent), want.encode()));
      return false;
    }
    case FrameType::kContent:
      DROVER_CHECK(contents_.on_piece(frame.payload));
      return false;
    case FrameType::kLayout: {
      DROVER_TRY(Layout layout, Layout::decode(frame.payload));
      DROVER_CHECK(on_layout(std::move(layout)));
      return false;
    }
    case FrameType::kPages: {
      if (!layout_) return malformed("pages received before the layout");
      DROVER_CHECK(receive_pages(builder_->memory(), layout_->areas, frame.payload));
      return false;
    }
    case FrameType::kState: {
      DROVER_TRY(ProcessState state, ProcessState::decode(frame.payload, channel.protocol()));
      DROVER_CHECK(on_state(std::move(state)));
      return false;
    }
    case FrameType::kImageEnd:
      if (!state_) return malformed("truncated image");
      return true;
    default:
      return malformed("unexpected message " + std::to_string(frame.type) + " in the image");
  }
}

Status ImageReceiver::on_identity(const Identity& identity) {
  if (builder_) return malformed("duplicate identity in the image");
  if (identity.uid != hosting_.job_uid)
    return denied("the image belongs to another user's process");
  DROVER_TRY(const ByteView vdso, own_vdso());
  same_vdso_ = identity.vdso_digest == digest_of(vdso);
  own_vdso_build_ = vdso_build(vdso);
  hosted_.identity = identity;
  SandboxSpec spec;
  spec.job_uid = hosting_.job_uid;
  spec.job_gid = hosting_.job_gid;
  spec.outer_uid = hosting_.outer_uid;
  spec.host_name = identity.host_name;
  spec.domain_name = identity.domain_name;
  // Offsets count from the machine's own clocks, and this node may itself live in a time
  // namespace (time_namespaces(7)).
  DROVER_TRY(const ClockOffsets own, ClockOffsets::own());
  spec.monotonic_offset_ns = own.monotonic_ns + hosting_.home_ahead.monotonic_ns;
  spec.boottime_offset_ns = own.boottime_ns + hosting_.home_ahead.boottime_ns;
  DROVER_CHECK(sandbox_->set_up(spec));
  // Before anything else of the image is read: what made the sandbox is needed no more.
  DROVER_CHECK(enter_guest_root(hosting_.guest_root));
  DROVER_CHECK(confine_self());
  DROVER_TRY(auto blank, sandbox_->make_blank(identity.pid));
  DROVER_TRY(builder_, BodyBuilder::over(std::move(blank)));
  if (hosting_.freezable) builder_->make_freezable();
  return {};
}

Result<Bytes> ImageReceiver::foreign_vdso() {
  if (same_vdso_) return Bytes();
  const HostedContents& contents = contents_.contents();
  const auto found = std::ranges::find(contents.all, hosted_.identity.vdso_digest, &Content::key);
  const auto index = static_cast<std::uint32_t>(found - contents.all.begin());
  constexpr std::uint64_t kMostSize = 1 << 20;
  if (found == contents.all.end() || !contents_.usable(index) || found->size > kMostSize) {
    return refusal("the vDSO of its kernel differs");
  }
  Bytes vdso(found->size);
  DROVER_CHECK(read_content(contents.files[index], 0, vdso));
  // Of the same build, but made for another CPU: ours does.
  return vdso_build(vdso) == own_vdso_build_ ? Bytes() : vdso;
}

Status ImageReceiver::on_layout(Layout layout) {
  if (!builder_ || layout_) return malformed("unexpected layout in the image");
  HostedContents& contents = contents_.contents();
  for (const Area& area : layout.areas) {
    if (area.kind != AreaKind::kContent) continue;
    if (!contents_.usable(area.content))
      return malformed("layout: refers to content that was not sent");
  }
  DROVER_TRY(Bytes vdso, foreign_vdso());
  if (!vdso.empty()) hosted_.foreign_specials = layout.specials;
  DROVER_CHECK(builder_->lay_out(layout, contents.files, std::move(vdso)));
  hosted_.mapped = builder_->mapped();
  layout_ = std::move(layout);
  return {};
}

Status ImageReceiver::on_state(ProcessState state) {
  if (!layout_ || state_) return malformed("unexpected process state in the image");
  if (state.threads.front().tid != hosted_.identity.pid) {
    return malformed("the first thread in the image is not the main thread");
  }
  if (ahead_of_clock(state) > kMostClockAhead) {
    return refusal("its clock is too far ahead to wait for");
  }
  DROVER_CHECK(builder_->load_foreign_vdso(*layout_, state));
  DROVER_CHECK(builder_->adapt_to_cpu(state, hosting_.home_cpu));
  DROVER_CHECK(builder_->load(state, hosted_.identity));
  hosted_.memory = state.memory;
  hosted_.auxiliary_vector = state.auxiliary_vector;
  hosted_.personality = state.personality;
  hosted_.extended_permission = state.extended_permission;
  hosted_.membarrier = state.membarrier;
  hosted_.cpu = state.cpu;
  hosted_.overruns = state.overruns;
  for (const ThreadState& t : state.threads) {
    hosted_.undelivered[t.tid] = t.undelivered;
    hosted_.threads_cpu[t.tid] = t.cpu;
  }
  state_ = std::move(state);
  return {};
}

std::int64_t ImageReceiver::ahead_of_clock(const ProcessState& state) const {
  return state.monotonic_ns - (now_ns(CLOCK_MONOTONIC) + hosting_.home_ahead.monotonic_ns);
}

// The program must never see a clock step back.
Status ImageReceiver::wait_for_clock() const {
  for (;;) {
    const std::int64_t ahead = ahead_of_clock(*state_);
    if (ahead <= 0) return {};
    const timespec pause{ahead / 1'000'000'000, ahead % 1'000'000'000};
    nanosleep(&pause, nullptr);
  }
}

Result<Body> ImageReceiver::take_body() {
  DROVER_CHECK(wait_for_clock());
  hosted_.contents = std::move(contents_.contents());
  return builder_->finish(*state_);
}

namespace {

Layout layout_of_body(const std::vector<MemoryArea>& areas, const HostedImage& hosted,
                      const Scratch& scratch) {
  Layout layout;
  layout.scratch = scratch.range();
  layout.specials = hosted.foreign_specials;
  for (const MemoryArea& m : areas) {
    if (m.special()) {
      if (m.name != "[vsyscall]") layout.specials.push_back({m.range, m.name});
      continue;
    }
    Area area;
    area.range = m.range;
    area.protection = static_cast<std::uint32_t>(m.protection);
    area.flags = area_flags(m);
    if (m.name == "/memfd:" + std::string(kNameOfHomeMemory)) area.flags |= Area::kStaysHome;
    area.kind = m.flags.grows_down ? AreaKind::kStack : AreaKind::kAnonymous;
    if (const auto index = hosted.mapped.find(m.device, m.inode); m.file_backed() && index) {
      area.kind = AreaKind::kContent;
      area.content = *index;
      area.content_offset = m.file_offset;
    }
    layout.areas.push_back(area);
  }
  return layout;
}

/// A body's own kernel knows nothing of what is locked in P, and joins that with its neighbours.
/// But the next guest has to know, and P keeps a mapping, and so its lock, only for an area that
/// fits it.
std::vector<MemoryArea> with_locks(const std::vector<MemoryArea>& areas,
                                   const std::vector<ForeignRange>& locked) {
  std::vector<MemoryArea> parts;
  for (MemoryArea rest : areas) {
    const auto take_up_to = [&](ForeignAddress end, bool is_locked) {
      end = std::min(end, rest.range.end);
      if (end <= rest.range.start) return;
      MemoryArea& part = parts.emplace_back(rest);
      part.range.end = end;
      part.flags.locked = is_locked;
      if (rest.file_backed()) rest.file_offset += end - rest.range.start;
      rest.range.start = end;
    };
    for (const ForeignRange& range : locked) {
      if (rest.special() || !range.overlaps(rest.range)) continue;
      // A stack that is locked to its top, as by mlockall(2), is so in what it grows by.
      const bool has_grown = rest.flags.grows_down && range.end == rest.range.end;
      if (!has_grown) take_up_to(range.start, false);
      take_up_to(range.end, true);
    }
    take_up_to(rest.range.end, false);
  }
  return parts;
}

Result<ThreadState> capture_body_thread(Body& body, const BodyThread& thread, ForeignRange vdso) {
  auto captured = capture_thread(thread.thread, body.memory, vdso);
  if (!captured) body.lacks_bus_handler = true;  // it may have come upon memory that stays home
  DROVER_TRY(ThreadState state, std::move(captured));
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread, body.scratch));
  DROVER_CHECK(read_alternate_stack(injection, body.memory, body.scratch, state));
  DROVER_CHECK(injection.end());
  DROVER_TRY(state.extended_state, body.as_at_home(std::move(state.extended_state)));
  state.tid = thread.home_tid;
  state.mask_at_home = thread.declared_mask;
  state.blocked_by_handlers = thread.blocked_by_handlers;
  state.clear_child_tid = thread.clear_child_tid;
  state.cpu = body.cpu.thread(body, thread.home_tid);
  state.schedule = thread.schedule;
  return state;
}

/// Where the program looks for the vDSO: the kernel's own, or what stands in for home's.
Result<ForeignRange> vdso_of(const std::vector<MemoryArea>& areas, const HostedImage& hosted) {
  for (const SpecialArea& s : hosted.foreign_specials) {
    if (s.name == "[vdso]") return s.range;
  }
  return find_vdso(areas);
}

Result<std::uint64_t> send_origin(SecureChannel& channel, const HostedImage& hosted,
                                  const SignOfLife& alive) {
  DROVER_CHECK(channel.send(type(FrameType::kIdentity), hosted.identity.encode()));
  const auto read = [&](std::uint32_t index, std::uint64_t offset, std::span<std::byte> into) {
    return read_content(hosted.contents.files[index], offset, into);
  };
  return send_contents(channel, 0, hosted.contents.all, read, alive);
}

Status translate_stacks(Body& body, Toward toward) {
  const StateFormat& own = StateFormat::own();
  const StateFormat& from = toward == Toward::kHome ? own : body.home_cpu.format;
  const StateFormat& to = toward == Toward::kHome ? body.home_cpu.format : own;
  if (from == to) return {};
  std::vector<ForeignAddress> stacks;
  for (const BodyThread& thread : body.threads) {
    DROVER_TRY(const Registers registers, thread.thread.registers());
    stacks.emplace_back(registers.rsp);
  }
  DROVER_TRY(Injection injection, Injection::trapping(body.leader().thread, body.scratch));
  for (const ForeignAddress stack : stacks)
    DROVER_CHECK(translate_saved_states(injection, body.memory, stack, from, to, toward));
  return injection.end();
}

Result<std::uint64_t> send_as_at_home(SecureChannel& channel, Body& body, const HostedImage& hosted,
                                      const SignalsOfThreads& undelivered, bool with_contents,
                                      const SignOfLife& alive) {
  DROVER_TRY(auto all, read_memory_areas(body.pid));
  DROVER_TRY(const ForeignRange vdso, vdso_of(all, hosted));
  ProcessState state;
  for (const BodyThread& thread : body.threads) {
    DROVER_TRY(ThreadState captured, capture_body_thread(body, thread, vdso));
    if (const auto told = undelivered.find(thread.home_tid); told != undelivered.end()) {
      captured.undelivered = told->second;
    }
    state.threads.push_back(std::move(captured));
  }
  if (body.home_cpu.format != StateFormat::own()) {
    DROVER_CHECK(translate_stacks(body, Toward::kHome));
    DROVER_TRY(all, read_memory_areas(body.pid));
  }
  all = without(std::move(all), body.scratch.range());
  leave_out_own_keys(all, body.protection_keys);
  for (const SpecialArea& s : hosted.foreign_specials) all = without(std::move(all), s.range);
  Layout layout = layout_of_body(with_locks(all, body.locked), hosted, body.scratch);
  DROVER_CHECK(note_guards(*body.pages, layout));
  {
    DROVER_TRY(Injection injection, Injection::trapping(body.leader().thread, body.scratch));
    DROVER_TRY(layout.brk, injection.call("brk", SYS_brk));
    DROVER_TRY(state.coarse_ns,
               read_clock(injection, body.memory, body.scratch, CLOCK_MONOTONIC_COARSE));
    DROVER_TRY(state.monotonic_ns,
               read_clock(injection, body.memory, body.scratch, CLOCK_MONOTONIC));
    DROVER_TRY(state.boottime_ns, read_clock(injection, body.memory, body.scratch, CLOCK_BOOTTIME));
    DROVER_CHECK(injection.end());
  }
  state.memory = hosted.memory;
  state.memory.brk = layout.brk;
  state.auxiliary_vector = hosted.auxiliary_vector;
  state.personality = hosted.personality;
  state.extended_permission = hosted.extended_permission;
  state.membarrier = hosted.membarrier;
  state.actions = body.actions;
  state.cpu = body.cpu.process(body);
  state.overruns = body.overruns.known();
  state.limits = body.limits;

  std::uint64_t sent = 0;
  if (with_contents) {
    DROVER_CHECK(check_carries(channel.protocol(), layout));
    DROVER_TRY(sent, send_origin(channel, hosted, alive));
  }
  DROVER_CHECK(channel.send(type(FrameType::kLayout), layout.encode()));
  const auto read = [&](ForeignAddress at, std::span<std::byte> into) {
    return body.memory.read(at, into);
  };
  const auto borrow = [&] { return Injection::trapping(body.leader().thread, body.scratch); };
  DROVER_TRY(const auto used, used_parts(body.pid, *body.pages, layout.areas, borrow));
  DROVER_TRY(const std::uint64_t pages,
             send_pages(channel, read, *body.pages, used, ZeroPages::kCompressed, {}, alive));
  DROVER_CHECK(channel.send(type(FrameType::kState), state.encode(channel.protocol())));
  DROVER_CHECK(channel.send(type(FrameType::kImageEnd), {}));
  return sent + pages;
}

}  // namespace

Result<std::uint64_t> send_body_image(SecureChannel& channel, Body& body, const HostedImage& hosted,
                                      const SignalsOfThreads& undelivered, bool with_contents,
                                      const SignOfLife& alive) {
  auto sent = send_as_at_home(channel, body, hosted, undelivered, with_contents, alive);
  // Should the move come to nothing, the body goes on here. This needs no memory, so it fails only
  // if the body is gone; and home has had its one answer by now.
  static_cast<void>(translate_stacks(body, Toward::kNode));
  return sent;
}

}  // namespace drover
