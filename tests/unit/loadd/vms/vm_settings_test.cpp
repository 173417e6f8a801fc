#include "loadd/vms/vm_settings.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace drover::vm_settings_test {

using testing::ElementsAre;

std::vector<std::string> patterns(const char* value) {
  Options options = vm_options();
  const char* const argv[] = {"vmbalanced", "--config=/dev/null", "--vm", value};
  EXPECT_TRUE(options.parse(std::size(argv), argv));
  return vm_settings(options)->patterns;
}

TEST(VmSettings, CommasAndSemicolonsSeparateNamesButBlanksDoNot) {
  EXPECT_THAT(patterns("web1, db;mail,, old web ;"), ElementsAre("web1", "db", "mail", "old web"));
}

TEST(VmSettings, BackslashesAndBracketsKeepThemInAName) {
  EXPECT_THAT(patterns(R"(a\;b, c\,d, e\*)"), ElementsAre("a;b", "c,d", R"(e\*)"));
  EXPECT_THAT(patterns("web[1,2], a[, b; c]"), ElementsAre("web[1,2]", "a[", "b", "c]"));
}

}  // namespace drover::vm_settings_test
