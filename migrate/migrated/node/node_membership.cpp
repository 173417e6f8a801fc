#include "migrate/migrated/node/node_membership.h"

#include <fmt/format.h>

#include <utility>

#include "common/durable_file.h"
#include "common/log.h"
#include "common/net/tcp_socket.h"

namespace drover {
namespace {

/// In the state directory: the last membership list that was used.
constexpr char kSerialFile[] = "/members.serial";

}  // namespace

NodeMembership::NodeMembership(NodeContext& context, ControlBus& bus, bool keys_were_missing,
                               Distrust distrust)
    : context_(context),
      bus_(bus),
      keys_were_missing_(keys_were_missing),
      distrust_(std::move(distrust)),
      serial_path_(context.settings.state_dir + kSerialFile) {}

void NodeMembership::refresh() {
  const std::string stamp = file_stamp(context_.settings.members_path) + " " +
                            file_stamp(context_.settings.admin_key_path);
  if (stamp == stamp_) return;
  stamp_ = stamp;
  auto loaded = load();
  if (!loaded) return log_warn("ignoring membership list: {}", loaded.error().message());
  const auto before = std::exchange(context_.membership, *std::move(loaded));
  // A full disk must not keep a revoked node trusted.
  saved_ = save();
  if (!saved_) log_warn("membership list not saved yet: {}", saved_.error().message());
  bus_.set_membership(context_.membership);
  const Member* self = context_.membership->active(context_.settings.node);
  log_info("membership list {}: {} nodes{}", context_.membership->serial(),
           context_.membership->members().size(), self ? "" : ", not including this node");
  compare_keys();
  for (const std::string& node : no_longer_trusted(*before, *context_.membership)) distrust_(node);
}

void NodeMembership::reread() {
  stamp_.clear();
  refresh();
}

Status NodeMembership::offer(const std::string& file) {
  DROVER_TRY(const Ed25519PublicKey admin, load_admin_public_key(context_.settings.admin_key_path));
  DROVER_TRY(const Membership offered, Membership::verify(file, admin));
  // The administrator may have written a newer one a moment ago, which must not be lost.
  refresh();
  if (offered.serial() <= context_.membership->serial())
    return refusal(fmt::format("membership list: serial {} is not newer than the current one ({})",
                               offered.serial(), context_.membership->serial()));
  DROVER_CHECK(check_serial(serial_path_, offered));
  unsaved_list_ = UnsavedList{offered.serial(), file};
  reread();
  return {};
}

void NodeMembership::save_if_unsaved() {
  if (!saved_) saved_ = save();
}

std::string NodeMembership::remedy_for_keys() const {
  return "restore the old keys to " + context_.settings.state_dir + kKeysDirectory +
         " and restart migrated; or run 'mosctl revoke " + context_.settings.node +
         "' and 'mosctl invite' on the machine with the administrator's key, then run the printed "
         "'mosctl join' command here";
}

Result<std::shared_ptr<const Membership>> NodeMembership::load() const {
  DROVER_TRY(const Ed25519PublicKey admin, load_admin_public_key(context_.settings.admin_key_path));
  DROVER_TRY(Membership list, newest_list(admin));
  DROVER_CHECK(check_serial(serial_path_, list));
  // The file knows nothing of the present list, so an old one has to be told from it here.
  const Membership& present = *context_.membership;
  if (!saved_ && list.serial() <= present.serial() && list.digest() != present.digest())
    return refusal(fmt::format("membership list: serial {} is not newer than the current one ({})",
                               list.serial(), present.serial()));
  return std::make_shared<const Membership>(std::move(list));
}

/// That of the file, or the one that waits to be written there.
Result<Membership> NodeMembership::newest_list(const Ed25519PublicKey& admin) const {
  auto stored = Membership::load(context_.settings.members_path, admin);
  if (!unsaved_list_) return stored;
  if (stored && stored->serial() >= unsaved_list_->serial) return stored;
  return Membership::verify(unsaved_list_->file, admin);
}

/// The list before its serial, or the next migrated would refuse the list that it finds.
Status NodeMembership::save() {
  if (unsaved_list_ && unsaved_list_->serial == context_.membership->serial())
    DROVER_CHECK(write_durably(context_.settings.members_path, unsaved_list_->file, 0644));
  unsaved_list_.reset();
  return accept_serial(serial_path_, *context_.membership);
}

/// A member's keys are what the others know it by. Without them it can only run its jobs at home.
void NodeMembership::compare_keys() {
  const std::string before = std::exchange(context_.estranged, "");
  const Member* self = context_.membership->active(context_.settings.node);
  if (self != nullptr && self->keys != context_.keys.public_keys())
    context_.estranged = keys_were_missing_
                             ? "has lost the keys listed for it in the membership list"
                             : "has keys that differ from those in the membership list";
  if (!context_.estranged.empty())
    log_error("{} {}: {}", context_.settings.node, context_.estranged, remedy_for_keys());
  else if (self != nullptr && !before.empty())
    log_info("the keys of {} match the membership list again", context_.settings.node);
}

Status NodeMembership::note_found(const FoundAddresses& found) {
  FoundAddresses valid;
  for (const auto& [node, ip] : found) {
    if (!valid_host(ip) || !tcp_address(ip, 0)) return malformed("invalid address");
    if (context_.membership->active(node) == nullptr) continue;
    valid[node] = ip;
    if (!context_.found.contains(node) || context_.found.at(node) != ip)
      log_warn_about(node, "{} was found at {}, which the membership list lacks (mosctl add)", node,
                     ip);
  }
  context_.found = valid;
  bus_.set_found(std::move(valid));
  return {};
}

}  // namespace drover
