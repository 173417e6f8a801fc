#include "common/net/bus_state.h"

namespace drover::bus {
namespace {

// What CURVE adds to a message: name, nonce, tag and flags (zmq_curve(7), RFC 26).
constexpr int kCurveOverheadBytes = 64;
constexpr int kHighWaterMark = 64;
constexpr int kDeadPeerMs = 4000;
constexpr int kHandshakeMs = 5000;

}  // namespace

void Plane::set_common(zmq::socket_t& socket) const {
  socket.set(zmq::sockopt::ipv6, true);
  socket.set(zmq::sockopt::sndhwm, kHighWaterMark);
  // ZeroMQ 4.3.4 aborts the program ("!_io_error", stream_engine_base.cpp) if a heartbeat of
  // either side is due on a connection that broke while a full queue held its input up. So its
  // input is never held up: we read always, and bound what is kept per node ourselves. And a
  // dead peer is TCP's to notice.
  socket.set(zmq::sockopt::rcvhwm, 0);
  socket.set(zmq::sockopt::tcp_maxrt, kDeadPeerMs);
  socket.set(zmq::sockopt::tcp_keepalive, 1);
  socket.set(zmq::sockopt::tcp_keepalive_idle, 1);
  socket.set(zmq::sockopt::tcp_keepalive_intvl, 1);
  socket.set(zmq::sockopt::tcp_keepalive_cnt, kDeadPeerMs / 1000);
  socket.set(zmq::sockopt::maxmsgsize,
             static_cast<std::int64_t>(max_message_bytes) + kCurveOverheadBytes);
  socket.set(zmq::sockopt::handshake_ivl, kHandshakeMs);
}

}  // namespace drover::bus
