#include "migrate/tasks/host/view.h"

#include <dirent.h>

#include <algorithm>
#include <climits>

#include "common/clock.h"
#include "common/text.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

constexpr std::string_view kOwnProcName = std::string_view(kOwnProc).substr(sizeof "/proc");

wire::Entry entry_of(const std::string& name, const struct stat& status) {
  wire::Entry entry;
  entry.set_name(name);
  entry.set_inode(status.st_ino);
  entry.set_type(IFTODT(status.st_mode));
  return entry;
}

wire::Fact make_fact(wire::Fact::Kind kind, const std::string& path, std::uint64_t value) {
  wire::Fact fact;
  fact.set_kind(kind);
  fact.set_path(path);
  fact.set_value(value);
  return fact;
}

}  // namespace

View::View(HomeFiles& home, const wire::Start& start, const TaskIds& ids)
    : home_(home), start_(start), ids_(ids), began_ns_(now_ns(CLOCK_MONOTONIC)) {
  const auto root = home.find("");
  if (!root) {
    refuse(root.error());
    return;
  }
  add(nullptr, "", (*root)->status()).home = *root;
  proc_ = find(inodes_.front(), "proc");
  if (proc_ == nullptr) refuse(wire::FILE, "its home has no /proc");
}

Inode* View::find(Inode& directory, const std::string& name) {
  if (const auto known = directory.children.find(name); known != directory.children.end())
    return known->second;
  const std::string path = directory.path_of(name);
  if (lookups_.size() + inodes_.size() > 2 * kMostNames)
    refuse(wire::SIZE, "it uses too many files");
  if (name.size() > NAME_MAX || path.size() >= PATH_MAX)
    refuse(wire::FILE, "it uses a very long file name");
  if (refusal_ || directory.is_new || directory.status.st_nlink == 0) return nullptr;
  if (Inode* const own = &directory == proc_ ? find_own_process(name) : nullptr) return own;
  const auto file = home_.find(path);
  if (!file) return refuse(file.error()), nullptr;
  Inode* const found = (*file)->name().error() == 0 ? adopt(directory, name, *file) : nullptr;
  walked_names_ += directory.is_listed ? 1 : 0;
  lookups_.push_back({{&directory, name}, found, *file});
  return directory.children[name] = found;
}

std::vector<wire::Entry> View::list(Inode& directory, bool must_last) {
  if (&directory == proc_) refuse(wire::PROCESS, "it lists the processes");
  if (refusal_ || directory.status.st_nlink == 0) return {};
  walked_names_ += directory.is_new ? 0 : 1;
  directory.is_listed = true;
  std::vector<wire::Entry> entries =
      directory.is_new ? std::vector{entry_of(".", directory.status),
                                     entry_of("..", directory.names.front().directory->status)}
                       : list_at_home(directory, must_last);
  // What the task has been told of a name holds, and is a fact of its own.
  std::set<std::string> listed;
  for (wire::Entry& entry : entries) {
    const auto known = directory.children.find(entry.name());
    if (known == directory.children.end()) continue;
    listed.insert(entry.name());
    entry = known->second ? entry_of(known->first, known->second->status) : wire::Entry();
  }
  std::erase_if(entries, [](const wire::Entry& entry) { return entry.name().empty(); });
  for (const auto& [name, child] : directory.children)
    if (child != nullptr && !listed.contains(name))
      entries.push_back(entry_of(name, child->status));
  return entries;
}

int View::check_access(const Inode& inode, unsigned mode) const {
  const wire::Answer& name = inode.home->name();
  if (inode.is_new || inode.has_changed_mode) {
    const bool is_forbidden = (mode & X_OK) && inode.is_regular() && name.forbids_programs();
    return is_forbidden || (mode & S_IRWXO & ~(inode.status.st_mode >> 6)) != 0 ? EACCES : 0;
  }
  if ((mode & R_OK) && name.read_error() != 0) return name.read_error();
  if ((mode & X_OK) && name.execute_error() != 0) return name.execute_error();
  return (mode & W_OK) ? name.write_error() : 0;
}

void View::expect(const std::string& path, const wire::FileId& id) {
  Inode* at = inode(1);
  for (const std::string& name : split_words(path, "/"))
    at = at != nullptr && at->is_directory() ? find(*at, name) : nullptr;
  if (at == nullptr || !is_file(id, at->home->status()))
    refuse(wire::STREAM, "it has inherited a file that is no longer " + path);
}

std::string View::add_stream(int index) {
  Inode& file = add_new(*proc_, ".stream-" + std::to_string(index), S_IFREG);
  const ino_t number = file.status.st_ino;
  file.status = unpacked<struct stat>(start_.streams(index).status());
  file.status.st_ino = number;
  file.stream = index;
  return file.path();
}

