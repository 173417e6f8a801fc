#include "migrate/tasks/host/fuse_server.h"

#include <fcntl.h>
#include <sys/statfs.h>

#include <algorithm>

#include "common/selinux.h"
#include "common/text.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

// Newer than Debian 12's header.
constexpr std::uint32_t kPassthroughInFlags2 = 1 << 5, kOpenPassthrough = 1 << 7;
constexpr std::uint32_t kFuseStatx = 52, kFuseCopyFileRange64 = 53;
struct InitReply {
  std::uint32_t major = 7, minor = 38, max_readahead = FuseServer::kMostTransfer, flags = 0;
  std::uint16_t max_background = 64, congestion_threshold = 64;
  std::uint32_t max_write = FuseServer::kMostTransfer, time_gran = 1;
  std::uint16_t max_pages = 0, map_alignment = 0;
  std::uint32_t flags2 = 0, max_stack_depth = 1;
  std::array<std::uint32_t, 6> unused{};
};
struct OpenReply {
  std::uint64_t handle = 0;
  std::uint32_t flags = 0, backing = 0;
};

constexpr std::uint64_t kForeverSeconds = 1 << 30;
constexpr std::string_view kAccessAcl = "system.posix_acl_access";

bool is_kernel_file(const Inode& file) { return !file.is_new && is_kernel_path(file.home->path()); }

/// The mode that an ACL of owner, group and others stands for
/// (include/uapi/linux/posix_acl_xattr.h).
std::optional<mode_t> mode_of_plain_acl(ByteView value) {
  constexpr std::size_t kHeader = 4, kEntry = 8, kPermissionsAt = 2;
  if (value.size() != kHeader + 3 * kEntry) return std::nullopt;
  mode_t mode = 0;
  for (std::size_t at = kHeader + kPermissionsAt; at < value.size(); at += kEntry)
    mode = mode << 3 | (std::to_integer<mode_t>(value[at]) & S_IRWXO);
  return mode;
}

}  // namespace

void FuseServer::serve(ByteView request) {
  in_ = WireReader(request);
  const auto header = in_.record<fuse_in_header>();
  if (header.opcode == FUSE_INTERRUPT) return;  // a local file system is not interrupted either
  if (header.opcode == FUSE_FORGET) return forget(header.nodeid);
  if (header.opcode == FUSE_BATCH_FORGET) {
    in_.record<fuse_batch_forget_in>();
    while (in_.remaining() >= sizeof(fuse_forget_one)) forget(in_.record<fuse_forget_one>().nodeid);
    return;
  }
  reply_.clear();
  caller_ = header.pid;
  Inode* const inode = view_.inode(std::max<std::uint64_t>(header.nodeid, FUSE_ROOT_ID));
  const int error = inode != nullptr ? answer(header.opcode, *inode) : ESTALE;
  if (in_.failed()) view_.refuse(wire::NODE, "malformed FUSE request");
  constexpr int kMostErrno = 511;
  if (error < 0 || error > kMostErrno) view_.refuse(wire::NODE, "invalid error number");
  if (!view_.refusal()) send(-error, header.unique, error == 0 ? reply_ : std::string_view());
}

