#include "loadd/sensors/virtualization.h"

#include <cpuid.h>

#include <array>
#include <cstring>
#include <utility>

#include "loadd/sensors/node_cgroups.h"

namespace drover {
namespace {

// Bit of /sys/hypervisor/properties/features (include/xen/interface/features.h).
constexpr std::uint64_t kXenFeatureDom0 = 1U << 11;

constexpr std::string_view kHyperVSignature = "Microsoft Hv";
constexpr std::array<std::pair<std::string_view, Virtualization>, 5> kSignatures{{
    {kHyperVSignature, Virtualization::kHyperV},
    {"KVMKVMKVM", Virtualization::kKvm},
    {"TCGTCGTCGTCG", Virtualization::kQemu},
    {"VMwareVMware", Virtualization::kVmware},
    {"XenVMMXenVMM", Virtualization::kXenPvh},
}};

// Where the hypervisor does not say who it is, the firmware may: sys_vendor and product_name.
constexpr std::array<std::pair<std::string_view, Virtualization>, 6> kFirmware{{
    {"VMware", Virtualization::kVmware},
    {"Xen", Virtualization::kXenPvh},
    {"KVM", Virtualization::kKvm},
    {"Google Compute Engine", Virtualization::kKvm},
    {"Amazon EC2", Virtualization::kKvm},
    {"QEMU", Virtualization::kQemu},
}};

bool is_dom0(const KernelFiles& files) {
  const std::string features =
      files.read_short("/sys/hypervisor/properties/features");  // hexadecimal
  if (!features.empty()) return std::strtoull(features.c_str(), nullptr, 16) & kXenFeatureDom0;
  return files.read_short("/proc/xen/capabilities").find("control_d") != std::string::npos;
}

Virtualization xen_kind(const KernelFiles& files) {
  if (is_dom0(files)) return Virtualization::kXenDom0;
  const std::string type = files.read_short("/sys/hypervisor/guest_type");
  return type.starts_with("PV\n") || type == "PV" ? Virtualization::kXenPv
                                                  : Virtualization::kXenPvh;
}

std::string signature_at(std::uint32_t leaf) {
  std::uint32_t highest = 0;
  std::array<std::uint32_t, 3> words{};
  __cpuid(leaf, highest, words[0], words[1], words[2]);
  std::array<char, sizeof words + 1> text{};
  std::memcpy(text.data(), words.data(), sizeof words);
  return text.data();
}

}  // namespace

Virtualization find_virtualization(const KernelFiles& files, std::string_view hypervisor) {
  if (in_container(files)) return Virtualization::kContainer;
  if (files.read_short("/sys/hypervisor/type").starts_with("xen") ||
      files.exists("/proc/xen/capabilities"))
    return xen_kind(files);
  const std::string cpuinfo = files.read_short("/proc/cpuinfo");
  if (cpuinfo.find("User Mode Linux") != std::string::npos) return Virtualization::kUml;

  for (const auto& [signature, kind] : kSignatures)
    if (hypervisor == signature) return kind;
  const std::string flags(after(cpuinfo, "flags"));
  if (hypervisor.empty() && (flags + " ").find(" hypervisor ") == std::string::npos)
    return Virtualization::kNone;
  const std::string firmware = files.read_short("/sys/class/dmi/id/sys_vendor") +
                               files.read_short("/sys/class/dmi/id/product_name");
  for (const auto& [name, kind] : kFirmware)
    if (firmware.find(name) != std::string::npos) return kind;
  return Virtualization::kOther;
}

std::string hypervisor_signature() {
  constexpr std::uint32_t kHypervisorPresent = 1U << 31;
  constexpr std::uint32_t kHypervisorLeaf = 0x4000'0000;
  std::uint32_t a = 0;
  std::uint32_t b = 0;
  std::uint32_t c = 0;
  std::uint32_t d = 0;
  if (!__get_cpuid(1, &a, &b, &c, &d) || !(c & kHypervisorPresent)) return "";
  std::string first = signature_at(kHypervisorLeaf);
  if (first != kHyperVSignature) return first;
  std::string second = signature_at(kHypervisorLeaf + 0x100);
  for (const auto& [signature, kind] : kSignatures)
    if (second == signature) return second;
  return first;
}

std::string own_vm_uuid(const KernelFiles& files, Virtualization kind) {
  if (kind == Virtualization::kNone || kind == Virtualization::kXenDom0) return "";
  const bool is_xen = kind == Virtualization::kXenPv || kind == Virtualization::kXenPvh;
  const std::string line =
      files.read_short(is_xen ? "/sys/hypervisor/uuid" : "/sys/class/dmi/id/product_uuid");
  return line.substr(0, line.find('\n'));
}

std::string hyper_v_host(const KernelFiles& files) {
  constexpr std::size_t kKeyBytes = 512, kValueBytes = 2048, kRecordBytes = kKeyBytes + kValueBytes;
  const std::string pool = files.read("/var/lib/hyperv/.kvp_pool_3");
  const auto field = [&](std::size_t at, std::size_t bytes) {
    return pool.substr(at, std::min(bytes, pool.find('\0', at) - at));
  };
  for (std::size_t at = 0; at + kRecordBytes <= pool.size(); at += kRecordBytes)
    if (field(at, kKeyBytes) == "PhysicalHostName") return field(at + kKeyBytes, kValueBytes);
  return "";
}

}  // namespace drover
