// Whether a machine is up, whatever its firewall does to Drover's ports.
//
// connect(2) does not tell. firewalld rejects with ICMP's "administratively prohibited", for which
// Linux gives EHOSTUNREACH as for a machine that is off (icmp_err_convert in net/ipv4/icmp.c), and
// ufw drops the packet. By default both answer an echo request (RFC 792, RFC 4443).
#pragma once

#include <chrono>
#include <string>

namespace drover::mosctl {

/// `ip` is in figures. False also without CAP_NET_RAW.
bool answers_ping(const std::string& ip, std::chrono::milliseconds patience);

}  // namespace drover::mosctl
