// Answers the kernel's requests for one view (fuse(4), and include/uapi/linux/fuse.h of Linux 6.9).
// The libfuse of Debian 12 has no passthrough.
#pragma once

#include <linux/fuse.h>

#include <functional>

#include "migrate/tasks/host/file_access.h"
#include "migrate/tasks/host/jvm_counters.h"
#include "migrate/tasks/host/name_changes.h"
#include "migrate/tasks/host/polling.h"
#include "migrate/tasks/sandbox/single_id.h"

namespace drover::tasks {

class FuseServer {
 public:
  /// Of one read or write. A request has up to a page more.
  static constexpr std::uint32_t kMostTransfer = 128 << 10;
  static constexpr std::size_t kMostHandles = 4096;

  struct Device {
    std::function<void(std::string_view header, std::string_view body)> write;
    /// Gives a backing ID, or 0.
    std::function<std::uint32_t(const OwnedFd& content)> pass_through;
  };
  FuseServer(View& view, FileAccess& files, NameChanges& names, Device device)
      : view_(view), files_(files), names_(names), device_(std::move(device)) {}

  void serve(ByteView request);
  const Polling& polling() const { return polling_; }

 private:
  /// Of an open directory, or file of the kernel.
  struct Handle {
    const Inode* inode = nullptr;
    std::vector<wire::Entry> entries{};
    std::string content{};
    bool is_spliced = false;  // the file has the size of `content`, which is not fetched again
  };

  int answer(std::uint32_t operation, Inode& inode);
  int answer_for_directory(std::uint32_t operation, Inode& directory);
  int answer_for_file(std::uint32_t operation, Inode& file);
  int initialize();
  void forget(std::uint64_t id);
  int look_up(Inode& directory, const std::string& name);
  int tell_entry(const Inode* found, bool may_be_cached = true);
  int create_and_open(Inode& directory);
  int create(Inode& directory, mode_t mode, bool has_target);
  int rename(Inode& from, std::uint64_t to, unsigned flags);
  int read_directory(Inode& directory);
  int open(Inode& file, unsigned flags, bool has_created);
  int open_handle(const Inode& inode, std::uint32_t flags);
  int release(Inode& inode);
  int prepare_splice(Inode& file);
  int read(Inode& file);
  int write(Inode& file);
  int lock(std::uint32_t operation, Inode& file);
  int set_attributes(Inode& inode);
  int tell_attributes(const Inode& inode);
  int tell_with_birth(const Inode& inode);
  int tell_extended(Inode& inode, bool lists);
  int set_extended(Inode& inode, bool removes);
  int tell_file_system(const Inode& inode);
  static std::uint64_t attribute_seconds(const Inode& inode);
  fuse_attr attributes_of(const Inode& inode);
  std::uint64_t index_of(const FileOwner& owner);
  std::string take_name();
  std::string take_attribute_name();
  int say(const auto& value) { return reply_ += packed(value), 0; }
  void send(std::int32_t error, std::uint64_t unique, std::string_view body) const;

  View& view_;
  FileAccess& files_;
  NameChanges& names_;
  Device device_;
  JvmCounters jvm_counters_{view_};
  Polling polling_{view_};
  bool passes_through_ = false;
  WireReader in_{{}};
  std::string reply_;
  std::map<std::uint64_t, Handle> handles_;
  std::uint64_t last_handle_ = 0;
  std::vector<FileOwner> owners_{{view_.ids().uid, view_.ids().gid}};  // see single_id.h
  std::uint32_t caller_ = 0;  // the thread whose request is being answered
};

}  // namespace drover::tasks
