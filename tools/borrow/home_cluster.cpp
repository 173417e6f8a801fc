#include "tools/borrow/home_cluster.h"

#include "common/local/messages.h"
#include "common/net/host_names.h"

namespace drover::borrow {

Result<HomeCluster> HomeCluster::create() {
  DROVER_TRY(Ed25519Key admin, Ed25519Key::generate());
  DROVER_TRY(Membership list, Membership::create());
  return HomeCluster(std::move(admin), std::move(list));
}

Result<std::string> HomeCluster::admit(NodeKeyLine node, const std::string& machine) {
  const std::string wanted = node.name;
  for (int number = 2; list_.active(node.name) != nullptr; ++number)
    node.name = wanted + "-" + std::to_string(number);
  NodeKeyLine listed = node;
  listed.addresses.resize(1);
  listed.addresses.front().host = node.name + kRoutedSuffix;
  DROVER_CHECK(list_.add(listed));
  present_[node.name] = {node, machine};
  return node.name;
}

std::string HomeCluster::member_on(const std::string& machine) const {
  for (const auto& [name, node] : present_)
    if (node.machine == machine) return name;
  return "";
}

void HomeCluster::note_departure(const std::string& node) {
  if (present_.erase(node) > 0) departed_.insert(node);
}

Status HomeCluster::revoke(const std::string& node) {
  departed_.erase(node);
  return list_.revoke(node);
}

std::vector<NodeKeyLine> HomeCluster::lines() const {
  std::vector<NodeKeyLine> all;
  for (const auto& [name, node] : present_) all.push_back(node.line);
  return all;
}

Result<std::string> HomeCluster::signed_list() const {
  DROVER_TRY(const std::string file, list_.sign(admin_));
  return to_field(admin_.public_key()) + file;
}

}  // namespace drover::borrow
