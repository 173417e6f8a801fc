#include "common/generic_netlink.h"

#include <netlink/attr.h>
#include <netlink/cache.h>
#include <netlink/errno.h>
#include <netlink/genl/ctrl.h>
#include <netlink/genl/family.h>
#include <netlink/genl/genl.h>
#include <netlink/msg.h>
#include <netlink/netlink.h>
#include <netlink/socket.h>
#include <sys/socket.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>

namespace drover {
namespace {

constexpr int kReceiveBufferBytes = 1 << 20;

nlmsghdr* header_of(unsigned char* message) { return reinterpret_cast<nlmsghdr*>(message); }

/// What an NLMSG_ERROR or NLMSG_DONE says; 0: it is done.
int refusal_in(nlmsghdr* header) {
  nlmsgerr refused{};
  std::memcpy(&refused, nlmsg_data(header),
              std::min<std::size_t>(sizeof refused, nlmsg_datalen(header)));
  return -refused.error;
}

}  // namespace

NetlinkAnswer::NetlinkAnswer(unsigned char* message) : message_(message) {}

void NetlinkAnswer::Free::operator()(unsigned char* message) const { std::free(message); }

const nlattr* NetlinkAnswer::find(int type) const {
  return nlmsg_find_attr(header_of(message_.get()), GENL_HDRLEN, type);
}

std::vector<const nlattr*> NetlinkAnswer::all(int type) const {
  const nlmsghdr* const header = header_of(message_.get());
  std::vector<const nlattr*> found;
  int left = nlmsg_attrlen(header, GENL_HDRLEN);
  for (nlattr* at = nlmsg_attrdata(header, GENL_HDRLEN); nla_ok(at, left); at = nla_next(at, &left))
    if (nla_type(at) == type) found.push_back(at);
  return found;
}

bool NetlinkAnswer::is_end() const { return header_of(message_.get())->nlmsg_type == NLMSG_DONE; }

std::optional<std::uint64_t> NetlinkAnswer::number(int type) const {
  const nlattr* const found = find(type);
  if (found == nullptr || nla_len(found) != sizeof(std::uint64_t)) return std::nullopt;
  return nla_get_u64(found);
}

void GenericNetlink::Free::operator()(nl_sock* socket) const { nl_socket_free(socket); }

GenericNetlink::GenericNetlink(std::string name, std::uint8_t version, Socket socket)
    : name_(std::move(name)), version_(version), socket_(std::move(socket)) {}

Result<GenericNetlink> GenericNetlink::open(const std::string& family, std::uint8_t version) {
  GenericNetlink link(family, version, Socket(nl_socket_alloc()));
  if (!link.socket_) return Error{ENOMEM, family};
  nl_socket_disable_auto_ack(link.socket_.get());
  if (const int failed = genl_connect(link.socket_.get()); failed < 0) return link.failure(failed);
  // libnl's own choice has room for a few dozen messages. The kernel cuts this to its rmem_max.
  nl_socket_set_buffer_size(link.socket_.get(), kReceiveBufferBytes, 0);
  return link;
}

// In the list of all: asked for one by its name, the kernel would look for a module that has it,
// which takes it milliseconds.
Status GenericNetlink::find() {
  family_ = 0;
  nl_cache* all = nullptr;
  if (const int failed = genl_ctrl_alloc_cache(socket_.get(), &all); failed < 0)
    return failure(failed);
  const std::unique_ptr<nl_cache, void (*)(nl_cache*)> list(all, nl_cache_free);
  const std::unique_ptr<genl_family, void (*)(genl_family*)> found(
      genl_ctrl_search_by_name(all, name_.c_str()), genl_family_put);
  if (!found) return Error{ENOENT, name_};
  family_ = static_cast<int>(genl_family_get_id(found.get()));
  return {};
}

Error GenericNetlink::failure(int code) const { return Error{0, name_ + ": " + nl_geterror(code)}; }

Result<NetlinkAnswer> GenericNetlink::ask(std::uint8_t command, const Attributes& attributes) {
  return exchange(command, 0, attributes);
}

Status GenericNetlink::tell(std::uint8_t command, const Attributes& attributes) {
  DROVER_CHECK(exchange(command, NLM_F_ACK, attributes));
  return {};
}

Result<std::vector<NetlinkAnswer>> GenericNetlink::dump(std::uint8_t command) {
  DROVER_CHECK(send(command, NLM_F_DUMP, [](nl_msg&) {}));
  std::vector<NetlinkAnswer> entries;
  for (;;) {
    DROVER_TRY(std::vector<NetlinkAnswer> some, receive());
    for (NetlinkAnswer& answer : some) {
      if (answer.is_end()) return entries;
      entries.push_back(std::move(answer));
    }
  }
}

Status GenericNetlink::post(std::uint8_t command, const Attributes& attributes) {
  return send(command, 0, attributes);
}

Result<NetlinkAnswer> GenericNetlink::take() {
  if (::recv(nl_socket_get_fd(socket_.get()), nullptr, 0, MSG_PEEK | MSG_DONTWAIT) < 0)
    return errno_error(name_);
  DROVER_TRY(std::vector<NetlinkAnswer> answers, receive());
  return std::move(answers.front());
}

Result<NetlinkAnswer> GenericNetlink::exchange(std::uint8_t command, int flags,
                                               const Attributes& attributes) {
  DROVER_CHECK(send(command, flags, attributes));
  DROVER_TRY(std::vector<NetlinkAnswer> answers, receive());
  return std::move(answers.front());
}

Status GenericNetlink::send(std::uint8_t command, int flags, const Attributes& attributes) {
  if (family_ == 0) return Error{ENOENT, name_};
  const std::unique_ptr<nl_msg, void (*)(nl_msg*)> question(nlmsg_alloc(), nlmsg_free);
  if (!question) return Error{ENOMEM, name_};
  genlmsg_put(question.get(), NL_AUTO_PORT, NL_AUTO_SEQ, family_, 0, flags, command, version_);
  attributes(*question);
  if (const int sent = nl_send_auto(socket_.get(), question.get()); sent < 0) return failure(sent);
  return {};
}

/// The messages of one datagram: at least one, and several only of a list.
Result<std::vector<NetlinkAnswer>> GenericNetlink::receive() {
  sockaddr_nl from{};
  unsigned char* bytes = nullptr;
  int left = nl_recv(socket_.get(), &from, &bytes, nullptr);
  const std::unique_ptr<unsigned char, void (*)(void*)> datagram(bytes, std::free);
  if (left <= 0) return failure(left);
  std::vector<NetlinkAnswer> answers;
  for (nlmsghdr* at = header_of(bytes); nlmsg_ok(at, left); at = nlmsg_next(at, &left)) {
    if (at->nlmsg_type == NLMSG_ERROR || at->nlmsg_type == NLMSG_DONE) {
      if (const int refused = refusal_in(at); refused != 0) return Error{refused, name_};
    }
    auto* const copy = static_cast<unsigned char*>(std::malloc(at->nlmsg_len));
    if (copy == nullptr) return Error{ENOMEM, name_};
    std::memcpy(copy, at, at->nlmsg_len);
    answers.emplace_back(copy);
  }
  if (answers.empty()) return unexpected_state(name_ + ": truncated reply");
  return answers;
}

}  // namespace drover
