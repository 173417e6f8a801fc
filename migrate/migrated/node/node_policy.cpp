#include "migrate/migrated/node/node_policy.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "common/durable_file.h"
#include "common/protocol.h"

namespace drover {
namespace {

using Json = nlohmann::json;

constexpr std::size_t kLongestFile = 4096;
constexpr char kStay[] = "stay";
constexpr char kSpare[] = "spare";
constexpr char kBlock[] = "block";
constexpr char kDrainingIn[] = "draining-in-boot";
constexpr char kSpeed[] = "speed";
constexpr char kPausedUntil[] = "paused-until";

bool has(const Json& file, const char* key, Json::value_t type) {
  return !file.contains(key) || file[key].type() == type;
}

}  // namespace

Result<NodePolicy> NodePolicy::load(std::string path, std::string boot,
                                    bool block_by_configuration) {
  NodePolicy policy(block_by_configuration);
  const auto text = read_small_file(path, kLongestFile);
  if (!text && text.error().code != ENOENT) return text.error();
  if (text) {
    const Json file = Json::parse(*text, nullptr, false);
    using Type = Json::value_t;
    if (!file.is_object() || !has(file, kStay, Type::boolean) ||
        !has(file, kSpare, Type::boolean) || !has(file, kBlock, Type::boolean) ||
        !has(file, kDrainingIn, Type::string) || !has(file, kSpeed, Type::number_float) ||
        !has(file, kPausedUntil, Type::number_unsigned))
      return malformed(path + ": damaged (remove it to use the configured policy)");
    policy.now_.stay = file.value(kStay, false);
    policy.now_.spare = file.value(kSpare, false);
    if (file.contains(kBlock)) policy.now_.block = file[kBlock].get<bool>();
    policy.now_.draining = file.value(kDrainingIn, "") == boot;
    policy.now_.speed = file.value(kSpeed, 0.0);
    policy.now_.paused_until = file.value(kPausedUntil, std::time_t{0});
  }
  policy.path_ = std::move(path);
  policy.boot_ = std::move(boot);
  return policy;
}

void NodePolicy::set_stay(bool stay) {
  now_.stay = stay;
  save();
}

void NodePolicy::set_spare(bool spare) {
  now_.spare = spare;
  if (spare) now_.stay = false;
  save();
}

void NodePolicy::set_block(bool block) {
  now_.block = block;
  if (!block) now_.draining = false;
  save();
}

void NodePolicy::drain() {
  now_.draining = true;
  save();
}

void NodePolicy::pause_until(std::time_t end) {
  now_.paused_until = end;
  save();
}

void NodePolicy::take_time(std::time_t now, const GuestHours& hours) {
  if (now_.paused_until != 0 && now >= now_.paused_until) pause_until(0);
  std::tm local{};
  is_off_hours_ = ::localtime_r(&now, &local) != nullptr && !hours.includes(local);
}

Status NodePolicy::set_speed(double speed) {
  if (!(speed >= 0 && speed <= kMostSpeed))
    return invalid_input(fmt::format("speed: must be between 0 and {:g}", kMostSpeed));
  now_.speed = speed;
  save();
  return {};
}

void NodePolicy::save() {
  if (path_.empty()) return;
  Json file = {{kStay, now_.stay}, {kSpare, now_.spare}};
  if (now_.block) file[kBlock] = *now_.block;
  if (now_.draining) file[kDrainingIn] = boot_;
  if (now_.speed > 0) file[kSpeed] = now_.speed;
  if (now_.paused_until != 0) file[kPausedUntil] = now_.paused_until;
  saved_ = write_durably(path_, file.dump() + "\n", 0600);
}

std::string unsaved_warning(const NodePolicy& policy) {
  return "the policy is in effect, but will not survive a restart until it can be saved: " +
         policy.saved().error().message();
}

}  // namespace drover
