#include "migrate/journal/rerun_messages.h"

#include <algorithm>
#include <ranges>

namespace drover {
namespace {

template <class T>
void write_records(WireWriter& writer, const std::vector<T>& records) {
  writer.number(static_cast<std::uint32_t>(records.size()));
  for (const T& record : records) writer.record(record);
}

template <class T>
std::vector<T> read_records(WireReader& reader) {
  std::vector<T> records(reader.count(sizeof(T)));
  for (T& record : records) record = reader.record<T>();
  return records;
}

}  // namespace

Bytes ProcessFacts::encode() const {
  WireWriter writer;
  writer.number(position);
  writer.number(image_time_ns);
  write_records(writer, threads);
  write_records(writer, descriptors);
  write_records(writer, interests);
  write_records(writer, deleted_files);
  write_records(writer, idle_rings);
  return writer.take();
}

Result<ProcessFacts> ProcessFacts::decode(ByteView data) {
  WireReader reader(data);
  ProcessFacts facts{reader.number<std::uint64_t>(),      reader.number<std::int64_t>(),
                     read_records<ThreadFacts>(reader),   read_records<DescriptorFacts>(reader),
                     read_records<EpollInterest>(reader), read_records<DescriptorFacts>(reader),
                     read_records<ForeignRange>(reader)};
  DROVER_CHECK(reader.finish("state of the process"));
  const auto is_valid = [](const DescriptorFacts& one) {
    return one.fd >= 0 && one.fd < INT32_MAX && one.kind <= DescriptorFacts::kNull &&
           one.mode <= DescriptorFacts::kSemaphore;
  };
  if (!std::ranges::all_of(facts.descriptors, is_valid))
    return malformed("state of the process: invalid descriptor");
  return facts;
}

Bytes TrialCall::encode() const {
  WireWriter writer;
  writer.number(tid);
  writer.number(least_fd);
  request.encode(writer);
  return writer.take();
}

Result<TrialCall> TrialCall::decode(ByteView data) {
  WireReader reader(data);
  TrialCall call{reader.number<std::int32_t>(), reader.number<std::int32_t>(), {}};
  DROVER_CHECK(call.request.decode(reader));
  return call;
}

Bytes RerunEnd::encode() const {
  WireWriter writer;
  write_records(writer, tids);
  writer.number(static_cast<std::uint32_t>(adjustments.size()));
  for (const Adjustment& adjustment : adjustments) {
    writer.number(adjustment.kind);
    writer.number(adjustment.fd);
    writer.number(adjustment.count);
    writer.bytes(adjustment.data);
  }
  writer.number(static_cast<std::uint8_t>(repeats_output));
  return writer.take();
}

Result<RerunEnd> RerunEnd::decode(ByteView data) {
  constexpr std::size_t kLeastAdjustmentBytes = 1 + 4 + 8 + 4;
  WireReader reader(data);
  RerunEnd end{read_records<std::int32_t>(reader), {}};
  end.adjustments.resize(reader.count(kLeastAdjustmentBytes));
  for (Adjustment& adjustment : end.adjustments) {
    adjustment = {reader.number<Adjustment::Kind>(), reader.number<std::int32_t>(),
                  reader.number<std::uint64_t>(), std::ranges::to<Bytes>(reader.bytes())};
    if (adjustment.kind > Adjustment::kClose) return malformed("end of a rerun: unknown change");
  }
  end.repeats_output = reader.number<std::uint8_t>() != 0;
  DROVER_CHECK(reader.finish("end of a rerun"));
  return end;
}

}  // namespace drover
