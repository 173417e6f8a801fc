// The files of the administrator: the key, the list that it signs, the last serial number.
#pragma once

#include <functional>
#include <string>

#include "common/cluster/membership.h"
#include "common/config.h"
#include "common/durable_file.h"

namespace drover::mosctl {

std::string admin_key_path(const Options& options);
/// Of the last list that was signed here.
std::string serial_path(const Options& options);

/// The membership list of this node. Where there is none the error says how to get one.
Result<Membership> load_list(const Options& options);
/// The administrator's private key. Where it is not, the error says where to run the command.
Result<Ed25519Key> load_admin_key(const Options& options);

/// Signs `list`, writes it, and remembers it, so that an older one is never built upon.
Status publish(const Options& options, const Membership& list, const Ed25519Key& admin);

/// Applies `change` to the administrator's list, alone with it, and publishes the result, which it
/// gives.
Result<Membership> change_list(const Options& options,
                               const std::function<Status(Membership&)>& change);

}  // namespace drover::mosctl
