#include "common/cluster/membership.h"

#include <openssl/rand.h>

#include <nlohmann/json.hpp>

#include "common/base64.h"
#include "common/durable_file.h"
#include "common/openssl_error.h"
#include "common/sha256.h"

namespace drover {
namespace {

using Json = nlohmann::json;

constexpr std::string_view kFileKind = "drover-members:v1 ";
constexpr std::string_view kAdminKeyKind = "drover-admin:v1:";

Bytes signed_bytes(std::string_view json) {
  std::string text(kMembershipContext);
  text += json;
  const ByteView view = as_bytes(text);
  return {view.begin(), view.end()};
}

std::string as_key(const std::array<std::byte, 32>& key) {
  return {reinterpret_cast<const char*>(key.data()), key.size()};
}

bool is_cluster_id(const std::string& id) {
  return id.size() == 32 && id.find_first_not_of("0123456789abcdef") == std::string::npos;
}

Status read_key(const Json& member, const char* field, std::array<std::byte, 32>& key) {
  if (!base64_decode_into(member.at(field).get_ref<const std::string&>(), key))
    return malformed(std::string("corrupt key: ") + field);
  return {};
}

std::uint64_t read_number(const Json& object, const char* field) {
  const Json& value = object.at(field);
  // `get` would turn -1, 1.5 and true into numbers.
  if (!value.is_number_unsigned()) return 0;
  return value.get<std::uint64_t>();
}

Result<NodeAddress> read_address(const Json& json) {
  const std::uint64_t data = read_number(json, "data_port");
  const std::uint64_t control = read_number(json, "control_port");
  if (data < 1 || data > 65535 || control < 1 || control > 65535) return malformed("invalid port");
  return NodeAddress{json.at("host").get<std::string>(), static_cast<std::uint16_t>(data),
                     static_cast<std::uint16_t>(control)};
}

Status check_member(const Member& member) {
  if (!valid_name(member.name)) return malformed("invalid node name");
  if (!valid_name(member.zone)) return malformed(member.name + ": invalid zone name");
  if (member.addresses.empty() || member.addresses.size() > kMaxAddresses)
    return malformed(member.name + ": no address, or too many");
  for (const NodeAddress& address : member.addresses)
    if (!valid_host(address.host)) return malformed(member.name + ": invalid address");
  return {};
}

Result<Member> read_member(const Json& json) {
  Member member;
  member.name = json.at("name").get<std::string>();
  DROVER_CHECK(read_key(json, "identity", member.keys.identity));
  DROVER_CHECK(read_key(json, "control", member.keys.control));
  DROVER_CHECK(read_key(json, "gossip", member.keys.gossip));
  member.zone = json.at("zone").get<std::string>();
  member.revoked = json.at("revoked").get<bool>();
  for (const Json& item : json.at("addresses").get_ref<const Json::array_t&>()) {
    DROVER_TRY(NodeAddress address, read_address(item));
    member.addresses.push_back(std::move(address));
    if (member.addresses.size() > kMaxAddresses) break;
  }
  DROVER_CHECK(check_member(member));
  return member;
}

Json write_member(const Member& member) {
  Json addresses = Json::array();
  for (const NodeAddress& address : member.addresses)
    addresses.push_back({{"host", address.host},
                         {"data_port", address.data_port},
                         {"control_port", address.control_port}});
  return {{"name", member.name},
          {"identity", base64_encode(member.keys.identity)},
          {"control", base64_encode(member.keys.control)},
          {"gossip", base64_encode(member.keys.gossip)},
          {"zone", member.zone},
          {"addresses", std::move(addresses)},
          {"revoked", member.revoked}};
}

Json serial_record(const Membership& list) {
  return {{"cluster", list.cluster()}, {"serial", list.serial()}, {"digest", list.digest()}};
}

/// Whether the list is another than the one recorded in the file at `path`; an error if it may not
/// follow that one.
Result<bool> compare_serial(const std::string& path, const Membership& list) {
  const auto stored = read_small_file(path, 4096);
  if (!stored && stored.error().code == ENOENT) return true;
  if (!stored) return stored.error();
  const Json last = Json::parse(*stored, nullptr, false);
  if (!last.is_object() || !last.contains("cluster") || !last.contains("serial") ||
      !last["serial"].is_number_unsigned() || !last.contains("digest"))
    return malformed(path + ": corrupt");
  if (last == serial_record(list)) return false;
  if (last["cluster"] != list.cluster())
    return refusal("membership list: belongs to another cluster (to change clusters, remove " +
                   path + ")");
  const auto serial = last["serial"].get<std::uint64_t>();
  if (list.serial() < serial)
    return refusal("membership list: serial " + std::to_string(list.serial()) +
                   " is older than the last one, " + std::to_string(serial));
  if (list.serial() == serial)
    return refusal("membership list: a different list with serial " + std::to_string(serial) +
                   " was used before");
  return true;
}

}  // namespace

Result<Membership> Membership::create() {
  std::array<std::byte, 16> id{};
  if (RAND_bytes(reinterpret_cast<unsigned char*>(id.data()), id.size()) != 1)
    return openssl_error("generate a cluster id");
  Membership list;
  list.cluster_ = hexadecimal(id);
  DROVER_CHECK(list.index());
  return list;
}

Result<Membership> Membership::verify(std::string_view file, const Ed25519PublicKey& admin) {
  if (file.size() > kMaxMembershipBytes) return Error{EFBIG, "membership list"};
  const std::size_t line_end = file.find('\n');
  if (!file.starts_with(kFileKind) || line_end == std::string_view::npos)
    return malformed("membership list: unrecognized format, or corrupt");
  Ed25519Signature signature{};
  const std::string_view encoded = file.substr(kFileKind.size(), line_end - kFileKind.size());
  const std::string_view json = file.substr(line_end + 1);
  if (!base64_decode_into(encoded, signature) ||
      !ed25519_verify(admin, signed_bytes(json), signature))
    return denied("membership list: not signed by this cluster's administrator, or corrupt");
  return parse(json);
}

Result<Membership> Membership::load(const std::string& path, const Ed25519PublicKey& admin) {
  DROVER_TRY(const std::string file, read_small_file(path, kMaxMembershipBytes));
  auto list = verify(file, admin);
  if (!list) return list.error().within(path);
  return list;
}

Result<Membership> Membership::parse(std::string_view text) {
  Membership list;
  try {
    const Json json = Json::parse(text);
    list.cluster_ = json.at("cluster").get<std::string>();
    if (!is_cluster_id(list.cluster_)) return malformed("membership list: invalid cluster id");
    list.serial_ = read_number(json, "serial");
    if (list.serial_ == 0) return malformed("membership list: invalid serial number");
    const auto& members = json.at("members").get_ref<const Json::array_t&>();
    if (members.size() > kMaxMembers) return malformed("membership list: too many members");
    for (const Json& item : members) {
      auto member = read_member(item);
      if (!member) return member.error().within("membership list");
      list.members_.push_back(*std::move(member));
    }
  } catch (const Json::exception&) {
    return malformed("membership list: malformed");
  }
  const Status indexed = list.index();
  if (!indexed) return indexed.error().within("membership list");
  return list;
}

Result<std::string> Membership::sign(const Ed25519Key& admin) const {
  const std::string text = json();
  DROVER_TRY(const Ed25519Signature signature, admin.sign(signed_bytes(text)));
  std::string file(kFileKind);
  file += base64_encode(signature) + "\n" + text;
  if (file.size() > kMaxMembershipBytes) return Error{EFBIG, "membership list"};
  return file;
}

const Member* Membership::find(std::string_view name) const {
  const auto found = by_name_.find(std::string(name));
  return found == by_name_.end() ? nullptr : &members_[found->second];
}

const Member* Membership::active(std::string_view name) const {
  const Member* member = find(name);
  return member && !member->revoked ? member : nullptr;
}

const Member* Membership::active_by_key(const std::array<std::byte, 32>& key) const {
  const auto found = by_key_.find(as_key(key));
  if (found == by_key_.end() || members_[found->second].revoked) return nullptr;
  return &members_[found->second];
}

const Member* Membership::active_by_identity(const Ed25519PublicKey& key) const {
  const Member* member = active_by_key(key);
  return member && member->keys.identity == key ? member : nullptr;
}

const Member* Membership::active_by_control(const CurvePublicKey& key) const {
  const Member* member = active_by_key(key);
  return member && member->keys.control == key ? member : nullptr;
}

const Member* Membership::active_by_gossip(const CurvePublicKey& key) const {
  const Member* member = active_by_key(key);
  return member && member->keys.gossip == key ? member : nullptr;
}

Status Membership::add(const NodeKeyLine& node) {
  const Member added{node.name, node.keys, node.zone, node.addresses, false};
  DROVER_CHECK(check_member(added));
  const Member* known = find(node.name);
  if (node.name == kHomeTarget && (!known || known->revoked))
    return invalid_input(
        "home: this name means a job's home node: give the machine a different host name or "
        "node-name");
  if (known && !known->revoked && known->keys != node.keys)
    return refusal(node.name +
                   ": another member has this name: give the new machine a different host name or "
                   "node-name. Only if it is the same machine, reinstalled, run 'mosctl revoke " +
                   node.name +
                   "' on the node with the administrator's key and try again; this bans its old "
                   "keys permanently");
  if (known && known->revoked && known->keys == node.keys)
    return refusal(node.name +
                   ": its keys were revoked: stop migrated, remove the keys "
                   "(/var/lib/drover/keys), and add the node with the new keys that it generates");
  if (known && !known->revoked && known->zone == node.zone && known->addresses == node.addresses)
    return {};
  if (!known && members_.size() >= kMaxMembers)
    return refusal(node.name + ": the membership list is full");
  Membership next = *this;
  if (known)
    next.members_[static_cast<std::size_t>(known - members_.data())] = added;
  else
    next.members_.push_back(added);
  next.serial_ += 1;
  DROVER_CHECK(next.index());
  *this = std::move(next);
  return {};
}

Status Membership::revoke(std::string_view name) {
  const Member* known = find(name);
  if (!known) return invalid_input(std::string(name) + ": not a member");
  if (known->revoked) return refusal(std::string(name) + ": already revoked");
  members_[static_cast<std::size_t>(known - members_.data())].revoked = true;
  serial_ += 1;
  return index();
}

std::string Membership::json() const {
  Json members = Json::array();
  for (const Member& member : members_) members.push_back(write_member(member));
  const Json list = {{"cluster", cluster_}, {"serial", serial_}, {"members", std::move(members)}};
  return list.dump(1) + "\n";
}

Status Membership::index() {
  by_name_.clear();
  by_key_.clear();
  for (std::size_t i = 0; i < members_.size(); ++i) {
    const Member& member = members_[i];
    if (!by_name_.emplace(member.name, i).second)
      return malformed(member.name + ": duplicate name");
    for (const auto& key : {member.keys.identity, member.keys.control, member.keys.gossip})
      if (!by_key_.emplace(as_key(key), i).second)
        return malformed(member.name + ": duplicate key");
  }
  digest_ = hexadecimal(sha256(as_bytes(json())));
  return {};
}

std::vector<std::string> no_longer_trusted(const Membership& before, const Membership& after) {
  std::vector<std::string> names;
  for (const Member& member : before.members()) {
    if (member.revoked) continue;
    const Member* now = after.active(member.name);
    if (!now || now->keys != member.keys) names.push_back(member.name);
  }
  return names;
}

std::string stranger_at(const std::string& host, const Membership& list) {
  for (const Member& member : list.members())
    for (const NodeAddress& address : member.addresses)
      if (address.host == host && !member.revoked) return host + " (" + member.name + "'s address)";
  return host;
}

Status accept_serial(const std::string& path, const Membership& list) {
  DROVER_TRY(const bool is_new, compare_serial(path, list));
  return is_new ? write_durably(path, serial_record(list).dump() + "\n", 0600) : Status{};
}

Status check_serial(const std::string& path, const Membership& list) {
  const auto may = compare_serial(path, list);
  return may ? Status{} : Status(may.error());
}

Result<Ed25519PublicKey> load_admin_public_key(const std::string& path) {
  DROVER_TRY(const std::string file, read_small_file(path, 4096));
  std::string_view text = file;
  Ed25519PublicKey key{};
  // People carry it to new nodes by way of editors and terminals.
  constexpr std::string_view kByteOrderMark = "\xef\xbb\xbf";
  if (text.starts_with(kByteOrderMark)) text.remove_prefix(kByteOrderMark.size());
  text = text.substr(0, text.find_last_not_of(" \t\r\n") + 1);
  if (!text.starts_with(kAdminKeyKind) ||
      !base64_decode_into(text.substr(kAdminKeyKind.size()), key))
    return malformed(path + ": not an administrator's public key, or corrupt");
  return key;
}

Status store_admin_public_key(const std::string& path, const Ed25519PublicKey& key) {
  return write_durably(path, std::string(kAdminKeyKind) + base64_encode(key) + "\n", 0644);
}

}  // namespace drover
