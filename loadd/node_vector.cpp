#include "loadd/node_vector.h"

#include <cstring>

#include "common/sha256.h"

namespace drover {

std::uint64_t id_of_name(std::string_view name) {
  if (name.empty()) return 0;
  std::uint64_t id = 0;
  std::memcpy(&id, sha256(as_bytes(name)).data(), sizeof id);
  return id;
}

std::uint32_t zone_bits(std::string_view zone) {
  const std::uint64_t id = id_of_name(zone);
  return 1U << id % 32 | 1U << (id >> 8) % 32 | 1U << (id >> 16) % 32;
}

std::string_view virtualization_name(Virtualization kind) {
  switch (kind) {
    case Virtualization::kNone:
      return "none";
    case Virtualization::kXenDom0:
      return "xen-dom0";
    case Virtualization::kXenPv:
      return "xen-domu-pv";
    case Virtualization::kXenPvh:
      return "xen-domu-pvh";
    case Virtualization::kKvm:
      return "kvm";
    case Virtualization::kQemu:
      return "qemu";
    case Virtualization::kVmware:
      return "vmware";
    case Virtualization::kUml:
      return "uml";
    case Virtualization::kContainer:
      return "container";
    case Virtualization::kOther:
      return "other";
    case Virtualization::kHyperV:
      return "hyper-v";
  }
  return "?";
}

}  // namespace drover