int FuseServer::answer(std::uint32_t operation, Inode& inode) {
  switch (operation) {
    case FUSE_INIT:
      return initialize();
    case FUSE_GETATTR:
    case kFuseStatx:
      files_.examine(inode, caller_);
      if (!jvm_counters_.is_check_by_jvm(inode, caller_)) view_.settle_number(inode);
      return operation == kFuseStatx ? tell_with_birth(inode) : tell_attributes(inode);
    case FUSE_SETATTR:
      return set_attributes(inode);
    case FUSE_ACCESS:
      return view_.check_access(inode, in_.record<fuse_access_in>().mask);
    case FUSE_READLINK:
      return reply_ = inode.target, 0;
    case FUSE_GETXATTR:
    case FUSE_LISTXATTR:
      return tell_extended(inode, operation == FUSE_LISTXATTR);
    case FUSE_SETXATTR:
    case FUSE_REMOVEXATTR:
      return set_extended(inode, operation == FUSE_REMOVEXATTR);
    case FUSE_STATFS:
      return tell_file_system(inode);
    case FUSE_FSYNC:
    case FUSE_FSYNCDIR:
      return files_.sync(inode), 0;
    case FUSE_RELEASE:
    case FUSE_RELEASEDIR:
      return release(inode);
    case FUSE_IOCTL:
      if (_IOC_TYPE(in_.record<fuse_ioctl_in>().cmd) == _IOC_TYPE(TCGETS)) return ENOTTY;
      return view_.refuse(wire::FILE, "it calls ioctl on " + inode.path());
    case FUSE_DESTROY:
      return 0;
    case FUSE_FLUSH:  // the kernel does without these
    case FUSE_POLL:
    case FUSE_COPY_FILE_RANGE:
    case kFuseCopyFileRange64:
      return ENOSYS;
    default:
      if (inode.is_directory()) return answer_for_directory(operation, inode);
      if (inode.is_regular()) return answer_for_file(operation, inode);
      return view_.refuse(wire::FILE, "it does something unusual to " + inode.path());
  }
}

int FuseServer::answer_for_directory(std::uint32_t operation, Inode& directory) {
  if (const int error =
          operation == FUSE_OPENDIR
              ? jvm_counters_.check_open(directory, in_.record<fuse_open_in>().flags, caller_)
              : jvm_counters_.check_use(directory))
    return error;
  switch (operation) {
    case FUSE_LOOKUP:
      return look_up(directory, take_name());
    case FUSE_OPENDIR:
      if (const int error = view_.check_access(directory, R_OK)) return error;
      return open_handle(directory, 0);
    case FUSE_READDIR:
      return read_directory(directory);
    case FUSE_CREATE:
      return create_and_open(directory);
    case FUSE_TMPFILE: {
      const auto wanted = in_.record<fuse_create_in>();
      Inode* file = nullptr;
      if (const int error = names_.create_unnamed(directory, wanted.mode, file)) return error;
      tell_entry(file);
      return open(*file, wanted.flags, true);
    }
    case FUSE_MKDIR:
      return create(directory, S_IFDIR | (in_.record<fuse_mkdir_in>().mode & ALLPERMS), false);
    case FUSE_SYMLINK:
      return create(directory, S_IFLNK | ACCESSPERMS, true);
    case FUSE_LINK: {
      Inode* const file = view_.inode(in_.record<fuse_link_in>().oldnodeid);
      const std::string name = take_name();
      const int error = file != nullptr ? names_.link(*file, directory, name) : ESTALE;
      return error != 0 ? error : look_up(directory, name);
    }
    case FUSE_UNLINK:
    case FUSE_RMDIR:
      return names_.remove(directory, take_name());
    case FUSE_RENAME:
      return rename(directory, in_.record<fuse_rename_in>().newdir, 0);
    case FUSE_RENAME2: {
      const auto wanted = in_.record<fuse_rename2_in>();
      return rename(directory, wanted.newdir, wanted.flags);
    }
    default:
      return view_.refuse(wire::FILE, "it makes a special file in " + directory.path());
  }
}

