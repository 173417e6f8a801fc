// The words and figures of a Decision. They are for people: no code goes by them.
#pragma once

#include <map>
#include <string>

#include "loadd/placement/decision.h"

namespace drover {

/// The decision was made of `job` by `chooser`, whose places have not changed since.
class DecisionText {
 public:
  /// All four outlive it.
  DecisionText(const Decision& decision, const MovableJob& job, const Chooser& chooser,
               const PlacementSettings& settings)
      : decision_(decision), job_(job), chooser_(chooser), settings_(settings) {}

  /// For the history of moves and a job's report, as in "it uses little CPU time".
  /// Where no node takes the process, or its moves have failed, the reason is that obstacle's.
  Why why() const;
  /// For mosctl explain, with the times that were compared. It is a sentence without its subject,
  /// as in "stays on n1: ...".
  std::string verdict() const;
  /// Those that were compared, by their names in JSON.
  std::map<std::string, double> figures() const;

 private:
  std::string words() const;
  std::string reason_of_step(const Chooser::Step& step) const;
  std::string reason_to_move(const Place& from, const Place& to) const;
  std::string comparison() const;

  const Decision& decision_;
  const MovableJob& job_;
  const Chooser& chooser_;
  const PlacementSettings& settings_;
};

/// For the history, of a process that leaves at its exec.
Why why_at_exec(const JobFigures& job);

}  // namespace drover
