#include "common/placement/script_key.h"

#include <gtest/gtest.h>

#include "common/text.h"

namespace drover::script_key_test {

std::uint64_t key_of(std::string_view line) {
  const std::vector<std::string> words = split_words(line);
  return script_key(words.front(), words);
}

TEST(ScriptKey, TellsScriptsAndModulesApart) {
  EXPECT_NE(key_of("python3 fit.py"), key_of("python3 -m ipykernel_launcher -f kernel.json"));
  EXPECT_NE(key_of("python3 -W ignore fit.py"), key_of("python3 -W ignore plot.py"));
  EXPECT_NE(key_of("java -cp lib Fit"), key_of("java -cp lib Plot"));
  EXPECT_NE(key_of("R --no-echo --file=fit.R"), key_of("R --no-echo --file=plot.R"));
}

TEST(ScriptKey, IgnoresOptionsArgumentsAndDigits) {
  EXPECT_EQ(key_of("python3.11 -u -X dev part1.py a"), key_of("python3.11 part22.py b"));
}

TEST(ScriptKey, IsZeroOnlyIfNothingIsKnown) {
  EXPECT_NE(key_of("perl"), 0U);
  EXPECT_NE(key_of("perl -I"), 0U);
  EXPECT_EQ(key_of("cc1plus a.cpp"), 0U);
  EXPECT_EQ(key_of("sha256sum file"), 0U);
  EXPECT_EQ(script_key("perl", {}), 0U);
}

}  // namespace drover::script_key_test