int FuseServer::answer_for_file(std::uint32_t operation, Inode& file) {
  switch (operation) {
    case FUSE_OPEN:
      jvm_counters_.note_open(file);
      return open(file, in_.record<fuse_open_in>().flags, false);
    case FUSE_READ:
      return read(file);
    case FUSE_WRITE:
      return write(file);
    case FUSE_GETLK:
    case FUSE_SETLK:
    case FUSE_SETLKW:
      return lock(operation, file);
    case FUSE_LSEEK: {  // for data or a hole, of which the view has none
      const auto wanted = in_.record<fuse_lseek_in>();
      if (file.status.st_blocks < file.status.st_size / S_BLKSIZE) break;
      file.examine();
      if (wanted.offset >= file.size()) return ENXIO;
      return say(fuse_lseek_out{wanted.whence == SEEK_DATA ? wanted.offset : file.size()});
    }
    case FUSE_FALLOCATE: {
      const auto wanted = in_.record<fuse_fallocate_in>();
      if (wanted.mode != 0) break;
      const std::uint64_t size =
          std::max<std::uint64_t>(file.size(), wanted.offset + wanted.length);
      return files_.resize(wire::Effect::ALLOCATE, file, size);
    }
    default:
      break;
  }
  return view_.refuse(wire::FILE, "it does something unusual to " + file.path());
}

int FuseServer::initialize() {
  std::array<std::uint32_t, 5> offer{};  // before Linux 5.17 it ends before flags2
  for (std::uint32_t& word : offer) word = in_.remaining() > 0 ? in_.number<std::uint32_t>() : 0;
  InitReply reply;
  reply.flags = offer[3] & (FUSE_ASYNC_READ | FUSE_POSIX_LOCKS | FUSE_FLOCK_LOCKS |
                            FUSE_ATOMIC_O_TRUNC | FUSE_BIG_WRITES | FUSE_CACHE_SYMLINKS |
                            FUSE_PARALLEL_DIROPS | FUSE_HANDLE_KILLPRIV_V2 | FUSE_INIT_EXT);
  reply.flags2 = offer[4] & kPassthroughInFlags2;
  if (view_.ids().is_single()) reply.flags2 = 0;
  passes_through_ = reply.flags2 != 0;
  return say(reply);
}

// Without a name it cannot be looked up again.
void FuseServer::forget(std::uint64_t id) {
  const Inode* const inode = view_.inode(id);
  if (inode != nullptr && inode->is_temporary() && view_.log().find(id)) view_.log().drop(id);
}

int FuseServer::look_up(Inode& directory, const std::string& name) {
  if (const int error = view_.check_access(directory, X_OK)) return error;
  const Inode* const found = view_.use(directory, name);
  const Lookup* const lookup = View::lookup_of(directory, name);
  const bool may_change = lookup != nullptr && lookup->is_changeable && lookup->is_as_at_home();
  if (may_change && (found == nullptr || found->is_regular()))
    polling_.note_look(caller_, directory, name);
  return tell_entry(found, !may_change);
}

/// Null: the name is missing.
int FuseServer::tell_entry(const Inode* found, bool may_be_cached) {
  fuse_entry_out entry{};
  entry.entry_valid = may_be_cached ? kForeverSeconds : 0;
  if (found != nullptr) {
    entry.nodeid = found->id;
    entry.attr_valid = attribute_seconds(*found);
    entry.attr = attributes_of(*found);
  }
  return say(entry);
}

int FuseServer::create(Inode& directory, mode_t mode, bool has_target) {
  const std::string name = take_name(), target = has_target ? take_name() : "";
  if (const int error = names_.create(directory, name, mode, target)) return error;
  if (S_ISDIR(mode)) names_.note_maker(caller_);
  return look_up(directory, name);
}

int FuseServer::create_and_open(Inode& directory) {
  const auto wanted = in_.record<fuse_create_in>();
  const std::string name = take_name();
  if (const int error = names_.create(directory, name, S_IFREG | (wanted.mode & ALLPERMS), ""))
    return error;
  names_.note_opened({&directory, name}, wanted.flags);
  Inode* const file = view_.find(directory, name);
  tell_entry(file);
  return open(*file, wanted.flags, true);
}

int FuseServer::rename(Inode& from, std::uint64_t to, unsigned flags) {
  const std::string old_name = take_name(), new_name = take_name();
  Inode* const target = view_.inode(to);
  if (target == nullptr || !target->is_directory()) return ENOTDIR;
  return names_.rename({&from, old_name}, {target, new_name}, flags);
}

