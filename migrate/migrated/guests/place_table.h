// The places of this node: which there are, what is written down of them, and how they end.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>

#include "common/local/local.pb.h"
#include "migrate/migrated/guests/guest_uids.h"
#include "migrate/migrated/guests/place.h"
#include "migrate/migrated/node/records.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/record.pb.h"

namespace drover {

class PlaceTable {
 public:
  /// For a guest that has been told to end.
  static constexpr std::chrono::seconds kTermPatience{3};

  /// Both outlive this.
  PlaceTable(NodeContext& context, const RecordStore& records)
      : context_(context),
        records_(records),
        uids_(context.settings.guest_uid_base, context.settings.guest_uid_count) {}

  const std::map<PlaceKey, std::unique_ptr<Place>>& all() const { return places_; }
  Place& at(const PlaceKey& key) const { return *places_.at(key); }
  Place& add(const PlaceKey& key, std::unique_ptr<Place> place) {
    return *places_.emplace(key, std::move(place)).first->second;
  }
  /// Its guest has exited.
  void remove(const PlaceKey& key);
  /// `then` is told what each guest that exits has used.
  void on_exit(std::function<void(local::EndedJob)> then) { on_exit_ = std::move(then); }
  /// A job of this node that is being recovered here. It comes home by itself.
  bool is_own_job(const PlaceKey& key) const { return key.home == context_.settings.node; }
  std::vector<local::Guest> list() const;
  /// Of mosrun -c and -m. Each job counts once, however many guests it has here.
  struct Reserved {
    std::uint32_t cpus = 0;
    std::uint64_t bytes = 0;
    std::uint64_t unused_bytes = 0;
  };
  Reserved reserved(const std::string& except_home = "") const;
  /// Whose guests there are.
  std::set<std::string> homes() const;
  GuestUids& uids() { return uids_; }

  void end_guest(const PlaceKey& key, const std::string& why);
  void kill_guest(const PlaceKey& key, const std::string& why);
  /// Of a node that has been revoked.
  void end_guests_of(const std::string& node);
  void end_task_hosts(const std::string& why);

  /// For the next migrated.
  void write_down(const PlaceKey& key, const Place& place) const;
  /// What the last one has.
  std::vector<record::Guest> written_down() const;
  /// Of a place that is not in the table: its control group, its record and its uid.
  void clean_up(Place& place) {
    clean_up(std::make_shared<GuestCgroup>(std::move(place.cgroup)), place.outer_uid, 0);
  }
  /// The same at once, and its guest is killed first. For the end of the daemon.
  void clear_away(Place& place);

 private:
  void clean_up(const std::shared_ptr<GuestCgroup>& group, uid_t uid, int tries);
  void forget(uid_t outer_uid);

  NodeContext& context_;
  const RecordStore& records_;
  GuestUids uids_;
  std::map<PlaceKey, std::unique_ptr<Place>> places_;
  std::map<std::uint64_t, EventLoop::Hold> clean_ups_;
  std::uint64_t next_clean_up_ = 0;
  std::function<void(local::EndedJob)> on_exit_ = [](const local::EndedJob&) {};
};

}  // namespace drover
