#include "common/units.h"

#include <gtest/gtest.h>

namespace drover::units_test {
namespace {

TEST(Units, DurationsAreSumsOfNumbersWithUnits) {
  using Seconds = std::chrono::duration<double>;
  for (const auto& [text, seconds] : {std::pair("90", 90.0), std::pair("0.5", 0.5),
                                      std::pair("1h30m", 5400.0), std::pair("1d3.5h4s", 99004.0)})
    EXPECT_EQ(parse_duration(text), Seconds(seconds)) << text;
  for (const char* text : {"", "0", "-1", "h", "1h30", "2 h", "1e3", "1..2", "inf", "99999999999w"})
    EXPECT_FALSE(parse_duration(text)) << text;
}

TEST(Units, SizesAreMebibytesOrHaveAUnit) {
  for (const auto& [text, mebibytes] :
       {std::pair("600", 600U), std::pair("600M", 600U), std::pair("1.5g", 1536U),
        std::pair("8GB", 8192U), std::pair("8GiB", 8192U), std::pair("1k", 1U)})
    EXPECT_EQ(parse_memory_size(text), std::uint64_t{mebibytes} << 20) << text;
  for (const char* text : {"", "0", "G", "-1G", "8 G", "8X", "8GG", "1,5G", "1025T"})
    EXPECT_FALSE(parse_memory_size(text)) << text;
}

}  // namespace
}  // namespace drover::units_test
