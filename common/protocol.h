// The version of what two nodes say to each other (docs/internals/protocol.md, "Versions").
#pragma once

#include <cstdint>
#include <string>

namespace drover {

/// Nodes exchange work only if they have the same one. Any change of a message raises it.
inline constexpr std::uint32_t kProtocol = 12;

/// A node's CPUs are at most so many times as fast as the reference.
inline constexpr double kMostSpeed = 16;

/// To be read after the name of a node that speaks another version.
inline std::string speaks_other_protocol(std::uint32_t version) {
  return "speaks version " + std::to_string(version) + " of the protocol, not " +
         std::to_string(kProtocol) + ": upgrade Drover " + (version < kProtocol ? "there" : "here");
}

}  // namespace drover
