// What kind of machine this is.
#pragma once

#include <string>
#include <string_view>

#include "loadd/node_vector.h"
#include "loadd/sensors/kernel_files.h"

namespace drover {

/// `hypervisor` is what hypervisor_signature() gives: of a Xen guest whose hardware is emulated as
/// a whole (HVM) xen-domu-pvh is said as well.
Virtualization find_virtualization(const KernelFiles& files, std::string_view hypervisor);

/// The twelve characters by which a hypervisor makes itself known to its guests (CPUID leaf
/// 0x40000000), without zeros at their end; empty if the CPU knows of none. KVM and Xen
/// can pose as Hyper-V, and then have their own 0x100 leaves further on (hypervisor_cpuid_base in
/// the kernel).
std::string hypervisor_signature();

/// As libvirt writes it; empty if this is no VM, or does not know. Only root may read the
/// firmware's.
std::string own_vm_uuid(const KernelFiles& files, Virtualization kind);

/// The name that Hyper-V gives its guests, anew after a migration; empty without hv_kvp_daemon. The
/// file's format is that of tools/hv/hv_kvp_daemon.c in the kernel.
std::string hyper_v_host(const KernelFiles& files);

}  // namespace drover
