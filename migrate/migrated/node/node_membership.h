// This node in its cluster: the membership list in force, and whether it has this node's keys.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "common/cluster/membership.h"
#include "common/net/control_bus.h"
#include "common/result.h"
#include "migrate/migrated/node/settings.h"

namespace drover {

/// The only one to change `membership` and `estranged` of the NodeContext once the bus is open.
class NodeMembership {
 public:
  /// Called for each node that a new list no longer trusts, once that list is in force.
  using Distrust = std::function<void(const std::string& node)>;

  /// In the state directory: this node's keys.
  static constexpr char kKeysDirectory[] = "/keys";

  /// Reads nothing yet. `keys_were_missing`: this migrated had to make new keys when it started.
  /// The context and the bus outlive this.
  NodeMembership(NodeContext& context, ControlBus& bus, bool keys_were_missing, Distrust distrust);

  /// loadd has reached these nodes at other addresses than the list has.
  Status note_found(const FoundAddresses& found);

  /// Takes a new list into force, if its file or the administrator's key has changed. One that
  /// cannot be used is logged once, and the last one stays.
  void refresh();
  /// The same, whether or not the files look changed.
  void reread();
  /// Takes `file`, a list from another node, into force. An error unless the administrator has
  /// signed it and it is newer than the present one.
  Status offer(const std::string& file);

  /// Whether the list in force and its serial are on disk, and if not why.
  const Status& saved() const { return saved_; }
  /// Tries again to write them.
  void save_if_unsaved();

  /// What the administrator can do if the list has other keys for this node than its own.
  std::string remedy_for_keys() const;

 private:
  /// A membership list from another node, until the disk has taken it.
  struct UnsavedList {
    std::uint64_t serial = 0;
    std::string file;
  };

  Result<std::shared_ptr<const Membership>> load() const;
  Result<Membership> newest_list(const Ed25519PublicKey& admin) const;
  Status save();
  void compare_keys();

  NodeContext& context_;
  ControlBus& bus_;
  bool keys_were_missing_;
  Distrust distrust_;
  std::string serial_path_;
  std::string stamp_;  // of both files, when they were last read
  Status saved_;
  std::optional<UnsavedList> unsaved_list_;
};

}  // namespace drover
