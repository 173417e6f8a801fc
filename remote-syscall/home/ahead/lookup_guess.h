// What may follow a lookup that no run has made before: what followed similar ones in this run,
// with the new name in place of theirs. So it learns search paths, and which files belong together.
#pragma once

#include <deque>
#include <vector>

#include "remote-syscall/ahead/lookup.h"

namespace drover {

class LookupGuess {
 public:
  /// The program has made a lookup.
  void note(const Lookup& lookup);
  std::vector<Lookup> after(const Lookup& lookup) const;

 private:
  std::vector<std::size_t> most_similar(const Lookup& lookup) const;
  void imitate(std::size_t model, const Lookup& lookup, std::vector<Lookup>& guesses) const;

  std::deque<Lookup> recent_;
};

}  // namespace drover
