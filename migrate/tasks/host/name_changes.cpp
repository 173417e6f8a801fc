#include "migrate/tasks/host/name_changes.h"

#include <linux/magic.h>
#include <sys/statfs.h>

#include <algorithm>
#include <cstdio>

#include "common/clock.h"
#include "migrate/shared_file_systems.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

bool is_same_mount(const Inode& one, const Inode& other) {
  return one.home->name().mount() == other.home->name().mount();
}

bool is_below(const Inode* inode, const Inode& directory) {
  while (inode != &directory && !inode->names.empty()) inode = inode->names.front().directory;
  return inode == &directory;
}

/// It is within what every file system stores, and what nanoseconds in 64 bits can tell.
bool is_usual_time(const std::optional<timespec>& time) {
  return !time || (time->tv_sec >= 0 && time->tv_sec <= UINT32_MAX);
}

}  // namespace

int NameChanges::create(Inode& directory, const std::string& name, mode_t mode,
                        const std::string& target) {
  if (const int error = name.empty() ? ENOENT : check_free(directory, name)) return error;
  const std::string path = directory.path_of(name);
  // The kernel asks for no permission to search a directory for a name that it knows.
  if ((mode & (S_ISUID | S_ISGID)) != 0 || (S_ISDIR(mode) && (mode & S_IXUSR) == 0))
    return view_.refuse(wire::FILE, "it gives an unusual mode to " + path);
  Inode& inode = view_.add_new(directory, name, mode);
  count_entry(directory, inode, 1);
  inode.target = target;
  inode.status.st_size += std::ssize(target);
  const auto kind = S_ISREG(mode)   ? wire::Effect::CREATE
                    : S_ISDIR(mode) ? wire::Effect::MKDIR
                                    : wire::Effect::SYMLINK;
  wire::Effect effect = path_effect(kind, path, mode & ALLPERMS, target);
  effect.set_modified_ns(in_ns(inode.status.st_mtim));
  effect.set_is_modified_now(true);
  if (S_ISREG(mode)) {
    effect.set_file(inode.id);
    view_.log().open(std::move(effect), 0);
  } else {
    view_.log().add(std::move(effect));
  }
  return 0;
}

// Shared file systems have no O_TMPFILE (open(2)), nor has an overlay on older kernels.
int NameChanges::create_unnamed(Inode& directory, mode_t mode, Inode*& file) {
  if (const int error = check_directory(directory)) return error;
  const auto system = directory.home->file_system();
  if (!system) return view_.refuse(system.error());
  if (const auto type = unpacked<struct statfs>(*system).f_type;
      is_shared_file_system(type) || type == OVERLAYFS_SUPER_MAGIC)
    return view_.refuse(wire::FILE, "it makes an unnamed file in " + directory.path());
  file = &view_.add_new(directory, "", S_IFREG | (mode & ACCESSPERMS));
  wire::Effect effect = path_effect(wire::Effect::CREATE, "");
  effect.set_file(file->id);
  view_.log().open(std::move(effect), 0);
  return 0;
}

int NameChanges::link(Inode& file, Inode& directory, const std::string& name) {
  if (file.is_directory()) return EPERM;
  if (file.names.empty())
    return view_.refuse(wire::FILE, "it links a file without a name to " + directory.path_of(name));
  if (const int error = check_owner(file)) return error;
  if (!is_same_mount(file, directory)) return EXDEV;
  if (const int error = check_free(directory, name)) return error;
  if (file.names.front().directory->status.st_dev != directory.status.st_dev)
    return view_.refuse(wire::FILE, "it links " + file.path() + " into another subvolume");
  view_.log().add(path_effect(wire::Effect::LINK, directory.path_of(name), 0, file.path()));
  ++file.status.st_nlink;
  attach({&directory, name}, file);
  return 0;
}

int NameChanges::remove(Inode& directory, const std::string& name) {
  Inode* const inode = view_.find(directory, name);
  if (inode == nullptr) return ENOENT;
  if (const int error = unlink({&directory, name}, *inode)) return error;
  const auto kind = inode->is_directory() ? wire::Effect::RMDIR : wire::Effect::UNLINK;
  view_.log().add(path_effect(kind, directory.path_of(name)));
  return 0;
}

int NameChanges::rename(const Inode::Name& from, const Inode::Name& to, unsigned flags) {
  Inode* const inode = view_.find(*from.directory, from.name);
  Inode* const replaced = view_.find(*to.directory, to.name);
  if (inode == nullptr) return ENOENT;
  if (!is_same_mount(*from.directory, *to.directory)) return EXDEV;
  if (inode == replaced || is_below(to.directory, *inode)) return EINVAL;
  if (const int error = check_removal(*from.directory, *inode)) return error;
  if (const int error = check_directory(*to.directory)) return error;
  const std::string old_path = from.directory->path_of(from.name);
  const bool is_fixed =
      inode->is_directory() && (!inode->is_new || view_.check_access(*inode, W_OK) != 0);
  if (is_fixed || (flags & ~RENAME_NOREPLACE) != 0 ||
      from.directory->status.st_dev != to.directory->status.st_dev)
    return view_.refuse(wire::FILE, "it renames " + old_path);
  if (const int error = replaced != nullptr ? unlink(to, *replaced) : 0) return error;
  view_.log().add(
      path_effect(wire::Effect::RENAME, to.directory->path_of(to.name), flags, old_path));
  detach(from, *inode);
  attach(to, *inode);
  return 0;
}

