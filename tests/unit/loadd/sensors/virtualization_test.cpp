#include "loadd/sensors/virtualization.h"

#include <gtest/gtest.h>

#include "tests/unit/kernel_tree.h"

namespace drover::virtualization_test {
namespace {

constexpr char kHypervisorBit[] =
    "vendor_id\t: GenuineIntel\nflags\t\t: fpu vme hypervisor lahf_lm\n";
constexpr char kNoHypervisorBit[] = "vendor_id\t: GenuineIntel\nflags\t\t: fpu vme lahf_lm\n";

class VirtualizationTest : public ::testing::Test {
 protected:
  Virtualization found(std::string_view signature = "") const {
    return find_virtualization(KernelFiles(tree_.root()), signature);
  }
  void firmware(const std::string& vendor, const std::string& product) const {
    tree_.write("sys/class/dmi/id/sys_vendor", vendor + "\n");
    tree_.write("sys/class/dmi/id/product_name", product + "\n");
  }
  KernelTree tree_;
};

TEST_F(VirtualizationTest, AMachineOfItsOwn) {
  tree_.write("proc/cpuinfo", kNoHypervisorBit);
  tree_.link("proc/self/ns/pid", "pid:[4026531836]");
  firmware("Dell Inc.", "PowerEdge R640");
  EXPECT_EQ(found(), Virtualization::kNone);
}

TEST_F(VirtualizationTest, XensDomains) {
  tree_.write("proc/cpuinfo", kHypervisorBit);
  tree_.write("sys/hypervisor/type", "xen\n");
  tree_.write("sys/hypervisor/guest_type", "PV\n");
  tree_.write("sys/hypervisor/properties/features", "00000705\n");
  EXPECT_EQ(found("XenVMMXenVMM"), Virtualization::kXenPv);
  tree_.write("sys/hypervisor/guest_type", "PVH\n");
  EXPECT_EQ(found("XenVMMXenVMM"), Virtualization::kXenPvh);
  tree_.write("sys/hypervisor/properties/features", "00000f05\n");
  EXPECT_EQ(found("XenVMMXenVMM"), Virtualization::kXenDom0);
}

TEST_F(VirtualizationTest, Dom0ByWhatItMayDo) {
  tree_.write("sys/hypervisor/type", "xen\n");
  tree_.write("sys/hypervisor/guest_type", "PV\n");
  tree_.write("proc/xen/capabilities", "control_d\n");
  EXPECT_EQ(found(), Virtualization::kXenDom0);
  tree_.write("proc/xen/capabilities", "");
  EXPECT_EQ(found(), Virtualization::kXenPv);
}

TEST_F(VirtualizationTest, HypervisorsThatSayWhoTheyAre) {
  tree_.write("proc/cpuinfo", kHypervisorBit);
  EXPECT_EQ(found("KVMKVMKVM"), Virtualization::kKvm);
  EXPECT_EQ(found("TCGTCGTCGTCG"), Virtualization::kQemu);
  EXPECT_EQ(found("VMwareVMware"), Virtualization::kVmware);
  EXPECT_EQ(found("Microsoft Hv"), Virtualization::kHyperV);
  EXPECT_EQ(found("bhyve bhyve "), Virtualization::kOther);
}

TEST_F(VirtualizationTest, ByTheFirmwareWhereTheyDoNot) {
  tree_.write("proc/cpuinfo", kHypervisorBit);
  firmware("VMware, Inc.", "VMware Virtual Platform");
  EXPECT_EQ(found(), Virtualization::kVmware);
  firmware("QEMU", "KVM Virtual Machine");
  EXPECT_EQ(found(), Virtualization::kKvm);
  firmware("QEMU", "Standard PC (i440FX + PIIX, 1996)");
  EXPECT_EQ(found(), Virtualization::kQemu);
  firmware("Xen", "HVM domU");
  EXPECT_EQ(found(), Virtualization::kXenPvh);
}

TEST_F(VirtualizationTest, UserModeLinux) {
  tree_.write("proc/cpuinfo", "processor\t: 0\nvendor_id\t: User Mode Linux\nmodel name\t: UML\n");
  EXPECT_EQ(found(), Virtualization::kUml);
}

TEST_F(VirtualizationTest, AContainerWhateverItsMachineIs) {
  tree_.write("proc/cpuinfo", kHypervisorBit);
  tree_.link("proc/self/ns/pid", "pid:[4026532244]");
  EXPECT_EQ(found("KVMKVMKVM"), Virtualization::kContainer);
}

}  // namespace
}  // namespace drover::virtualization_test
