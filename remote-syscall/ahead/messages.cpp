#include "remote-syscall/ahead/messages.h"

#include <sys/stat.h>

#include <algorithm>
#include <climits>

#include "remote-syscall/body_messages.h"

namespace drover {
namespace {

/// Far beyond any file, and no sum of offsets and sizes overflows.
constexpr std::int64_t kMostReadOffset = std::int64_t{1} << 62;

/// No difference of two overflows.
bool is_clock_reading(std::int64_t ns) { return ns >= 0 && ns < std::int64_t{1} << 61; }

template <class T>
void encode_records(WireWriter& w, const std::vector<T>& records) {
  w.number(static_cast<std::uint32_t>(records.size()));
  w.raw(std::as_bytes(std::span(records)));
}

/// False if there are too many.
template <class T>
bool decode_records(WireReader& r, std::size_t most, std::vector<T>& records) {
  const std::uint32_t count = r.count(sizeof(T));
  if (count > most) return false;
  for (std::uint32_t i = 0; i < count; ++i) records.push_back(r.record<T>());
  return true;
}

void encode_answer(WireWriter& w, const Answer& answer) {
  w.number(answer.lookup.kind);
  w.number(answer.lookup.flags);
  w.number(answer.lookup.mask);
  w.text(answer.lookup.path);
  w.number(answer.error);
  w.number(answer.inode);
  w.bytes(answer.data);
  if (!answer.opens()) return;
  w.number(answer.status_flags);
  w.number(answer.content_size);
  w.number<std::uint8_t>(answer.digest ? 1 : 0);
  if (answer.digest) w.record(*answer.digest);
  w.number<std::uint8_t>(answer.content ? 1 : 0);
  if (answer.content) w.raw(*answer.content);
}

bool has_fitting_data(const Answer& answer) {
  if (answer.error != 0) return answer.data.empty();
  switch (answer.lookup.kind) {
    case Lookup::kStat:
    case Lookup::kOpen:
      return answer.data.size() == sizeof(struct stat);
    case Lookup::kStatx:
      return answer.data.size() == sizeof(struct statx);
    case Lookup::kAccess:
      return answer.data.empty();
    case Lookup::kReadLink:
    case Lookup::kGetCwd:
      return !answer.data.empty();
  }
  return false;
}

Result<Answer> decode_answer(WireReader& r) {
  constexpr std::int32_t kMostErrno = 133;
  Answer answer;
  answer.lookup.kind = r.number<Lookup::Kind>();
  answer.lookup.flags = r.number<std::uint32_t>();
  answer.lookup.mask = r.number<std::uint32_t>();
  answer.lookup.path = r.text(Lookup::kMostPath);
  answer.error = r.number<std::int32_t>();
  answer.inode = r.number<std::uint64_t>();
  const ByteView data = r.bytes(PATH_MAX);
  answer.data.assign(data.begin(), data.end());
  if (!answer.lookup.is_valid() || answer.error < 0 || answer.error > kMostErrno ||
      !has_fitting_data(answer)) {
    return malformed("look-ahead: invalid answer");
  }
  if (!answer.opens()) return answer;
  answer.status_flags = r.number<std::uint32_t>();
  answer.content_size = r.number<std::uint32_t>();
  if (answer.content_size > Answer::kMostContentBytes)
    return malformed("look-ahead: content too large");
  if (r.number<std::uint8_t>() != 0) answer.digest = r.record<Sha256Digest>();
  if (r.number<std::uint8_t>() != 0) {
    const ByteView content = r.raw(answer.content_size);
    answer.content.emplace(content.begin(), content.end());
  }
  return answer;
}

}  // namespace

Bytes AnswerBatch::encode() const {
  WireWriter w;
  w.number(tid);
  w.number<std::uint8_t>(is_news ? 1 : 0);
  w.number(taken_ns);
  w.number(first_id);
  w.number(fd_steps_seen);
  encode_records(w, free_fds);
  w.number(static_cast<std::uint32_t>(answers.size()));
  for (const Answer& answer : answers) encode_answer(w, answer);
  return w.take();
}

Result<AnswerBatch> AnswerBatch::decode(ByteView data) {
  WireReader r(data);
  AnswerBatch batch;
  batch.tid = r.number<std::int32_t>();
  batch.is_news = r.number<std::uint8_t>() != 0;
  batch.taken_ns = r.number<std::int64_t>();
  if (!is_clock_reading(batch.taken_ns)) return malformed("look-ahead: invalid time");
  batch.first_id = r.number<std::uint64_t>();
  batch.fd_steps_seen = r.number<std::uint64_t>();
  if (!decode_records(r, kMostFreeFds, batch.free_fds) ||
      std::ranges::any_of(batch.free_fds, [](std::int32_t fd) { return fd < 0; })) {
    return malformed("look-ahead: invalid descriptors");
  }
  const std::uint32_t count = r.count(1);
  if (count > kMostAnswers) return malformed("look-ahead: too many answers");
  batch.answers.reserve(count);
  for (std::uint32_t i = 0; i < count; ++i) {
    DROVER_TRY(batch.answers.emplace_back(), decode_answer(r));
  }
  DROVER_CHECK(r.finish("look-ahead"));
  return batch;
}

Bytes CatchUp::encode() const {
  WireWriter w;
  encode_records(w, used);
  encode_records(w, steps);
  w.number(dropped_below);
  w.number<std::uint8_t>(is_last ? 1 : 0);
  return w.take();
}

Result<CatchUp> CatchUp::decode(ByteView data) {
  WireReader r(data);
  CatchUp message;
  if (!decode_records(r, kMostUsed, message.used) || !decode_records(r, kMostSteps, message.steps))
    return malformed("catch-up: too long");
  message.dropped_below = r.number<std::uint64_t>();
  message.is_last = r.number<std::uint8_t>() != 0;
  DROVER_CHECK(r.finish("catch-up"));
  const auto is_invalid = [](const FileStep& step) {
    return step.fd < 0 || step.kind > FileStep::kTouch || step.position < 0;
  };
  if (std::ranges::any_of(message.steps, is_invalid)) return malformed("catch-up: invalid step");
  return message;
}

Result<ReadAsked> ReadAsked::decode(ByteView data) {
  DROVER_TRY(const auto asked, decode_record<ReadAsked>(data, "read request"));
  if (asked.fd < 0 || asked.size == 0 || asked.size > kMostBytes || asked.offset < kAtPosition)
    return malformed("read request: invalid range");
  return asked;
}

Result<ReadHead> ReadHead::decode(WireReader& reader) {
  const auto head = reader.record<ReadHead>();
  if (reader.failed() || head.offset < 0 || head.offset > kMostReadOffset ||
      !is_clock_reading(head.taken_ns) || reader.remaining() > ReadAsked::kMostBytes) {
    return malformed("read-ahead: malformed message");
  }
  return head;
}

}  // namespace drover
