// The daemons of a personal node, at home or on a host, as children of its borrowd. That takes the
// place of systemd: it starts them, starts them again if they die, and leaves nothing when it ends.
#pragma once

#include <functional>
#include <map>
#include <memory>

#include "common/cluster/identity.h"
#include "common/event_loop.h"
#include "tools/borrow/node_settings.h"
#include "tools/borrow/routes.h"
#include "tools/borrow/slot.h"

namespace drover::borrow {

/// Where this program is, and the others beside it.
std::string program_directory();

class PersonalNode {
 public:
  struct Handlers {
    Routes::Handlers routes;
    /// Once: the daemons run, or cannot.
    std::function<void(const Status&)> started;
    /// A signal asks borrowd to end.
    std::function<void()> signaled;
    /// After `stop`: migrated has ended.
    std::function<void()> stopped;
  };

  /// Claims a slot and ports, and makes keys. Standard error becomes the node's log.
  static Result<std::unique_ptr<PersonalNode>> open(EventLoop& loop, std::uint16_t avoided_port,
                                                    Handlers handlers);
  PersonalNode(const PersonalNode&) = delete;
  PersonalNode& operator=(const PersonalNode&) = delete;
  /// Ends all of borrowd's descendants.
  ~PersonalNode();

  const ClaimedSlot& slot() const { return slot_; }
  Routes& routes() { return routes_; }
  /// With the addresses that other nodes are to try.
  const NodeKeyLine& key_line() const { return line_; }
  /// The same for two nodes that would share their CPUs.
  static std::string machine();
  /// To that port of `node`, which may be this one.
  Result<OwnedFd> connect(const std::string& node, unsigned offset) const;

  Status configure(const std::string& name, NodeSettings settings);
  /// `list`: as in the frame kList. The first one starts the daemons.
  Status set_list(std::string_view list);
  /// migrated brings this node's jobs home and sends its guests away, and then ends.
  void stop();

 private:
  PersonalNode(EventLoop& loop, ClaimedSlot slot, Handlers handlers);
  Status make_keys();
  std::string keys_dir() const { return slot_.state_dir() + "/keys"; }
  void start_migrated();
  void await_migrated();
  pid_t spawn(const char* program) const;
  void take_signal();
  void reap();
  void take_end_of_migrated();
  void limit_log() const;

  EventLoop& loop_;
  ClaimedSlot slot_;
  Handlers handlers_;
  Routes routes_;
  std::vector<pid_t> inherited_children_;  // which the login's start-up files have started
  NodeKeyLine line_;
  std::map<std::string, std::string> key_files_;  // which are on disk only while migrated starts
  pid_t migrated_ = 0, loadd_ = 0;
  bool has_list_ = false, has_started_ = false, is_stopping_ = false;
  OwnedFd signals_;
  EventLoop::Hold signals_watch_, migrated_timer_, loadd_timer_, log_timer_;
};

}  // namespace drover::borrow
