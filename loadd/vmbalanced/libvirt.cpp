#include "loadd/vmbalanced/libvirt.h"

#include <libvirt/virterror.h>

#include <thread>

#include "common/foreign_words.h"
#include "common/log.h"

namespace drover::libvirt {

Status initialize() {
  virSetErrorFunc(nullptr, [](void*, virErrorPtr) {});  // or it prints each one
  if (virInitialize() < 0 || virEventRegisterDefaultImpl() < 0) return last_error();
  std::thread([] {
    while (virEventRunDefaultImpl() == 0) {
    }
    log_error("{}", last_error().message());
  }).detach();
  return {};
}

Result<Connection> connect(const std::string& uri, Access access) {
  constexpr int kProbeSeconds = 5, kProbes = 5;
  Connection connection(access == Access::kRead ? virConnectOpenReadOnly(uri.c_str())
                                                : virConnectOpen(uri.c_str()));
  if (!connection) return last_error();
  virConnectSetKeepAlive(connection.get(), kProbeSeconds, kProbes);  // only remote drivers have it
  return connection;
}

Result<Domain> find_domain(const std::string& uri, const std::string& uuid) {
  DROVER_TRY(const Connection connection, connect(uri, Access::kWrite));
  Domain domain(virDomainLookupByUUIDString(connection.get(), uuid.c_str()));
  if (!domain) return last_error();
  return domain;
}

bool has_job(virDomain* domain) {
  virDomainJobInfo job{};
  if (virDomainGetJobInfo(domain, &job) < 0) return virGetLastErrorCode() != VIR_ERR_NO_SUPPORT;
  return job.type != VIR_DOMAIN_JOB_NONE;
}

Error last_error() {
  return {
      0, "libvirt: " + plain_words(virGetLastErrorMessage()),
      virGetLastErrorCode() == VIR_ERR_NO_DOMAIN ? ErrorKind::kProcessGone : ErrorKind::kSystem};
}

}  // namespace drover::libvirt
