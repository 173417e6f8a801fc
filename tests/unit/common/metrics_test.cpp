#include "common/metrics.h"

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <stdexcept>
#include <string>

#include "common/owned_fd.h"

namespace drover::metrics_test {
namespace {

const std::vector<MetricSpec> kSpecs = {
    {"drover_moves_total", MetricKind::kCounter, "Moves."},
    {"drover_jobs", MetricKind::kGauge, "Jobs by state."},
    {"drover_freeze_seconds", MetricKind::kHistogram, "Freezes.", {0.1, 1}},
};

bool has_line(const std::string& text, const std::string& line) {
  return ("\n" + text).find("\n" + line + "\n") != std::string::npos;
}

/// What `http://127.0.0.1:port/metrics` says, head and all.
std::string fetch(std::uint16_t port) {
  const OwnedFd fd(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  if (::connect(fd.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) < 0)
    return "";
  const std::string request = "GET /metrics HTTP/1.0\r\n\r\n";
  if (::send(fd.get(), request.data(), request.size(), MSG_NOSIGNAL) < 0) return "";
  std::string answer;
  char part[4096];
  for (ssize_t n; (n = ::read(fd.get(), part, sizeof part)) > 0;)
    answer.append(part, static_cast<std::size_t>(n));
  return answer;
}

TEST(Metrics, WhatIsDeclaredIsThereBeforeAnythingHappened) {
  const std::string text = Metrics(kSpecs).text();
  for (const char* line : {"# TYPE drover_moves_total counter", "# TYPE drover_jobs gauge",
                           "# TYPE drover_freeze_seconds histogram"})
    EXPECT_TRUE(has_line(text, line)) << line << "\n" << text;
}

TEST(Metrics, CountersAddUpByLabels) {
  Metrics metrics(kSpecs);
  metrics.add("drover_moves_total", 1, {{"outcome", "ok"}});
  metrics.add("drover_moves_total", 2, {{"outcome", "ok"}});
  metrics.add("drover_moves_total", 1, {{"outcome", "failed"}});
  EXPECT_TRUE(has_line(metrics.text(), "drover_moves_total{outcome=\"ok\"} 3")) << metrics.text();
  EXPECT_TRUE(has_line(metrics.text(), "drover_moves_total{outcome=\"failed\"} 1"));
}

TEST(Metrics, BucketsOfAHistogramHoldAllThatIsNotLarger) {
  Metrics metrics(kSpecs);
  for (const double seconds : {0.05, 0.1, 0.5, 7.0})
    metrics.observe("drover_freeze_seconds", seconds);
  const std::string text = metrics.text();
  for (const char* line :
       {"drover_freeze_seconds_bucket{le=\"0.1\"} 2", "drover_freeze_seconds_bucket{le=\"1\"} 3",
        "drover_freeze_seconds_bucket{le=\"+Inf\"} 4", "drover_freeze_seconds_count 4",
        "drover_freeze_seconds_sum 7.65"})
    EXPECT_TRUE(has_line(text, line)) << line << "\n" << text;
}

TEST(Metrics, ANameThatWasNotDeclaredIsAProgrammingError) {
  Metrics metrics(kSpecs);
  EXPECT_THROW(metrics.add("drover_movs_total", 1), std::logic_error);
  EXPECT_THROW(metrics.observe("drover_jobs", 1), std::logic_error);
}

TEST(MetricsServer, ServesThemOnLoopback) {
  Metrics metrics(kSpecs);
  const auto server = MetricsServer::open(metrics, 0);
  ASSERT_TRUE(server) << server.error().message();
  ASSERT_NE(server->port(), 0);
  metrics.set("drover_jobs", 7, {{"state", "home"}});
  const std::string answer = fetch(server->port());
  EXPECT_EQ(answer.rfind("HTTP/1.1 200", 0), 0U) << answer;
  EXPECT_NE(answer.find("drover_jobs{state=\"home\"} 7\n"), std::string::npos) << answer;
}

TEST(MetricsServer, ATakenPortIsAnErrorAndNotTheEnd) {
  const Metrics metrics(kSpecs);
  const auto first = MetricsServer::open(metrics, 0);
  ASSERT_TRUE(first) << first.error().message();
  const auto second = MetricsServer::open(metrics, first->port());
  EXPECT_FALSE(second);
  EXPECT_EQ(serve_metrics(metrics, first->port()), nullptr);
  EXPECT_EQ(serve_metrics(metrics, 0), nullptr);
  EXPECT_NE(fetch(first->port()), "");
}

}  // namespace
}  // namespace drover::metrics_test