int NameChanges::set_mode(Inode& inode, mode_t mode) {
  if (const int error = check_owner(inode)) return error;
  mode &= ALLPERMS;
  if ((mode & (S_ISUID | S_ISGID)) != 0 ||
      (inode.is_directory() && (mode & inode.status.st_mode & S_IXUSR) == 0))
    return view_.refuse(wire::FILE, "it gives an unusual mode to " + inode.path());
  inode.status.st_mode = (inode.status.st_mode & S_IFMT) | mode;
  inode.status.st_ctim = view_.now();
  inode.is_changed = inode.has_changed_mode = true;
  if (!inode.names.empty()) view_.log().add(path_effect(wire::Effect::CHMOD, inode.path(), mode));
  return 0;
}

int NameChanges::set_owner(const Inode& inode, uid_t uid, gid_t gid) {
  if (uid == inode.status.st_uid && gid == inode.status.st_gid) return check_owner(inode);
  // As cp -p tries for a file of root's. No task has CAP_CHOWN (chown(2)).
  if (uid != inode.status.st_uid && inode.is_new) return EPERM;
  return view_.refuse(wire::FILE, "it changes the owner or group of " + inode.path());
}

int NameChanges::set_times(Inode& inode, std::optional<timespec> accessed,
                           std::optional<timespec> modified) {
  if (const int error = check_owner(inode)) return error;
  if (!is_usual_time(accessed) || !is_usual_time(modified))
    return view_.refuse(wire::FILE, "it gives an unusual time to " + inode.path());
  wire::Effect effect = path_effect(wire::Effect::SET_TIMES, inode.path());
  if (accessed) effect.set_accessed_ns(in_ns(inode.status.st_atim = *accessed));
  if (modified) effect.set_modified_ns(in_ns(inode.status.st_mtim = *modified));
  effect.set_is_modified_now(modified && in_ns(*modified) == view_.latest_ns());
  inode.status.st_ctim = view_.now();
  inode.is_changed = true;
  if (!inode.names.empty()) view_.log().add(std::move(effect));
  return 0;
}

int NameChanges::check_directory(const Inode& directory) {
  if (!directory.is_directory() || directory.status.st_nlink == 0) return ENOENT;
  if (const int error = view_.check_access(directory, W_OK | X_OK)) return error;
  if (directory.home->name().is_ordinary()) return 0;
  return view_.refuse(wire::FILE, "it changes " + directory.path() + kNotOrdinary);
}

int NameChanges::check_free(Inode& directory, const std::string& name) {
  return view_.find(directory, name) != nullptr ? EEXIST : check_directory(directory);
}

int NameChanges::check_removal(const Inode& directory, const Inode& inode) {
  if (const int error = check_directory(directory)) return error;
  const bool is_anothers =
      (directory.status.st_mode & S_ISVTX) != 0 && inode.status.st_uid != view_.ids().uid;
  if (!is_anothers && is_same_mount(directory, inode) && inode.home->name().is_ordinary()) return 0;
  return view_.refuse(wire::FILE, "it may not be allowed to remove " + inode.path());
}

/// A file of home's that has lost its name may still be open there.
int NameChanges::check_owner(const Inode& inode) {
  if (inode.status.st_uid == view_.ids().uid && inode.home->name().is_ordinary() &&
      (inode.is_new || !inode.names.empty()))
    return 0;
  return view_.refuse(wire::FILE, "it may not be allowed to change " + inode.path());
}

int NameChanges::unlink(const Inode::Name& name, Inode& inode) {
  if (const int error = check_removal(*name.directory, inode)) return error;
  if (inode.is_directory() && view_.list(inode, /*must_last=*/true).size() > 2) return ENOTEMPTY;
  inode.status.st_nlink = inode.is_directory() ? 0 : inode.status.st_nlink - 1;
  detach(name, inode);
  return 0;
}

void NameChanges::attach(const Inode::Name& name, Inode& inode) {
  name.directory->children[name.name] = &inode;
  count_entry(*name.directory, inode, 1);
  inode.names.push_back(name);
  inode.status.st_ctim = view_.now();
  inode.is_changed = inode.has_other_name = true;
}

void NameChanges::detach(const Inode::Name& name, Inode& inode) {
  name.directory->children[name.name] = nullptr;
  count_entry(*name.directory, inode, -1);
  std::erase(inode.names, name);
  inode.status.st_ctim = view_.now();
  inode.is_changed = true;
}

// A link count of 1 says that the file system does not count subdirectories.
void NameChanges::count_entry(Inode& directory, const Inode& inode, int change) {
  if (inode.is_directory() && directory.status.st_nlink > 1) directory.status.st_nlink += change;
  directory.status.st_mtim = directory.status.st_ctim = view_.now();
}

}  // namespace drover::tasks
