#include "loadd/vmbalanced/vm_details.h"

#include <cstdlib>

#include "loadd/vms/vm_disks.h"

namespace drover {
namespace {

/// Disks and media come and go while a VM runs, so this is asked each time. The definition for its
/// next start moves with it, and may have other disks.
Status check_disks_of(virDomain* domain, const VmSettings& settings) {
  for (const unsigned flags : {0U, unsigned{VIR_DOMAIN_XML_INACTIVE}}) {
    char* const text = virDomainGetXMLDesc(domain, flags);
    if (text == nullptr) return libvirt::last_error();
    const std::string xml = text;
    std::free(text);
    DROVER_CHECK(check_vm_disks(xml, settings));
  }
  return {};
}

}  // namespace

VmDetails::Answer VmDetails::ask(virDomain* domain, const std::string& uuid, bool may_migrate) {
  const bool is_named = settings_.names(virDomainGetName(domain));
  if (!is_named && !may_migrate) return {};
  std::erase_if(late_, [](const auto& one) {
    return one.second.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
  });
  if (!late_.contains(uuid) && virDomainRef(domain) == 0) {
    auto answer = std::async(std::launch::async, [own = libvirt::Domain(domain),
                                                  &settings = settings_, is_named, may_migrate] {
      return Answer{may_migrate && libvirt::has_job(own.get()),
                    is_named ? check_disks_of(own.get(), settings) : Status()};
    });
    if (answer.wait_for(kPatience) == std::future_status::ready) return answer.get();
    late_.emplace(uuid, std::move(answer));
  }
  return {may_migrate, unreachable("libvirt does not answer about it: see virsh domcontrol")};
}

}  // namespace drover
