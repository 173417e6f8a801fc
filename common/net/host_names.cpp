#include "common/net/host_names.h"

#include <netdb.h>
#include <sys/eventfd.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <map>
#include <mutex>
#include <system_error>
#include <thread>

#include "common/crash_report.h"
#include "common/kernel_file.h"
#include "common/owned_fd.h"
#include "common/personal_files.h"

namespace drover {
namespace {

Result<IpAddresses> ask_for_addresses(const std::string& host, int flags) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = flags;
  addrinfo* first = nullptr;
  if (const int code = ::getaddrinfo(host.c_str(), nullptr, &hints, &first); code != 0)
    return unreachable(host + ": " + ::gai_strerror(code));
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> list(first, ::freeaddrinfo);
  IpAddresses found;
  for (const int family : {AF_INET, AF_INET6}) {
    for (const addrinfo* one = first; one != nullptr; one = one->ai_next) {
      std::array<char, NI_MAXHOST> text{};
      if (one->ai_family == family &&
          ::getnameinfo(one->ai_addr, one->ai_addrlen, text.data(), text.size(), nullptr, 0,
                        NI_NUMERICHOST) == 0 &&
          std::ranges::find(found, text.data()) == found.end())
        found.emplace_back(text.data());
    }
  }
  if (found.empty()) return unreachable(host + ": has no IP address");
  return found;
}

}  // namespace

Result<IpAddresses> resolve_host(const std::string& host) {
  if (!host.ends_with(kRoutedSuffix)) return ask_for_addresses(host, 0);
  const std::string node = host.substr(0, host.rfind(kRoutedSuffix));
  const std::string ip = read_kernel_text(variable(kRoutesVariable) + "/" + node);
  if (ip.empty()) return unreachable("no route to " + node + " is known");
  return IpAddresses{ip};
}

struct HostNames::Name {
  Result<IpAddresses> answer = unreachable("not looked up");
  std::string preferred;
  bool looking = false;
  std::chrono::steady_clock::time_point due;
};

struct HostNames::State {
  Resolver resolver;
  std::chrono::milliseconds fresh{};
  OwnedFd event;
  std::mutex mutex;
  std::map<std::string, Name> names;

  /// With the mutex held.
  void take(Name& name, Result<IpAddresses> answer) const {
    if (answer || !name.answer) name.answer = std::move(answer);
    name.looking = false;
    name.due = std::chrono::steady_clock::now() + fresh;
  }
};

HostNames::HostNames(Resolver resolver, std::chrono::milliseconds fresh)
    : state_(std::make_shared<State>()) {
  state_->resolver = std::move(resolver);
  state_->fresh = fresh;
  state_->event.reset(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
}

std::optional<Result<IpAddresses>> HostNames::find(const std::string& host) {
  if (auto numeric = ask_for_addresses(host, AI_NUMERICHOST)) return numeric;
  const std::lock_guard lock(state_->mutex);
  Name& name = state_->names[host];
  if (!name.looking && std::chrono::steady_clock::now() >= name.due) start_lookup(host, name);
  if (!name.answer) return name.looking ? std::nullopt : std::optional(name.answer);
  IpAddresses ips = *name.answer;
  if (const auto first = std::ranges::find(ips, name.preferred); first != ips.end())
    std::rotate(ips.begin(), first, first + 1);
  return ips;
}

void HostNames::prefer(const std::string& host, const std::string& ip) {
  const std::lock_guard lock(state_->mutex);
  if (const auto name = state_->names.find(host); name != state_->names.end())
    name->second.preferred = ip;
}

int HostNames::poll_fd() const { return state_->event.get(); }

void HostNames::clear_poll_fd() {
  eventfd_t count = 0;
  ::eventfd_read(poll_fd(), &count);
}

/// With the mutex held.
void HostNames::start_lookup(const std::string& host, Name& name) {
  // The new thread inherits the mask: signals are for the program's own threads.
  const sigset_t all = all_signals_but_faults();
  sigset_t before;
  ::pthread_sigmask(SIG_SETMASK, &all, &before);
  name.looking = true;
  try {
    std::thread([state = state_, host] {
      auto answer = state->resolver(host);
      const std::lock_guard lock(state->mutex);
      state->take(state->names[host], std::move(answer));
      ::eventfd_write(state->event.get(), 1);
    }).detach();
  } catch (const std::system_error& error) {
    state_->take(name, Error{error.code().value(), "look up " + host});
  }
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

}  // namespace drover
