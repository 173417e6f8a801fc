#include "common/keepalive.h"

#include <utility>

namespace drover {
namespace {

thread_local Keepalive* own_keepalive = nullptr;

}  // namespace

void keep_alive() {
  if (own_keepalive == nullptr) return;
  const auto now = std::chrono::steady_clock::now();
  if (now - own_keepalive->reported_ < kKeepalivePeriod) return;
  own_keepalive->reported_ = now;
  own_keepalive->report_();
}

Keepalive::Keepalive(std::function<void()> report) : report_(std::move(report)) {
  own_keepalive = this;
}

Keepalive::~Keepalive() { own_keepalive = nullptr; }

}  // namespace drover