Inode& View::add_new(Inode& directory, const std::string& name, mode_t mode) {
  constexpr off_t kBlockBytes = 4096;
  const bool inherits_group = (directory.status.st_mode & S_ISGID) != 0;
  struct stat status = directory.status;
  status.st_mode = mode | (S_ISDIR(mode) && inherits_group ? S_ISGID : 0);
  status.st_nlink = S_ISDIR(mode) ? 2 : name.empty() ? 0 : 1;
  status.st_uid = ids_.uid;
  status.st_gid = inherits_group ? status.st_gid : ids_.gid;
  status.st_size = S_ISDIR(mode) ? kBlockBytes : 0;
  status.st_blocks = status.st_size / S_BLKSIZE;
  status.st_atim = status.st_mtim = status.st_ctim = now();
  Inode& inode = add(name.empty() ? nullptr : &directory, name, status);
  inode.home = directory.home;
  inode.is_new = true;
  inode.birth_ns = latest_ns_;
  return inode;
}

timespec View::now() {
  constexpr std::int64_t kSecond = 1'000'000'000;
  const std::uint64_t elapsed_ns = now_ns(CLOCK_MONOTONIC) - began_ns_;
  latest_ns_ = static_cast<std::int64_t>((start_.now_ns() + elapsed_ns) & INT64_MAX);
  return {latest_ns_ / kSecond, latest_ns_ % kSecond};
}

bool View::has_unseen_time(const Inode& inode) const {
  return (inode.is_new || inode.is_changed) && !inode.is_directory() && !inode.stream &&
         in_ns(inode.status.st_mtim) > seen_ns_;
}

void View::see_time(const Inode& inode) {
  if (has_unseen_time(inode)) seen_ns_ = in_ns(inode.status.st_mtim);
}

int View::refuse(wire::Cause cause, const std::string& why) {
  if (!refusal_) refusal_ = discard_for(cause, why);
  return EIO;
}

int View::refuse(const Error& error) {
  if (error.code == ESTALE || error.code == ENOENT || error.code == ENOTDIR)
    return refuse(wire::CONFLICT, error.what + " has changed");
  return refuse(wire::FILE, error.message());
}

std::uint64_t View::fetched_bytes() const {
  std::uint64_t sum = 0;
  for (const Inode& inode : inodes_)
    if (inode.home && !is_software(inode.home->path(), inode.status))
      sum += inode.use.fetched_bytes;
  return sum;
}

wire::Log View::finish() {
  for (const Lookup& lookup : lookups_)
    if (may_test_mount_point(lookup))
      refuse(wire::FILE, "it examines the mount point " + lookup.home->path());
  std::set<std::string> passing;
  for (const auto& [name, found, home] : lookups_)
    if (found == nullptr && name.directory->children.at(name.name) == nullptr)
      passing.insert(home->path());
  log_.claim(passing);

  wire::Log log;
  for (Inode& inode : inodes_) {
    if (log_.find(inode.id) != nullptr) {
      if (inode.is_temporary()) log_.drop(inode.id);
      if (inode.is_measured && log_.was_opened_under_claim(inode.id)) inode.is_examined = true;
      if (inode.has_appended && !inode.only_appended) inode.is_examined = true;
      if (inode.only_appended && !inode.is_examined) log_.mark_appending(inode.id);
    }
    for (const auto& [part, sum] : inode.use.unsettled_parts)
      (*log.add_facts() = make_fact(wire::Fact::PART, inode.home->path(), sum)).set_part(part);
  }
  for (const auto& [path, fact] : listings_) *log.add_facts() = fact;
  // By directory, which home then opens once.
  std::ranges::stable_sort(lookups_, {}, [](const Lookup& one) { return one.name.directory->id; });
  for (const Lookup& lookup : lookups_)
    if (!is_kernel_path(lookup.home->path())) *log.add_facts() = fact_of(lookup);
  log_.finish(log, seen_ns_);
  return log;
}

// The view is one device, on which no two files may have the same number.
Inode& View::add(Inode* directory, const std::string& name, const struct stat& status) {
  constexpr ino_t kSpareNumbers = ino_t{1} << 52;
  Inode& inode = inodes_.emplace_back();
  inode.id = inodes_.size();
  inode.status = status;
  if (!numbers_.insert(status.st_ino).second) inode.status.st_ino = kSpareNumbers + inode.id;
  numbers_.insert(inode.status.st_ino);
  if (directory == nullptr) return inode;
  inode.names.push_back({directory, name});
  return *(directory->children[name] = &inode);
}

/// Null for what is home's in /proc.
Inode* View::find_own_process(const std::string& name) {
  if (name == kOwnProcName) return &add_new(*proc_, name, S_IFDIR | 0555);
  const auto pid = parse_number<std::uint32_t>(name);
  if (!pid && name != "self" && name != "thread-self" && name != "net") return nullptr;
  if (name == "net") refuse(wire::FILE, "it reads /proc/net");
  if (pid && std::cmp_not_equal(*pid, start_.pid()) &&
      *pid - start_.first_child_pid() > static_cast<std::uint32_t>(kPidsOfTask))
    refuse(wire::PROCESS, "it refers to another process");
  Inode& link = add_new(*proc_, name, S_IFLNK | ACCESSPERMS);
  link.target = std::string(kOwnProcName) + "/" + name;
  link.status.st_size = std::ssize(link.target);
  return &link;
}