int FuseServer::read_directory(Inode& directory) {
  const auto wanted = in_.record<fuse_read_in>();
  const auto handle = handles_.find(wanted.fh);
  if (handle == handles_.end()) return EBADF;
  std::vector<wire::Entry>& entries = handle->second.entries;
  if (wanted.offset == 0 || entries.empty()) entries = view_.list(directory, /*must_last=*/false);
  if (wanted.offset == 0 && view_.check_access(directory, W_OK) == 0)
    polling_.note_look(caller_, directory);
  for (std::uint64_t index = wanted.offset; index < entries.size(); ++index) {
    const wire::Entry& entry = entries[index];
    const std::size_t end =
        FUSE_DIRENT_ALIGN(reply_.size() + FUSE_NAME_OFFSET + entry.name().size());
    if (end > wanted.size) break;
    say(std::array{entry.inode(), index + 1});
    say(std::array{static_cast<std::uint32_t>(entry.name().size()), entry.type()});
    reply_.append(entry.name()).resize(end);
  }
  return 0;
}

int FuseServer::open(Inode& file, unsigned flags, bool has_created) {
  constexpr std::uint64_t kWorthPassingBytes = 64 << 10;
  if ((flags & O_NOATIME) != 0 && file.status.st_uid != view_.ids().uid) return EPERM;
  if (const int error = files_.open(file, flags, has_created)) return error;
  if (file.stream) return say(OpenReply{0, FOPEN_DIRECT_IO});
  if (is_kernel_file(file)) {
    if (file.status.st_size != file.home->status().st_size)
      return view_.refuse(wire::FILE, "it opens " + file.path() + " while it splices from it");
    return open_handle(file, FOPEN_DIRECT_IO);
  }
  // The kernel does not look up a common log again once the task has added its own line.
  if (file.has_appended && (flags & O_ACCMODE) == O_RDONLY) polling_.note_look(caller_, file);
  if (!file.backing) {
    const bool stays = !file.is_new && !file.is_changed && (flags & O_ACCMODE) == O_RDONLY &&
                       (file.is_program() || view_.check_access(file, W_OK) != 0);
    const bool passes = passes_through_ && stays && file.size() >= kWorthPassingBytes;
    const OwnedFd* const content = passes ? file.home->whole(file.use) : nullptr;
    file.backing = content != nullptr ? device_.pass_through(*content) : 0;
  }
  if (*file.backing != 0) return say(OpenReply{0, kOpenPassthrough, *file.backing});
  return say(OpenReply{0, FOPEN_KEEP_CACHE});
}

int FuseServer::open_handle(const Inode& inode, std::uint32_t flags) {
  if (handles_.size() >= kMostHandles)
    return view_.refuse(wire::SIZE, "it has too many directories open");
  handles_[++last_handle_].inode = &inode;
  return say(OpenReply{last_handle_, flags});
}

int FuseServer::release(Inode& inode) {
  const auto handle = handles_.extract(in_.record<fuse_release_in>().fh);
  if (handle && handle.mapped().is_spliced) inode.status.st_size = inode.home->status().st_size;
  files_.release(inode);
  return 0;
}

// Since Linux 6.5, splice(2) reads a FUSE file through the page cache and only up to its size
// (fuse_splice_read in fs/fuse/file.c), which for most files of /proc is 0.
int FuseServer::prepare_splice(Inode& file) {
  if (!file.is_regular() || !is_kernel_file(file)) return ENODATA;
  const auto found = std::ranges::find(handles_, &file, [](auto& one) { return one.second.inode; });
  if (found == handles_.end() || file.opens > 1)
    return view_.refuse(wire::FILE, "it has " + file.path() + " open twice, and splices from it");
  Handle& handle = found->second;
  if (!std::exchange(handle.is_spliced, true) && handle.content.empty()) {
    auto fetched = file.home->read_kernel_file();
    if (!fetched) return view_.refuse(fetched.error());
    handle.content = *std::move(fetched);
  }
  file.status.st_size = std::ssize(handle.content);
  return ENODATA;
}

