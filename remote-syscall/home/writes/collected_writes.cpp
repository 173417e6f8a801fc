#include "remote-syscall/home/writes/collected_writes.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <utility>

#include "remote-syscall/body_messages.h"

namespace drover {
namespace {

Status send_credit(const CreditGranted& granted, SecureChannel& channel) {
  return channel.send(type(FrameType::kCredit), encode_record(granted));
}

}  // namespace

Status CollectedWrites::on_ask(const CreditAsked& asked, const Asker& asker,
                               SecureChannel& channel) {
  if (const auto known = credits_.find(asked.id); known != credits_.end())
    return raise_limit(asked.id, known->second, channel);
  const bool is_possible =
      asker.may_have_credit && !unwritten_.may_lack_bytes() && credits_.size() < kMostCredits;
  const bool may_be_pipe = asked.must_fit != 0 ? !asker.may_be_filling_pipe : asker.has_one_thread;
  auto target = is_possible ? targets_.open(asked.fd, asker.files, may_be_pipe) : nullptr;
  if (target && target->kind == WriteTargetKind::kNull)
    return send_credit({.id = asked.id, .limit_bytes = UINT64_MAX, .kind = target->kind}, channel);
  if (!target || !writer_.start()) return send_credit({.id = asked.id}, channel);
  const bool must_fit = asked.must_fit != 0 && target->kind == WriteTargetKind::kPipe;
  const std::uint64_t limit = must_fit ? pipe_room_.of(asked.fd, target->duplicate, asker.files)
                                       : credit_window_bytes(target->kind);
  const CreditGranted granted{asked.id, limit, target->device, target->inode, target->kind};
  if (limit > 0)
    credits_[asked.id] = {.target = std::move(target), .limit_bytes = limit, .must_fit = must_fit};
  return send_credit(granted, channel);
}

// Half of the credits are left for descriptors that have shown a use for one.
Status CollectedWrites::offer(int fd, std::int32_t tid, HomeFiles& files, SecureChannel& channel) {
  if (is_recalling() || credits_.size() >= kMostCredits / 2) return {};
  // An offer costs about as much as a call, and many programs only pass their new files on.
  constexpr int kTriesInVain = 4, kTriedEvery = 16;
  offers_in_vain_ =
      offers_in_vain_ == kTriesInVain + kTriedEvery ? kTriesInVain : offers_in_vain_ + 1;
  if (offers_in_vain_ > kTriesInVain) return {};
  auto target = targets_.open(fd, files, /*may_be_pipe=*/false);
  if (!target || target->kind != WriteTargetKind::kRegular || !writer_.start()) return {};
  const std::uint64_t limit = credit_window_bytes(target->kind);
  const NewFile file{{next_offered_++, limit, target->device, target->inode},
                     tid,
                     fd,
                     (fcntl(target->duplicate.get(), F_GETFL) & O_APPEND) != 0 ? 1U : 0U};
  credits_[file.credit.id] = {.target = std::move(target), .limit_bytes = limit};
  return channel.send_soon(type(FrameType::kNewFile), encode_record(file));
}

std::optional<struct stat> CollectedWrites::close_new_file(const NewFileClosed& closed) {
  const auto credit = credits_.extract(closed.id);
  struct stat status {};
  if (!credit || fstat(credit.mapped().target->duplicate.get(), &status) != 0) return std::nullopt;
  return status;
}

Status CollectedWrites::on_batch(const Frame& frame,
                                 const std::function<void(int, bool)>& before_write) {
  DROVER_TRY(const WriteBatch batch, WriteBatch::decode(frame.payload));
  if (batch.number != batches_) return malformed("collected writes are out of order");
  std::vector<BackgroundWriter::Write> writes;
  for (const auto& [head, data] : batch.writes) {
    const auto found = credits_.find(head.credit);
    if (found == credits_.end()) return malformed("collected writes without credit");
    Credit& credit = found->second;
    if (head.credit >= kFirstCreditOfNewFile) offers_in_vain_ = 0;
    credit.used_bytes += cost_of_write(head.size);
    if (credit.used_bytes > credit.limit_bytes)
      return malformed("collected writes exceed their credit");
    const bool is_sequential = head.offset == WriteHead::kAtPosition;
    if (!is_sequential || writes.empty() || writes.back().target != credit.target)
      before_write(credit.target->fd_in_p, is_sequential);
    writes.push_back({credit.target, head.offset, Bytes(data.begin(), data.end())});
  }
  ++batches_;
  if (!writes.empty()) writer_.add(std::move(writes));
  return {};
}

Status CollectedWrites::add_to_pipe(int fd, Bytes data) {
  std::shared_ptr<WriteTarget> target = targets_.open_any_pipe(fd);
  if (!target || !writer_.start()) return errno_error("write its output to a pipe");
  writer_.add({{std::move(target), WriteHead::kAtPosition, std::move(data)}});
  return {};
}

Status CollectedWrites::on_return(const Frame& frame) {
  DROVER_TRY(const auto returned, decode_record<CreditReturned>(frame.payload, "returned credit"));
  if (returned.id != CreditReturned::kAll) {
    credits_.erase(returned.id);  // or it has been refused
    return {};
  }
  if (recalls_ == 0) return malformed("credit returned that was not recalled");
  --recalls_;
  credits_.clear();
  return {};
}

Status CollectedWrites::top_up(SecureChannel& channel) {
  for (auto& [id, credit] : credits_) DROVER_CHECK(raise_limit(id, credit, channel));
  return {};
}

Status CollectedWrites::notice_failures(SecureChannel& channel) {
  return revoke_if([](const WriteTarget& target) { return target.error != 0; }, channel);
}

Status CollectedWrites::check_credit(SecureChannel& channel) {
  retry();
  return revoke_if(&WriteTarget::may_fail, channel);
}

Status CollectedWrites::look(SecureChannel& channel) {
  targets_.take_lost_readers();
  DROVER_CHECK(notice_failures(channel));
  retry();
  DROVER_CHECK(revoke_if(&WriteTarget::may_fail, channel));
  if (unwritten_.may_lack_bytes()) await_written({});
  return {};
}

Status CollectedWrites::before_mapping(int fd, HomeFiles& files, SecureChannel& channel) {
  struct stat file {};
  if (credits_.empty() || fstat(files.duplicate_of_regular(fd).get(), &file) != 0) return {};
  return revoke_if(
      [&](const WriteTarget& target) {
        return target.device == file.st_dev && target.inode == file.st_ino;
      },
      channel);
}

Status CollectedWrites::recall_credit(SecureChannel& channel, bool may_hold_more) {
  if (credits_.empty() && !may_hold_more) return {};
  ++recalls_;
  return channel.send(type(FrameType::kRecallCredit), {});
}

bool CollectedWrites::await_written(std::chrono::milliseconds patience) {
  if (!await_writer(patience)) return false;
  if (!std::exchange(may_retry_, false) || !unwritten_.loss() || !writer_.start()) return true;
  writer_.add(unwritten_.take());
  return await_writer(patience);
}

bool CollectedWrites::await_writer(std::chrono::milliseconds patience) {
  const bool is_idle = writer_.await_idle(patience);
  unwritten_.add(writer_.take_failures());
  if (is_idle) unwritten_.note_tried();
  return is_idle;
}

bool CollectedWrites::tell_of_loss() {
  const std::optional<Error> loss = unwritten_.loss();
  if (loss) tell_user(loss->message());
  return loss.has_value();
}

void CollectedWrites::tell_user(const std::string& text) {
  if (tell_user_) std::exchange(tell_user_, nullptr)(text);
}

void CollectedWrites::begin_anew() {
  targets_.begin_anew();
  credits_.clear();
  batches_ = 0;
  recalls_ = 0;
}

void CollectedWrites::end() {
  writer_.stop();
  tell_of_loss();
  unwritten_ = {};
  credits_.clear();
  recalls_ = 0;
}

// In steps of a quarter of the window at least, so that not every batch costs a look at the disk.
Status CollectedWrites::raise_limit(CreditId id, Credit& credit, SecureChannel& channel) {
  const WriteTarget& target = *credit.target;
  const std::uint64_t window = credit_window_bytes(target.kind);
  const std::uint64_t limit = target.settled_bytes + window;
  if (credit.revoked || credit.must_fit || limit < credit.limit_bytes + window / 4 ||
      !targets_.has_room(target))
    return {};
  credit.limit_bytes = limit;
  return send_credit({id, limit, target.device, target.inode, target.kind}, channel);
}

Status CollectedWrites::revoke_if(const std::function<bool(const WriteTarget&)>& is_over,
                                  SecureChannel& channel) {
  for (auto& [id, credit] : credits_) {
    if (credit.revoked || !is_over(*credit.target)) continue;
    credit.revoked = true;
    DROVER_CHECK(send_credit({.id = id}, channel));
  }
  return {};
}

}  // namespace drover
