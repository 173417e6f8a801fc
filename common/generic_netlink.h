// Questions to the kernel over generic netlink (Documentation/userspace-api/netlink/intro.rst in
// the kernel's sources).
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/result.h"

struct nl_msg;
struct nl_sock;
struct nlattr;

namespace drover {

/// The attributes of an answer.
class NetlinkAnswer {
 public:
  /// `message`: one whole netlink message, from malloc(3).
  explicit NetlinkAnswer(unsigned char* message);

  /// The first one of this type; null if there is none.
  const nlattr* find(int type) const;
  /// All of this type, in their order.
  std::vector<const nlattr*> all(int type) const;
  /// The value of one that is a 64-bit number.
  std::optional<std::uint64_t> number(int type) const;
  /// Whether it is the end of a list, and no entry.
  bool is_end() const;

 private:
  struct Free {
    void operator()(unsigned char* message) const;
  };
  std::unique_ptr<unsigned char, Free> message_;
};

/// A connection to one family. Used by one thread; not across a fork.
class GenericNetlink {
 public:
  /// Whether the kernel has the family says `find`; until then, everything fails with ENOENT.
  static Result<GenericNetlink> open(const std::string& family, std::uint8_t version);

  /// Looks for the family, which may be a module's that was loaded since. ENOENT if there is none.
  Status find();

  /// Puts the attributes of a question (nla_put(3)).
  using Attributes = std::function<void(nl_msg&)>;
  /// Asks, and waits for the answer. Fails with the errno that the kernel refuses it with.
  Result<NetlinkAnswer> ask(std::uint8_t command, const Attributes& attributes);
  /// The same for what the kernel only does, without an answer.
  Status tell(std::uint8_t command, const Attributes& attributes);
  /// Asks for a list (NLM_F_DUMP), and waits for all its entries.
  Result<std::vector<NetlinkAnswer>> dump(std::uint8_t command);

  /// For a connection on which the kernel also speaks unasked, in place of the three above: sends
  /// without waiting. A refusal comes by `take`.
  Status post(std::uint8_t command, const Attributes& attributes);
  /// The next message, without waiting; or the errno with which a `post` was refused. EAGAIN if
  /// there is none, ENOBUFS if some were dropped for lack of room.
  Result<NetlinkAnswer> take();

 private:
  struct Free {
    void operator()(nl_sock* socket) const;
  };
  using Socket = std::unique_ptr<nl_sock, Free>;

  GenericNetlink(std::string name, std::uint8_t version, Socket socket);
  Result<NetlinkAnswer> exchange(std::uint8_t command, int flags, const Attributes& attributes);
  Status send(std::uint8_t command, int flags, const Attributes& attributes);
  Result<std::vector<NetlinkAnswer>> receive();
  Error failure(int code) const;

  std::string name_;
  int family_ = 0;  // 0: not found
  std::uint8_t version_;
  Socket socket_;
};

}  // namespace drover