int FuseServer::read(Inode& file) {
  const auto wanted = in_.record<fuse_read_in>();
  if (wanted.size > kMostTransfer) return EINVAL;
  if (!is_kernel_file(file)) return files_.read(file, wanted.offset, wanted.size, reply_);
  const auto handle = handles_.find(wanted.fh);
  if (handle == handles_.end()) return EBADF;
  std::string& content = handle->second.content;
  if (!handle->second.is_spliced && (wanted.offset == 0 || content.empty())) {
    auto fetched = file.home->read_kernel_file();
    if (!fetched) return view_.refuse(fetched.error());
    content = *std::move(fetched);
  }
  if (wanted.offset < content.size()) reply_.assign(content, wanted.offset, wanted.size);
  return 0;
}

int FuseServer::write(Inode& file) {
  const auto wanted = in_.record<fuse_write_in>();
  const ByteView data = in_.raw(wanted.size);
  if ((wanted.write_flags & FUSE_WRITE_CACHE) != 0 && !file.is_new)
    return view_.refuse(wire::FILE, "it writes to a shared mapping of " + file.path());
  const std::string_view bytes(reinterpret_cast<const char*>(data.data()), data.size());
  const int error = files_.write(file, wanted.offset, bytes, (wanted.flags & O_APPEND) != 0);
  return error != 0 ? error : say(fuse_write_out{wanted.size, 0});
}

int FuseServer::lock(std::uint32_t operation, Inode& file) {
  const auto wanted = in_.record<fuse_lk_in>();
  if (const int error = files_.lock(file, wanted.owner)) return error;
  return operation == FUSE_GETLK ? say(fuse_lk_out{{0, 0, F_UNLCK, 0}}) : 0;
}

