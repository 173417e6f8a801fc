// The files that a process has mapped while away (remote-syscall/file_mapping.h). P maps each
// beside the program's memory, read-only: that holds the file whatever becomes of its name and its
// descriptor, and is where its content is read. At homecoming the program's mappings are made as
// copies of these (mremap(2), MREMAP_DONTUNMAP, of files since Linux 5.13).
#pragma once

#include <sys/stat.h>

#include <map>
#include <optional>
#include <vector>

#include "migrate/deputy/files/mapped_watch.h"
#include "migrate/deputy/files/memory_descriptors.h"
#include "migrate/image/capture.h"
#include "remote-syscall/home/files/file_holder.h"

namespace drover {

class HeldFiles final : public FileHolder {
 public:
  /// Both outlive this. Ours are numbered behind `contents`, with which the process has left.
  HeldFiles(const ForeignMemory& memory, const HomeContents& contents)
      : memory_(&memory), contents_(&contents) {}
  /// Before it maps any. Outlives this.
  void watch_by(MappedWatch& watch) { watch_ = &watch; }
  /// The process has left.
  void find_memory_descriptors() { of_memory_ = MemoryDescriptors(memory_->pid()); }

  Result<std::optional<std::int64_t>> map(const HollowThread& thread, const MappingCall& call,
                                          HomeFiles& files, SecureChannel& guest) override;
  bool allows_stores_to(const struct stat& file) const override;
  bool is_in_the_way_of(const CallRequest& request) const override;
  bool has_changed(Scope scope) override { return watch_->has_changed(scope); }
  /// A file is being read for its digest, or /proc for its writers, which may take long. Nothing is
  /// being sent.
  bool is_reading() const { return reading_ || watch_->is_searching(); }

  /// kAskContent.
  Status send_piece(const Frame& frame, SecureChannel& guest);
  /// kUnmapped. `last_use` gets each content's digest, and where P still has it.
  using LastUse = std::function<void(const Sha256Digest&, ForeignRange)>;
  Status release(const Frame& frame, const LastUse& last_use = {});
  /// Where P has the content with this digest.
  std::optional<ForeignRange> place_of(const Sha256Digest& digest) const;
  /// Gives the number of each content, the content, and its file.
  void for_each(const std::function<void(std::uint32_t, const Content&, FileNumbers)>& use) const;
  /// Grows whenever a content comes or goes.
  std::uint64_t changes() const { return changes_; }
  /// Of a content that it has, as the file is now.
  Status read(std::uint32_t content, std::uint64_t offset, std::span<std::byte> into);
  /// P has mappings or pages that are of no more use.
  bool is_untidy() const { return !tidying_.empty(); }
  Status tidy(Injection& injection);

  /// Where P has them: nothing else is to be done with that.
  std::vector<ForeignRange> places() const;
  bool has(std::uint32_t content) const { return held_.contains(content); }
  /// P is about to have these areas: ours get out of their way, and reach as far as they do.
  Status make_way(Injection& injection, const Layout& layout);
  /// Makes an area of one of our contents, where nothing is mapped.
  Status map_area(Injection& injection, const Area& area) const;
  /// The process is at home.
  Status release_all(Injection& injection);

 private:
  struct Held {
    ForeignRange place;
    std::uint64_t flags = 0;  // of mmap(2)
    dev_t device = 0;
    ino_t inode = 0;
    Content content;
    bool is_bypassed = false;  // mapping_bypass.h

    ForeignRange filled() const { return {place.start, place.start + content.size}; }
  };

  bool may_hold(const MappingCall& call, const OwnedFd& file, const struct stat& status) const;
  void unwatch_unless_held(FileNumbers file);
  Result<std::int64_t> map_aside(Injection& injection, const MappingCall& call,
                                 bool& may_execute) const;
  std::optional<std::uint32_t> find_unchanged(const Held& made, const struct stat& status) const;
  std::optional<std::uint32_t> keep(Held made, const struct stat& status);
  bool holds_file_of(int fd) const;
  void unmap_later(ForeignRange place);
  void drop_pages_later(ForeignRange place);

  const ForeignMemory* memory_;
  const HomeContents* contents_;
  MappedWatch* watch_ = nullptr;
  MemoryDescriptors of_memory_;
  std::map<std::uint32_t, Held> held_;  // by the number of the content
  std::vector<InjectedCall> tidying_;   // each with an address and a length
  std::uint64_t changes_ = 0;
  bool reading_ = false;
};

}  // namespace drover
