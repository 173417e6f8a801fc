#include "common/placement/program_records.h"

#include <algorithm>
#include <tuple>
#include <vector>

namespace drover {

const local::ProgramRecord* ProgramRecords::find(std::uint64_t key) const {
  const auto found = records_.find(key);
  return found == records_.end() ? nullptr : &found->second;
}

local::ProgramRecord& ProgramRecords::change(std::uint64_t key) {
  if (!records_.contains(key)) make_room();
  local::ProgramRecord& record = records_[key];
  record.set_key(key);
  record.set_last_change(++changes_);
  changed_.insert(key);
  return record;
}

void ProgramRecords::add_missing(const local::ProgramRecords& records) {
  for (const local::ProgramRecord& record : records.records()) {
    make_room();
    records_.try_emplace(record.key(), record);
    changes_ = std::max(changes_, record.last_change());
  }
}

void ProgramRecords::take_tasks(const local::ProgramRecords& learned) {
  for (const local::ProgramRecord& record : learned.records())
    *change(record.key()).mutable_task() = record.task();
}

local::ProgramRecords ProgramRecords::take_changed() {
  constexpr int kMostAtOnce = 500;
  local::ProgramRecords taken;
  while (!changed_.empty() && taken.records_size() < kMostAtOnce)
    *taken.add_records() = records_.at(changed_.extract(changed_.begin()).value());
  return taken;
}

void ProgramRecords::put_back(const local::ProgramRecords& taken) {
  for (const local::ProgramRecord& record : taken.records())
    if (records_.contains(record.key())) changed_.insert(record.key());
}

// One large build has thousands of commands, and is not to displace everybody's programs.
void ProgramRecords::make_room() {
  if (records_.size() < kMostRecords) return;
  std::vector<std::tuple<std::uint64_t, std::uint64_t>> by_age;
  by_age.reserve(records_.size());
  for (const auto& [key, record] : records_)
    by_age.emplace_back(record.last_change() + (record.has_process() ? 100 * kMostRecords : 0),
                        key);
  std::ranges::sort(by_age);
  by_age.resize(kMostRecords / 4);
  for (const auto& [age, key] : by_age) {
    records_.erase(key);
    changed_.erase(key);
  }
}

}  // namespace drover
