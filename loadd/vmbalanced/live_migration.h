// One live migration of a VM. These functions block.
//
// It is peer-to-peer (https://libvirt.org/migration.html): the source's libvirt leads it to its
// end, or resumes the VM, whatever becomes of this program. Post-copy is never used, for then a
// broken link would lose the VM.
#pragma once

#include <chrono>
#include <stop_token>
#include <string>

#include "common/result.h"

namespace drover {

struct LiveMigration {
  /// It does not converge if its memory has been sent so many times. Xen tells nothing of that and
  /// cannot cancel; it stops the VM after five rounds instead.
  static constexpr unsigned kMostCopies = 3;
  static constexpr std::chrono::seconds kLongestStall{60};

  std::string uuid;
  std::string source_uri;
  std::string target_uri;
  bool tunnel = true;
  bool autostart = false;

  /// The VM's definition and its autostart flag move with it.
  Status run(const std::stop_token& stop) const;
  /// For one that an earlier process has started: cancels it, unless it has succeeded.
  Status cancel() const;

 private:
  Status find_outcome(const Error& error) const;
  Status finish() const;
};

}  // namespace drover