Inode* View::adopt(Inode& directory, const std::string& name,
                   const std::shared_ptr<HomeFile>& file) {
  check_usable(directory, *file);
  const struct stat& status = file->status();
  Inode* unshared = nullptr;
  Inode*& inode =
      is_kernel_path(file->path()) ? unshared : by_identity_[{status.st_dev, status.st_ino}];
  if (inode == nullptr) {
    inode = &add(&directory, name, status);
    inode->home = file;
    inode->target = file->name().data();
    inode->is_examined = !S_ISREG(status.st_mode) || file->name().write_error() != 0;
    if (S_ISLNK(status.st_mode)) inode->status.st_size = std::ssize(inode->target);
    return inode;
  }
  if (inode->home->stamp() != file->stamp()) return refuse(Error{ESTALE, file->path()}), nullptr;
  if (S_ISDIR(status.st_mode) || status.st_nlink == 1)
    return refuse(wire::FILE, "it reaches " + file->path() + " by two paths"), nullptr;
  inode->names.push_back({&directory, name});
  return inode;
}

void View::check_usable(const Inode& directory, const HomeFile& file) {
  const struct stat& status = file.status();
  // The kernel opens a special file without asking, so the lookup is all that can be refused.
  const bool is_harmless = std::ranges::any_of(kHarmlessDevices, [&](const auto& device) {
    return device.is(status) && device.path == file.path();
  });
  if (!S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode) && !S_ISLNK(status.st_mode) &&
      !is_harmless && !(S_ISFIFO(status.st_mode) && file.path() == start_.jobserver_fifo()))
    refuse(wire::FILE, "it uses the socket, FIFO or device " + file.path());
  if (directory.is_listed && S_ISDIR(status.st_mode) && status.st_dev != directory.status.st_dev)
    refuse(wire::FILE, "it searches across the mount point " + file.path());
  for (const wire::Stream& stream : start_.streams())
    if (stream.kind() == wire::Stream::OUTPUT_FILE &&
        is_file(id_of_file(unpacked<struct stat>(stream.status())), status))
      refuse(wire::STREAM, "it uses its output file by name: " + file.path());
}

// A listing that is fetched before the task's first effect was true then, and need not stay so:
// rustc lists the directory that its siblings write.
std::vector<wire::Entry> View::list_at_home(Inode& directory, bool must_last) {
  HomeFile& home = *directory.home;
  const auto listing = home.list();
  if (!listing) return refuse(listing.error()), std::vector<wire::Entry>();
  const auto& entries = (*listing)->entries();
  if (!is_kernel_path(home.path()) && ((*listing)->is_settled() || must_last || !log_.empty())) {
    std::uint64_t sum = 0;
    for (const wire::Entry& entry : entries) sum += listing_stamp(entry.name(), entry.type());
    const wire::Fact fact = (*listing)->is_settled()
                                ? make_fact(wire::Fact::WHOLE, home.path(), home.stamp())
                                : make_fact(wire::Fact::LISTING, home.path(), sum);
    if (listings_.try_emplace(home.path(), fact).first->second.value() != fact.value())
      refuse(Error{ESTALE, home.path()});
  }
  return {entries.begin(), entries.end()};
}

/// The view is one mount. A program that asks whether something is mounted has been told no, and so
/// has not gone in. Many look at /tmp without using it, and a shell at the directory that its
/// environment calls current.
bool View::may_test_mount_point(const Lookup& lookup) const {
  const std::string& path = lookup.home->path();
  const Inode* const found = lookup.found;
  return found != nullptr && found->is_directory() && found->children.empty() &&
         !found->is_listed &&
         lookup.home->name().mount() != lookup.name.directory->home->name().mount() &&
         !is_kernel_path(path) && path != start_.directory() && path != P_tmpdir &&
         path != variable_of(start_, "PWD");
}

wire::Fact View::fact_of(const Lookup& lookup) const {
  const HomeFile& home = *lookup.home;
  const Inode* const found = lookup.found;
  wire::Fact fact = make_fact(wire::Fact::IDENTITY, home.path(), 0);
  if (found != nullptr) fact.set_value(identity_stamp(home.status()));
  if (found != nullptr && found->is_measured)
    fact = make_fact(wire::Fact::APPENDED, home.path(), append_stamp(home.status()));
  if (found != nullptr && found->is_examined && (found->is_regular() || !found->target.empty()))
    fact = make_fact(wire::Fact::WHOLE, home.path(), home.stamp());
  const Inode& directory = *lookup.name.directory;
  const bool is_writable =
      found != nullptr && found->is_regular() && home.name().write_error() == 0;
  // On an overlay, a change in a directory may give that a new number.
  fact.set_is_changeable((is_writable || directory.home->name().write_error() == 0) &&
                         (found == nullptr || !found->is_directory()));
  fact.set_is_changed(log_.has_touched(home.path()) || directory.status.st_nlink == 0 ||
                      (found != nullptr && found->is_changed));
  // The commit itself may change it through another name.
  if (fact.is_changed() && home.status().st_nlink > 1) fact.set_is_changeable(false);
  return fact;
}

}  // namespace drover::tasks
