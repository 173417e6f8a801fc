#include "migrate/migrated/node/drain_waiters.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace drover {
namespace {

constexpr std::chrono::milliseconds kLook{50};
constexpr std::size_t kMostNamed = 10;

Error still_there(const std::vector<std::string>& words) {
  std::string text = fmt::format("{} left", words.size());
  for (std::size_t i = 0; i < std::min(words.size(), kMostNamed); ++i)
    text += (i == 0 ? ": " : "; ") + words[i];
  if (words.size() > kMostNamed) text += "; and others";
  return refusal(text);
}

}  // namespace

void DrainWaiters::await(LocalServer::Answer answer) {
  const auto now = EventLoop::Clock::now();
  if (waiting_.empty()) changed_ = now;
  const Remaining all = remaining_();
  waiting_.push_back({std::move(answer), now + patience_for(all.bytes, all.words.size())});
  look();
}

void DrainWaiters::call_off(const std::string& why) {
  answer_if([](const Waiting&) { return true; }, refusal(why));
}

void DrainWaiters::look() {
  const Remaining remaining = remaining_();
  if (remaining.words.empty()) {
    local::Reply reply;
    reply.mutable_done();
    return answer_if([](const Waiting&) { return true; }, LocalServer::Replies{std::move(reply)});
  }
  const auto now = EventLoop::Clock::now();
  if (remaining.moving || remaining.words.size() != seen_) changed_ = now;
  seen_ = remaining.words.size();
  const bool stands_still = now - changed_ > kStandstill;
  answer_if([&](const Waiting& one) { return stands_still || now > one.deadline; },
            still_there(remaining.words));
}

/// Looks again in a moment if somebody still waits.
void DrainWaiters::answer_if(const std::function<bool(const Waiting&)>& due,
                             const Result<LocalServer::Replies>& outcome) {
  look_again_.reset();
  for (Waiting& one : std::exchange(waiting_, {})) {
    if (due(one))
      one.answer(outcome);
    else
      waiting_.push_back(std::move(one));
  }
  if (!waiting_.empty()) look_again_ = loop_.after(kLook, [this] { look(); });
}

}  // namespace drover
