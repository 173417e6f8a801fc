// Handles and errors of libvirt (https://libvirt.org/html/). Any of its calls may block for as long
// as a host is silent, so none is made by the daemon's loop.
#pragma once

#include <libvirt/libvirt.h>

#include <memory>
#include <string>

#include "common/result.h"

namespace drover::libvirt {

struct Release {
  void operator()(virConnect* connection) const { virConnectClose(connection); }
  void operator()(virDomain* domain) const { virDomainFree(domain); }
  void operator()(virDomainStatsRecordPtr* list) const { virDomainStatsRecordListFree(list); }
};
using Connection = std::unique_ptr<virConnect, Release>;
using Domain = std::unique_ptr<virDomain, Release>;

enum class Access : bool { kRead, kWrite };

/// Once, before all else. Starts the thread that answers keepalive messages.
Status initialize();

/// Asks for no password. Calls on it fail when the host has been silent for half a minute.
Result<Connection> connect(const std::string& uri, Access access);

/// It keeps a connection of its own open.
Result<Domain> find_domain(const std::string& uri, const std::string& uuid);

/// Such as a migration. QEMU's driver answers with an error for an incoming one.
bool has_job(virDomain* domain);

/// Of this thread's last call; kProcessGone if there is no such domain.
Error last_error();

}  // namespace drover::libvirt
