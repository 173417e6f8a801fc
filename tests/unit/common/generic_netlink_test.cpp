#include "common/generic_netlink.h"

#include <gtest/gtest.h>
#include <linux/genetlink.h>
#include <netlink/attr.h>

#include <set>

namespace drover::generic_netlink_test {
namespace {

// The family that every kernel has: it tells of the others.
constexpr const char* kFamilies = "nlctrl";

Result<NetlinkAnswer> ask_for(GenericNetlink& kernel, const char* family) {
  return kernel.ask(CTRL_CMD_GETFAMILY, [&](nl_msg& question) {
    nla_put_string(&question, CTRL_ATTR_FAMILY_NAME, family);
  });
}

Result<GenericNetlink> connect_to(const std::string& family, std::uint8_t version) {
  DROVER_TRY(GenericNetlink link, GenericNetlink::open(family, version));
  DROVER_CHECK(link.find());
  return link;
}

TEST(GenericNetlink, AnswersWithAttributes) {
  auto kernel = connect_to(kFamilies, 1);
  ASSERT_TRUE(kernel) << kernel.error().message();
  const auto answer = ask_for(*kernel, kFamilies);
  ASSERT_TRUE(answer) << answer.error().message();
  const nlattr* const id = answer->find(CTRL_ATTR_FAMILY_ID);
  ASSERT_NE(id, nullptr);
  EXPECT_EQ(nla_get_u16(id), GENL_ID_CTRL);
  EXPECT_EQ(answer->find(CTRL_ATTR_FAMILY_NAME + 100), nullptr);
  EXPECT_FALSE(answer->number(CTRL_ATTR_FAMILY_ID)) << "it is no 64-bit number";
}

TEST(GenericNetlink, SaysWhatTheKernelRefuses) {
  auto kernel = connect_to(kFamilies, 1);
  ASSERT_TRUE(kernel);
  const auto answer = ask_for(*kernel, "no_such_family");
  ASSERT_FALSE(answer);
  EXPECT_EQ(answer.error().code, ENOENT);
  EXPECT_TRUE(ask_for(*kernel, kFamilies)) << "and goes on";
}

TEST(GenericNetlink, GivesEveryEntryOfAList) {
  auto kernel = connect_to(kFamilies, 1);
  ASSERT_TRUE(kernel);
  const auto families = kernel->dump(CTRL_CMD_GETFAMILY);
  ASSERT_TRUE(families) << families.error().message();
  std::set<std::string> names;
  for (const NetlinkAnswer& family : *families)
    for (const nlattr* name : family.all(CTRL_ATTR_FAMILY_NAME)) names.insert(nla_get_string(name));
  EXPECT_TRUE(names.contains(kFamilies));
  EXPECT_EQ(names.size(), families->size());
  EXPECT_TRUE(ask_for(*kernel, kFamilies)) << "and nothing of it is left";
}

TEST(GenericNetlink, KeepsAnswersAndRefusalsUntilTheyAreTaken) {
  auto kernel = connect_to(kFamilies, 1);
  ASSERT_TRUE(kernel);
  ASSERT_TRUE(kernel->post(CTRL_CMD_GETFAMILY, [](nl_msg&) {}));
  ASSERT_TRUE(kernel->post(CTRL_CMD_GETFAMILY, [](nl_msg& question) {
    nla_put_string(&question, CTRL_ATTR_FAMILY_NAME, kFamilies);
  }));
  EXPECT_EQ(kernel->take().error().code, EINVAL);
  EXPECT_NE(kernel->take()->find(CTRL_ATTR_FAMILY_ID), nullptr);
  EXPECT_EQ(kernel->take().error().code, EAGAIN);
}

TEST(GenericNetlink, KnowsWhatTheKernelDoesNotHave) {
  const auto kernel = connect_to("no_such_family", 1);
  ASSERT_FALSE(kernel);
  EXPECT_EQ(kernel.error().code, ENOENT);
}

}  // namespace
}  // namespace drover::generic_netlink_test
