#include "common/metrics.h"

#include <arpa/inet.h>
#include <prometheus/exposer.h>
#include <prometheus/text_serializer.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <stop_token>
#include <thread>

#include "common/crash_report.h"
#include "common/log.h"
#include "common/owned_fd.h"

namespace drover {
namespace {

struct Family {
  MetricSpec spec;
  std::map<MetricLabels, double> values;
  // Of a histogram.
  std::vector<std::uint64_t> counts;  // by bound
  std::uint64_t observed = 0;
  double sum = 0;
};

/// Connects to the loopback port, and hangs up.
void knock(std::uint16_t port) {
  const OwnedFd fd(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  static_cast<void>(
      ::connect(fd.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address));
}

prometheus::ClientMetric sample_of(const MetricLabels& labels, MetricKind kind, double value) {
  prometheus::ClientMetric metric;
  for (const auto& [name, text] : labels) metric.label.push_back({name, text});
  (kind == MetricKind::kCounter ? metric.counter.value : metric.gauge.value) = value;
  return metric;
}

prometheus::ClientMetric histogram_of(const Family& family) {
  prometheus::ClientMetric metric;
  metric.histogram.sample_count = family.observed;
  metric.histogram.sample_sum = family.sum;
  std::uint64_t up_to = 0;
  for (std::size_t i = 0; i < family.counts.size(); ++i)
    metric.histogram.bucket.push_back({up_to += family.counts[i], family.spec.bounds[i]});
  return metric;
}

prometheus::MetricFamily describe(const Family& family) {
  prometheus::MetricFamily out;
  out.name = family.spec.name;
  out.help = family.spec.help;
  if (family.spec.kind == MetricKind::kHistogram) {
    out.type = prometheus::MetricType::Histogram;
    out.metric.push_back(histogram_of(family));
    return out;
  }
  const bool counter = family.spec.kind == MetricKind::kCounter;
  out.type = counter ? prometheus::MetricType::Counter : prometheus::MetricType::Gauge;
  for (const auto& [labels, value] : family.values)
    out.metric.push_back(sample_of(labels, family.spec.kind, value));
  return out;
}

}  // namespace

class Metrics::Book : public prometheus::Collectable {
 public:
  explicit Book(const std::vector<MetricSpec>& specs) {
    for (const MetricSpec& spec : specs) {
      Family& family = families_[spec.name];
      family.spec = spec;
      family.counts.resize(spec.bounds.size());
    }
  }

  /// Calls `change` with the family of that name.
  template <typename Change>
  void with(std::string_view name, bool histogram, Change change) {
    const std::lock_guard lock(mutex_);
    const auto found = families_.find(name);
    if (found == families_.end() ||
        (found->second.spec.kind == MetricKind::kHistogram) != histogram)
      throw std::logic_error("no such metric: " + std::string(name));
    change(found->second);
  }

  std::vector<prometheus::MetricFamily> Collect() const override {
    const std::lock_guard lock(mutex_);
    std::vector<prometheus::MetricFamily> all;
    for (const auto& [name, family] : families_) all.push_back(describe(family));
    return all;
  }

 private:
  mutable std::mutex mutex_;
  std::map<std::string, Family, std::less<>> families_;
};

Metrics::Metrics(const std::vector<MetricSpec>& specs) : book_(std::make_shared<Book>(specs)) {}

void Metrics::add(std::string_view name, double by, const MetricLabels& labels) {
  book_->with(name, false, [&](Family& family) { family.values[labels] += by; });
}

void Metrics::set(std::string_view name, double value, const MetricLabels& labels) {
  book_->with(name, false, [&](Family& family) { family.values[labels] = value; });
}

void Metrics::observe(std::string_view name, double value) {
  book_->with(name, true, [&](Family& family) {
    family.observed += 1;
    family.sum += value;
    const auto bound = std::ranges::lower_bound(family.spec.bounds, value);
    if (bound != family.spec.bounds.end())
      family.counts[static_cast<std::size_t>(bound - family.spec.bounds.begin())] += 1;
  });
}

std::string Metrics::text() const {
  return prometheus::TextSerializer().Serialize(book_->Collect());
}

class MetricsServer::Exposer {
 public:
  explicit Exposer(std::uint16_t port, std::shared_ptr<prometheus::Collectable> book)
      : book_(std::move(book)) {
    exposer_.emplace(
        std::vector<std::string>{"listening_ports", "127.0.0.1:" + std::to_string(port),
                                 "num_threads", "2", "connection_queue", "16", "listen_backlog",
                                 "16", "enable_keep_alive", "no", "request_timeout_ms", "1000"});
    exposer_->RegisterCollectable(book_);
  }
  /// The server looks for an order to stop after each connection, and else every two seconds only.
  ~Exposer() {
    const std::jthread knocks([port = port()](const std::stop_token& over) {
      for (; !over.stop_requested(); std::this_thread::sleep_for(std::chrono::milliseconds(10)))
        knock(port);
    });
    exposer_.reset();
  }
  Exposer(const Exposer&) = delete;
  Exposer& operator=(const Exposer&) = delete;

  std::uint16_t port() const {
    return static_cast<std::uint16_t>(exposer_->GetListeningPorts().at(0));
  }

 private:
  std::shared_ptr<prometheus::Collectable> book_;
  std::optional<prometheus::Exposer> exposer_;
};

MetricsServer::MetricsServer(std::unique_ptr<Exposer> exposer) : exposer_(std::move(exposer)) {}
MetricsServer::MetricsServer(MetricsServer&&) noexcept = default;
MetricsServer& MetricsServer::operator=(MetricsServer&&) noexcept = default;
MetricsServer::~MetricsServer() = default;

Result<MetricsServer> MetricsServer::open(const Metrics& metrics, std::uint16_t port) {
  // Signals are the program's own threads' matter.
  const sigset_t all = all_signals_but_faults();
  sigset_t before;
  ::pthread_sigmask(SIG_SETMASK, &all, &before);
  Result<MetricsServer> opened = refusal("");
  try {
    opened = MetricsServer(std::make_unique<Exposer>(port, metrics.book_));
  } catch (const std::exception&) {  // whose words are of no help
    opened = Error{0, "cannot listen on 127.0.0.1:" + std::to_string(port)};
  }
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return opened;
}

std::uint16_t MetricsServer::port() const { return exposer_->port(); }

std::unique_ptr<MetricsServer> serve_metrics(const Metrics& metrics, std::uint16_t port) {
  if (port == 0) return nullptr;
  auto server = MetricsServer::open(metrics, port);
  if (server) return std::make_unique<MetricsServer>(*std::move(server));
  log_warn("metrics are not served: {}", server.error().message());
  return nullptr;
}

}  // namespace drover
