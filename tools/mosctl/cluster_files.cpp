#include "tools/mosctl/cluster_files.h"

#include <fmt/format.h>

namespace drover::mosctl {

std::string admin_key_path(const Options& options) {
  return options.text("admin-dir") + "/admin.key";
}

std::string serial_path(const Options& options) { return options.text("admin-dir") + "/serial"; }

Result<Membership> load_list(const Options& options) {
  const auto admin = load_admin_public_key(options.text("admin-key"));
  if (!admin && admin.error().code == ENOENT)
    return refusal(
        "this node is not in a cluster: create one with mosctl init, or join one with mosctl join");
  if (!admin) return admin.error();
  return Membership::load(options.text("members"), *admin);
}

Result<Ed25519Key> load_admin_key(const Options& options) {
  const std::string path = admin_key_path(options);
  auto key = load_signing_key(path);
  if (key || (key.error().code != ENOENT && key.error().code != EACCES)) return key;
  const std::string& command = options.operands().front();
  const auto list = load_list(options);
  if (!list || list->members().empty())
    return denied(
        fmt::format("{}: must be run as root on the node where the cluster was created; to create "
                    "one, run mosctl init",
                    command));
  // The list does not say where the key is, but it was made together with the first node.
  const Member& first = list->members().front();
  const bool made_here = first.name == options.text("node-name");
  if (key.error().code == EACCES)
    return denied(fmt::format("{}: must be run as root on the node with the administrator's key{}",
                              command,
                              first.revoked ? "" : ": the cluster was created on " + first.name));
  if (made_here || first.revoked)
    return refusal(
        fmt::format("{}: {} does not exist: restore it, or run this on the node that now has the "
                    "administrator's key",
                    command, path));
  return refusal(
      fmt::format("{}: the administrator's key is not on this node: run this on {}, where the "
                  "cluster was created",
                  command, first.name));
}

Status publish(const Options& options, const Membership& list, const Ed25519Key& admin) {
  DROVER_TRY(const std::string file, list.sign(admin));
  DROVER_CHECK(write_durably(options.text("members"), file, 0644));
  return accept_serial(serial_path(options), list);
}

Result<Membership> change_list(const Options& options,
                               const std::function<Status(Membership&)>& change) {
  DROVER_TRY(const Ed25519Key admin, load_admin_key(options));
  DROVER_TRY(const OwnedFd lock, lock_directory(options.text("admin-dir")));
  DROVER_TRY(Membership list, Membership::load(options.text("members"), admin.public_key()));
  DROVER_CHECK(accept_serial(serial_path(options), list));
  DROVER_CHECK(change(list));
  DROVER_CHECK(publish(options, list, admin));
  return list;
}

}  // namespace drover::mosctl
