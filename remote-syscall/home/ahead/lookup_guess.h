// What may follow a lookup that no run has made before, by two habits that this run has shown: to
// ask two things about one path, and to look for one name in one directory after another.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "remote-syscall/ahead/lookup.h"

namespace drover {

class LookupGuess {
 public:
  /// The program has made a lookup.
  void note(const Lookup& lookup);
  std::vector<Lookup> after(const Lookup& lookup) const;

 private:
  Lookup last_;
  std::string last_sought_;                    // the path of the last open or stat
  std::map<Lookup::Kind, Lookup> companions_;  // what was asked next about the same path
  std::map<std::string, std::string, std::less<>> next_directories_;
};

}  // namespace drover