int FuseServer::set_attributes(Inode& inode) {
  const auto in = in_.record<fuse_setattr_in>();
  const auto has = [&](std::uint32_t fields) { return (in.valid & fields) != 0; };
  const auto time = [&](std::uint32_t field, std::uint32_t is_now, std::uint64_t seconds,
                        long nanoseconds) {
    if (!has(field) || has(is_now)) return timespec{0, has(field) ? UTIME_NOW : UTIME_OMIT};
    return timespec{static_cast<time_t>(seconds), nanoseconds % 1'000'000'000};
  };
  int error = 0;
  if (has(FATTR_UID | FATTR_GID)) {
    const TaskIds& ids = view_.ids();
    error = names_.set_owner(inode, has(FATTR_UID) ? ids.node_uid(in.uid) : inode.status.st_uid,
                             has(FATTR_GID) ? ids.node_gid(in.gid) : inode.status.st_gid);
  }
  if (error == 0 && has(FATTR_MODE)) error = names_.set_mode(inode, in.mode);
  if (error == 0 && has(FATTR_SIZE)) {
    error = !inode.is_regular() ? EINVAL : has(FATTR_FH) ? 0 : view_.check_access(inode, W_OK);
    if (error == 0) error = files_.resize(wire::Effect::TRUNCATE, inode, in.size);
  } else if (error == 0 && has(FATTR_ATIME | FATTR_MTIME)) {
    error = names_.set_times(inode, time(FATTR_ATIME, FATTR_ATIME_NOW, in.atime, in.atimensec),
                             time(FATTR_MTIME, FATTR_MTIME_NOW, in.mtime, in.mtimensec));
  }
  return error != 0 ? error : tell_attributes(inode);
}

int FuseServer::tell_attributes(const Inode& inode) {
  return say(fuse_attr_out{attribute_seconds(inode), 0, 0, attributes_of(inode)});
}

// struct fuse_statx_out is four words and a struct statx.
int FuseServer::tell_with_birth(const Inode& inode) {
  constexpr std::uint64_t kSecond = 1'000'000'000;
  const auto time = [](std::uint64_t seconds, std::uint32_t nanoseconds) {
    return statx_timestamp{static_cast<std::int64_t>(seconds), nanoseconds, 0};
  };
  const fuse_attr plain = attributes_of(inode);
  const std::uint64_t birth_ns = inode.is_new ? inode.birth_ns : inode.home->name().birth_ns();
  struct statx out {};
  out.stx_mask = STATX_BASIC_STATS | (inode.home->name().has_birth_ns() ? STATX_BTIME : 0);
  out.stx_blksize = plain.blksize;
  out.stx_nlink = plain.nlink;
  out.stx_uid = plain.uid;
  out.stx_gid = plain.gid;
  out.stx_mode = plain.mode;
  out.stx_ino = plain.ino;
  out.stx_size = plain.size;
  out.stx_blocks = plain.blocks;
  out.stx_atime = time(plain.atime, plain.atimensec);
  out.stx_btime = time(birth_ns / kSecond, birth_ns % kSecond);
  out.stx_ctime = time(plain.ctime, plain.ctimensec);
  out.stx_mtime = time(plain.mtime, plain.mtimensec);
  out.stx_rdev_major = major(inode.status.st_rdev);
  out.stx_rdev_minor = minor(inode.status.st_rdev);
  say(std::array<std::uint64_t, 4>{attribute_seconds(inode)});
  return say(out);
}

int FuseServer::tell_extended(Inode& inode, bool lists) {
  const std::uint32_t room = in_.record<fuse_getxattr_in>().size;
  const std::string name = lists ? "" : take_attribute_name();
  const auto& all =
      (inode.is_new ? wire::Answer::default_instance() : inode.home->name()).attributes();
  std::string value;
  if (lists) {
    for (const wire::Attribute& attribute : all) value += attribute.name() + '\0';
    if (inode.is_new && !view_.start().context().empty())
      value += std::string(selinux::kLabelAttribute) + '\0';
  } else if (name == kOffsetAttribute) {
    return files_.tell_offset(inode), ENODATA;
  } else if (name.starts_with(kStatusAttribute) && name.size() > kStatusAttribute.size()) {
    const auto thread = parse_number<std::uint32_t>(name.substr(kStatusAttribute.size() + 1));
    files_.expect_question(inode, thread.value_or(0), Asker{name[kStatusAttribute.size()]});
    return ENODATA;
  } else if (name.starts_with(kOwnerAttribute)) {
    const auto index = parse_number(name.substr(kOwnerAttribute.size()));
    if (!index || *index >= owners_.size()) return ENODATA;
    value = packed(owners_[*index]);
  } else if (name == kSpliceAttribute) {
    return prepare_splice(inode);
  } else if (name == kFileSystemAttribute) {
    if (inode.stream) return view_.refuse(wire::STREAM, "it asks where an inherited file is");
    auto answer = inode.home->file_system();
    if (!answer) return view_.refuse(answer.error());
    value = *std::move(answer);
  } else {
    const auto found = std::ranges::find(all, name, &wire::Attribute::name);
    if (found == all.end()) return ENODATA;
    // The kernel would take the IDs in it for the node's.
    if (name.starts_with(kAclPrefix))
      return view_.refuse(wire::FILE, "it reads the ACL of " + inode.path());
    value = found->value();
  }
  if (room == 0) return say(fuse_getxattr_out{static_cast<std::uint32_t>(value.size()), 0});
  reply_ = value;
  return value.size() > room ? ERANGE : 0;
}

// cp -p, install and sed -i set modes by way of ACLs, and remove those that are not there.
int FuseServer::set_extended(Inode& inode, bool removes) {
  if (!removes) in_.raw(FUSE_COMPAT_SETXATTR_IN_SIZE);
  const std::string name = take_attribute_name();
  if (removes && name.starts_with(kAclPrefix))
    return names_.set_owner(inode, inode.status.st_uid, inode.status.st_gid);
  const auto mode = name == kAccessAcl ? mode_of_plain_acl(in_.raw(in_.remaining())) : std::nullopt;
  if (!mode) return view_.refuse(wire::FILE, "it changes extended attributes of " + inode.path());
  send(FUSE_NOTIFY_INVAL_INODE, 0, packed(fuse_notify_inval_inode_out{inode.id, -1, 0}));
  return names_.set_mode(inode, (inode.status.st_mode & ~ACCESSPERMS) | *mode);
}

int FuseServer::tell_file_system(const Inode& inode) {
  const auto answer = inode.home->file_system();
  if (!answer) return view_.refuse(answer.error());
  const auto home = unpacked<struct statfs>(*answer);
  const auto narrow = [](long value) { return static_cast<std::uint32_t>(value); };
  return say(fuse_kstatfs{home.f_blocks,
                          home.f_bfree,
                          home.f_bavail,
                          home.f_files,
                          home.f_ffree,
                          narrow(home.f_bsize),
                          narrow(home.f_namelen),
                          narrow(home.f_frsize),
                          0,
                          {}});
}

/// The kernel has to ask for as long as the answer would tell the task something new.
std::uint64_t FuseServer::attribute_seconds(const Inode& inode) {
  const bool is_known = !inode.is_regular() || ((inode.is_examined || inode.is_emptied) &&
                                                !inode.stream && !is_kernel_file(inode));
  return is_known && inode.is_numbered ? kForeverSeconds : 0;
}

fuse_attr FuseServer::attributes_of(const Inode& inode) {
  if (inode.is_new || inode.is_changed || inode.has_changed_entries)
    view_.times().tell(inode.status);
  const struct stat& status = inode.status;
  fuse_attr out{};
  out.ino = status.st_ino;
  out.size = status.st_size;
  out.blocks = status.st_blocks;
  out.atime = status.st_atim.tv_sec;
  out.mtime = status.st_mtim.tv_sec;
  out.ctime = status.st_ctim.tv_sec;
  out.atimensec = status.st_atim.tv_nsec;
  out.mtimensec = status.st_mtim.tv_nsec;
  out.ctimensec = status.st_ctim.tv_nsec;
  out.mode = status.st_mode;
  out.nlink = status.st_nlink;
  out.uid = view_.ids().node_uid(status.st_uid);
  out.gid = view_.ids().node_gid(status.st_gid);
  out.rdev = status.st_rdev;
  out.blksize = status.st_blksize;
  if (view_.ids().is_single()) {
    if (out.blocks >> kOwnerIndexShift != 0)
      view_.refuse(wire::SIZE, inode.path() + " is too large");
    out.blocks |= index_of({status.st_uid, status.st_gid}) << kOwnerIndexShift;
    out.uid = out.gid = view_.ids().outer;
  }
  return out;
}

std::uint64_t FuseServer::index_of(const FileOwner& owner) {
  if (!std::ranges::contains(owners_, owner)) owners_.push_back(owner);
  return std::ranges::find(owners_, owner) - owners_.begin();
}

std::string FuseServer::take_name() {
  std::string name;
  while (const char letter = in_.number<char>()) name += letter;
  return name;
}

std::string FuseServer::take_attribute_name() {
  std::string name = take_name();
  return name.starts_with(kAclAlias) ? name.replace(0, kAclAlias.size(), kAclPrefix) : name;
}

void FuseServer::send(std::int32_t error, std::uint64_t unique, std::string_view body) const {
  const auto size = static_cast<std::uint32_t>(sizeof(fuse_out_header) + body.size());
  device_.write(packed(fuse_out_header{size, error, unique}), body);
}

}  // namespace drover::tasks
