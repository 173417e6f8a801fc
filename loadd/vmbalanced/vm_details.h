// What libvirt tells of a VM only under its job lock (virDomainObjBeginJob in
// src/conf/virdomainjob.c). A QEMU that hangs on its disk holds that, and each such call then waits
// for 30 s or for ever. So no sample waits long for them.
#pragma once

#include <chrono>
#include <future>
#include <string>
#include <unordered_map>

#include "loadd/vmbalanced/libvirt.h"
#include "loadd/vms/vm_settings.h"

namespace drover {

class VmDetails {
 public:
  static constexpr std::chrono::seconds kPatience{2};

  struct Answer {
    bool has_job = false;
    Status disks;  ///< as check_vm_disks finds them
  };

  /// `settings` have to outlive it.
  explicit VmDetails(const VmSettings& settings) : settings_(settings) {}

  /// Asks for its disks if it is named, and for its job if it `may_migrate`. Without an answer in
  /// time, it is taken to have such a job, and its disks are not known.
  Answer ask(virDomain* domain, const std::string& uuid, bool may_migrate);

 private:
  const VmSettings& settings_;
  std::unordered_map<std::string, std::future<Answer>> late_;  // by UUID
};

}  // namespace drover
