#include "tools/job_verdict.h"

#include <gtest/gtest.h>

namespace drover::job_verdict_test {

/// Of a job of 10 s that has used a quarter of 16 CPUs.
std::string verdict(std::uint64_t least_s, std::uint64_t alone_s, std::uint64_t most_s) {
  constexpr std::uint64_t kSecond = 1'000'000'000;
  local::JobReport report;
  report.set_elapsed_ns(10 * kSecond);
  report.set_cluster_cpu_ns(160 * kSecond);
  report.set_used_cpu_ns(40 * kSecond);
  report.set_least_alone_ns(least_s * kSecond);
  report.set_alone_ns(alone_s * kSecond);
  report.set_most_alone_ns(most_s * kSecond);
  const std::string words = verdict_in_words(report), head = "used 25 % of the cluster's 16 CPUs";
  return words.starts_with(head) ? words.substr(head.size()) : words;
}

TEST(JobVerdict, SaysNoMoreThanTheBoundsShow) {
  EXPECT_EQ(verdict(19, 20, 21), "; 2.0 times as fast as at home alone");
  EXPECT_EQ(verdict(10, 10, 10), "; about as fast as at home alone");
  EXPECT_EQ(verdict(7, 7, 8), "; lost time: at home alone it would have taken about 7.0 s");
  EXPECT_EQ(verdict(15, 0, 30), "; at least 1.5 times as fast as at home alone");
  EXPECT_EQ(verdict(1, 0, 4), "; lost time: at home alone it would have taken at most 4.0 s");
  EXPECT_EQ(verdict(5, 0, 15), "; may have been faster at home alone");
  EXPECT_EQ(verdict(0, 0, 0), "");
}

}  // namespace drover::job_verdict_test
