// The sockets of an invitation: the port at which it waits, and the question on the local network.
#pragma once

#include <sys/socket.h>

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "common/owned_fd.h"
#include "common/result.h"
#include "tools/mosctl/invitation.h"

namespace drover::mosctl {

/// A TCP socket that listens at `address` (in figures) and `port`.
Result<OwnedFd> listen_at(const std::string& address, std::uint16_t port);

/// A UDP socket for questions that are sent to everybody on the local networks.
Result<OwnedFd> listen_for_questions(std::uint16_t port);
/// Answers the question that waits in `socket`, if it is for this invitation.
void answer_question(int socket, const Token& token);

/// Connects to `port` of `host`, an address or a name, within `patience` for each of its addresses.
Result<OwnedFd> connect_to(const std::string& host, std::uint16_t port,
                           std::chrono::seconds patience);
/// The address of this machine that the connection uses, in figures.
std::string local_address(int socket);

/// Where an IPv4 packet for everybody on one of this machine's networks is sent.
std::vector<std::string> broadcast_addresses();
/// The address of the machine that waits with this invitation, asked at `port` of `everybody`.
Result<std::string> find_inviter(const Token& token, std::uint16_t port,
                                 const std::vector<std::string>& everybody,
                                 std::chrono::milliseconds patience);

}  // namespace drover::mosctl
