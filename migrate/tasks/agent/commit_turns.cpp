#include "migrate/tasks/agent/commit_turns.h"

#include <algorithm>
#include <climits>

#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

using wire::Effect;

/// Whether one of `paths` is among `others`, or lies in one of them.
bool has_one_within(const std::set<std::string_view>& paths,
                    const std::set<std::string_view>& others) {
  return std::ranges::any_of(paths, [&](std::string_view path) {
    for (path = path.substr(0, PATH_MAX); path.starts_with('/'); path = directory_of(path))
      if (others.contains(path)) return true;
    return false;
  });
}

}  // namespace

CommitTurns::Turn::Turn(CommitTurns& turns, const wire::Log& log)
    : turns_(turns), log_(log), lock_(turns.mutex_) {
  turns.has_resumed_.wait(lock_, [this] {
    return std::ranges::none_of(turns_.aside_,
                                [this](Turn* other) { return could_disturb(*other); });
  });
}

// Those who are woken get the lock only when this one is done, or steps aside again.
bool CommitTurns::Turn::step_aside(const std::function<bool()>& wait) {
  const auto place = turns_.aside_.insert(turns_.aside_.end(), this);
  lock_.unlock();
  const bool result = wait();
  const int error = errno;
  lock_.lock();
  turns_.aside_.erase(place);
  turns_.has_resumed_.notify_all();
  errno = error;
  return result;
}

const CommitTurns::Turn::Footprint& CommitTurns::Turn::footprint() {
  if (footprint_) return *footprint_;
  Footprint& made = footprint_.emplace(Footprint());
  for (const Effect& claim : log_.claims()) made.changed.insert(claim.path());
  for (const Effect& effect : log_.effects()) {
    made.writes_inherited = made.writes_inherited || effect.kind() == Effect::OUTPUT;
    if (effect.path().empty() || effect.kind() == Effect::STAMP) continue;
    (effect.kind() == Effect::SYNC ? made.relied_on : made.changed).insert(effect.path());
    if (effect.kind() == Effect::LINK || effect.kind() == Effect::RENAME)
      made.changed.insert(effect.data());
    made.changes_in_place = made.changes_in_place || effect.kind() == Effect::OPEN;
  }
  for (const wire::Fact& fact : log_.facts()) {
    if (fact.effects_before() == 0) continue;
    made.relied_on.insert(fact.path());
    made.relies_on_content = true;
  }
  return made;
}

// A file that is changed in place may have another name, by which the other one knows it.
bool CommitTurns::Turn::could_disturb(Turn& other) {
  const Footprint &ours = footprint(), &theirs = other.footprint();
  const auto overtakes = [](const Footprint& one, const Footprint& second) {
    return has_one_within(second.changed, one.changed) ||
           has_one_within(second.relied_on, one.changed) ||
           (one.changes_in_place && second.changes_in_place) ||
           ((one.changes_in_place || one.writes_inherited) && second.relies_on_content);
  };
  return overtakes(ours, theirs) || overtakes(theirs, ours) ||
         std::ranges::any_of(log_.facts(), [&](const wire::Fact& fact) {
           return theirs.changed.contains(fact.path());
         });
}

}  // namespace drover::tasks
