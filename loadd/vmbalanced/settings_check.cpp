#include "loadd/vmbalanced/settings_check.h"

#include <fmt/format.h>

#include <future>
#include <thread>

#include "loadd/vmbalanced/host_sampler.h"

namespace drover {
namespace {

/// Unlike one of std::async, this future does not wait when it is destroyed.
std::future<Result<HostSample>> sample_once(const std::string& uri, const VmSettings& settings) {
  std::promise<Result<HostSample>> promise;
  auto sample = promise.get_future();
  std::thread([uri, settings, promise = std::move(promise)]() mutable {
    HostSampler sampler(uri, settings);
    promise.set_value(sampler.sample());
  }).detach();
  return sample;
}

}  // namespace

std::vector<std::string> check_vm_settings(const VmSettings& settings) {
  const auto deadline = std::chrono::steady_clock::now() + kSampleTimeout;
  std::vector<std::future<Result<HostSample>>> samples;
  for (const VmSettings::Host& host : settings.hosts)
    samples.push_back(sample_once(host.uri, settings));

  std::vector<std::string> faults;
  std::vector<HostView> views;
  for (std::size_t i = 0; i < samples.size(); ++i) {
    const VmSettings::Host& host = settings.hosts[i];
    const Result<HostSample> sample = samples[i].wait_until(deadline) == std::future_status::ready
                                          ? samples[i].get()
                                          : unreachable("its libvirt is not responding");
    if (!sample)
      faults.push_back(fmt::format("vm-host: {}: root cannot open {}: {}", host.node, host.uri,
                                   sample.error().message()));
    views.push_back(view_host(host.node, local::NodeList(), sample, settings));
    for (const local::Vm& vm : views.back().vms)
      if (const Status movable = views.back().check_movable(vm); !movable)
        faults.push_back(
            fmt::format("VM {} cannot move: {}", vm.name(), movable.error().message()));
  }
  if (std::ranges::all_of(views, &HostView::is_listed))
    for (std::string& mistake : naming_mistakes(views, settings))
      faults.push_back(std::move(mistake));
  return faults;
}

}  // namespace drover
