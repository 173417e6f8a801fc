#include "migrate/checkpoint/images/images.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "common/durable_file.h"
#include "migrate/checkpoint/criu.pb.h"
#include "migrate/checkpoint/files/file_contents.h"
#include "migrate/checkpoint/files/sized_records.h"
#include "migrate/checkpoint/files/survey.h"
#include "migrate/checkpoint/rights/capabilities.h"

namespace drover::checkpoint {
namespace {

constexpr std::uint32_t kRegularFile = 1;  // REG of fdinfo.proto
constexpr std::uint32_t kGhostFile = 1;    // GHOST of remap-file-path.proto
constexpr std::uint32_t kDeadTask = 2;     // COMPEL_TASK_DEAD of task-state.h

template <class Record>
struct Image {
  std::string name;
  std::string magic;
  std::vector<Record> records;
};

void limit_capabilities(google::protobuf::RepeatedField<std::uint32_t>& words, std::uint64_t to) {
  for (std::uint32_t& word : words) {
    word &= static_cast<std::uint32_t>(to);
    to >>= 32;
  }
}

// Without groups in the image CRIU leaves those of the restarting process.
void make_ours(criu::Credentials& credentials) {
  for (const auto set : {&criu::Credentials::set_uid, &criu::Credentials::set_euid,
                         &criu::Credentials::set_suid, &criu::Credentials::set_fsuid})
    (credentials.*set)(::geteuid());
  for (const auto set : {&criu::Credentials::set_gid, &criu::Credentials::set_egid,
                         &criu::Credentials::set_sgid, &criu::Credentials::set_fsgid})
    (credentials.*set)(::getegid());
  credentials.clear_groups();
  credentials.clear_lsm_profile();
  credentials.clear_lsm_sockcreate();
  const std::uint64_t ours = ::geteuid() == 0 ? Capabilities::own().permitted : 0;
  for (auto* const set : {credentials.mutable_inheritable(), credentials.mutable_permitted(),
                          credentials.mutable_effective(), credentials.mutable_ambient()})
    limit_capabilities(*set, ours);
  limit_capabilities(*credentials.mutable_bounding(), own_bounding_set());
}

void make_ours(criu::TaskCore& task) {
  task.clear_login_uid();
  task.clear_oom_score_adj();
  if (!task.has_limits()) return;
  int resource = 0;
  for (criu::Limit& limit : *task.mutable_limits()->mutable_limits()) {
    rlimit ours{};
    if (::getrlimit(static_cast<__rlimit_resource_t>(resource++), &ours) < 0) break;
    limit.set_hard(std::min<std::uint64_t>(limit.hard(), ours.rlim_max));
    limit.set_soft(std::min(limit.soft(), limit.hard()));
  }
}

criu::File handed_file(std::uint32_t id, unsigned stream) {
  criu::File file;
  file.set_type(kRegularFile);
  file.set_id(id);
  criu::RegularFile& regular = *file.mutable_regular();
  regular.set_id(id);
  regular.set_flags(0);
  regular.set_position(0);
  regular.set_name(stream == kNoStream ? "/" : "/" + stream_key(stream));
  // CRIU requires all of them.
  for (const auto set :
       {&criu::SignalOwner::set_uid, &criu::SignalOwner::set_euid, &criu::SignalOwner::set_signal,
        &criu::SignalOwner::set_pid_type, &criu::SignalOwner::set_pid})
    (regular.mutable_owner()->*set)(0);
  return file;
}

/// The files have been compared already, and with more care than CRIU takes.
void use_checked_files(Image<criu::File>& files,
                       const std::map<std::string, std::string>& programs) {
  for (criu::File& file : files.records) {
    if (!file.has_regular()) continue;
    criu::RegularFile& regular = *file.mutable_regular();
    regular.clear_size();
    regular.clear_mode();
    if (const auto copy = programs.find(regular.name()); copy != programs.end())
      regular.set_name(copy->second);
  }
}

pid_t first_of_free_pids(const std::vector<criu::TreeEntry>& tree) {
  constexpr std::uint32_t kWanted = 256;
  std::set<std::uint32_t> taken = {1};
  for (const criu::TreeEntry& process : tree) {
    taken.insert({process.pid(), process.group(), process.session()});
    taken.insert(process.threads().begin(), process.threads().end());
  }
  std::uint32_t first = 2;
  for (const std::uint32_t pid : taken)
    if (pid < first + kWanted) first = std::max(first, pid + 1);
  return static_cast<pid_t>(first);
}

class Adapter {
 public:
  Adapter(const Checkpoint& checkpoint, const std::string& into)
      : checkpoint_(checkpoint), into_(into) {}

  Result<JobPids> run(const std::vector<StreamUse>& streams,
                      const std::map<std::string, std::string>& programs);

 private:
  Status adapt_part(const std::string& name);
  Status adapt_core(const std::string& name);
  Status adapt_ghost(const std::string& name);
  Status replace_streams(const std::vector<StreamUse>& streams, Image<criu::File>& files);
  void name_external(Image<criu::File>& files) const;
  Status relocate_deleted(Image<criu::File>& files);
  Result<JobPids> read_pids() const;
  std::vector<std::string> parts(std::string_view prefix) const;

  template <class Record>
  Result<Image<Record>> read(const std::string& name) const;
  template <class Record>
  Status write(const Image<Record>& image);
  Result<NamedFile> create(const std::string& name);

  const Checkpoint& checkpoint_;
  const std::string& into_;
  std::set<std::string> written_;
};

Result<JobPids> Adapter::run(const std::vector<StreamUse>& streams,
                             const std::map<std::string, std::string>& programs) {
  DROVER_TRY(auto files, read<criu::File>("files.img"));
  DROVER_CHECK(replace_streams(streams, files));
  name_external(files);
  use_checked_files(files, programs);
  DROVER_CHECK(relocate_deleted(files));
  DROVER_CHECK(write(files));
  for (const std::string& name : parts("")) DROVER_CHECK(adapt_part(name));
  return read_pids();
}

// A job has no terminals but its streams.
Status Adapter::adapt_part(const std::string& name) {
  if (written_.contains(name) || name.starts_with("tty-")) return {};
  if (name.starts_with("core-")) return adapt_core(name);
  if (name.starts_with("ghost-file-")) return adapt_ghost(name);
  const std::string link = into_ + "/" + name;
  const bool is_linked = ::symlink((checkpoint_.path + "/" + name).c_str(), link.c_str()) == 0;
  return is_linked ? Status{} : errno_error(link);
}

Status Adapter::adapt_core(const std::string& name) {
  DROVER_TRY(auto image, read<criu::Core>(name));
  for (criu::Core& core : image.records) {
    if (core.has_task()) make_ours(*core.mutable_task());
    if (core.thread().has_credentials()) make_ours(*core.mutable_thread()->mutable_credentials());
  }
  return write(image);
}

// The file's contents follow the first record.
Status Adapter::adapt_ghost(const std::string& name) {
  DROVER_TRY(const NamedFile from, NamedFile::open(checkpoint_.path + "/" + name, O_RDONLY));
  std::string head(std::size_t{2} * PATH_MAX, '\0');
  head.resize(static_cast<std::size_t>(
      std::max<ssize_t>(::pread(from.fd.get(), head.data(), head.size(), 0), 0)));
  std::string_view rest = std::string_view(head).substr(std::min(kMagicBytes, head.size()));
  criu::Ghost ghost;
  if (!take_record(rest, ghost)) return malformed(from.path + " is damaged");
  ghost.set_uid(::geteuid());
  ghost.set_gid(::getegid());
  DROVER_TRY(const NamedFile to, create(name));
  DROVER_CHECK(write_all(to, as_bytes(head.substr(0, kMagicBytes) + record_text(ghost))));
  return copy_rest(from, head.size() - rest.size(), to);
}

// Other descriptors of the same open file description go the same way.
Status Adapter::replace_streams(const std::vector<StreamUse>& streams, Image<criu::File>& files) {
  std::map<std::string, Image<criu::Descriptor>> tables;
  for (const std::string& name : parts("fdinfo-")) {
    DROVER_TRY(tables[name], read<criu::Descriptor>(name));
  }
  std::uint32_t first_id = 1;
  for (const criu::File& file : files.records) first_id = std::max(first_id, file.id() + 1);
  std::map<std::uint32_t, unsigned> replaced;  // streams, by the ids of files
  std::set<unsigned> used;
  const auto replace = [&](criu::Descriptor& descriptor, unsigned stream) {
    replaced.emplace(descriptor.file(), stream);
    used.insert(stream);
    descriptor.set_file(first_id + stream);
    descriptor.set_type(kRegularFile);
  };
  for (const StreamUse& use : streams) {
    DROVER_TRY(const auto ids, read<criu::ObjectIds>(fmt::format("ids-{}.img", use.pid())));
    for (const criu::ObjectIds& id : ids.records)
      for (criu::Descriptor& one : tables[fmt::format("fdinfo-{}.img", id.files())].records)
        if (static_cast<int>(one.fd()) == use.fd() && one.file() < first_id)
          replace(one, use.stream());
  }
  for (auto& [name, table] : tables) {
    for (criu::Descriptor& one : table.records)
      if (const auto same = replaced.find(one.file()); same != replaced.end())
        replace(one, same->second);
    if (!table.name.empty()) DROVER_CHECK(write(table));
  }
  std::erase_if(files.records, [&](const criu::File& one) { return replaced.contains(one.id()); });
  for (const unsigned stream : used)
    files.records.push_back(handed_file(first_id + stream, stream));
  return {};
}

// Those that were not replaced are opened like all others.
void Adapter::name_external(Image<criu::File>& files) const {
  for (criu::File& file : files.records)
    for (const ExternalFile& external : checkpoint_.manifest.external())
      if (file.regular().external() && file.regular().name() == external.key()) {
        file.mutable_regular()->set_name(external.path());
        file.mutable_regular()->clear_external();
      }
}

// CRIU makes such a file under its old name, opens it and deletes it again. That of a library which
// an upgrade has replaced is in a directory of root's.
Status Adapter::relocate_deleted(Image<criu::File>& files) {
  constexpr char kRemaps[] = "remap-fpath.img";
  if (parts(kRemaps).empty()) return {};
  DROVER_TRY(const auto remaps, read<criu::Remap>(kRemaps));
  std::set<std::uint32_t> deleted;
  for (const criu::Remap& remap : remaps.records)
    if (remap.type() == kGhostFile) deleted.insert(remap.file());
  const std::string directory = std::filesystem::path(checkpoint_.path).parent_path();
  for (criu::File& file : files.records) {
    if (!deleted.contains(file.id()) || !file.has_regular()) continue;
    const std::filesystem::path name = file.regular().name();
    if (::access(name.parent_path().c_str(), W_OK) != 0)
      file.mutable_regular()->set_name(directory + "/checkpoint." + name.filename().string());
  }
  return {};
}

Result<JobPids> Adapter::read_pids() const {
  DROVER_TRY(const auto tree, read<criu::TreeEntry>("pstree.img"));
  JobPids pids{{}, first_of_free_pids(tree.records)};
  for (const criu::TreeEntry& process : tree.records) {
    DROVER_TRY(const auto cores, read<criu::Core>(fmt::format("core-{}.img", process.pid())));
    for (const criu::Core& core : cores.records)
      if (core.task().state() != kDeadTask)
        pids.living.push_back(static_cast<pid_t>(process.pid()));
  }
  return pids;
}

std::vector<std::string> Adapter::parts(std::string_view prefix) const {
  std::vector<std::string> names;
  for (const Part& part : checkpoint_.manifest.parts())
    if (part.name().starts_with(prefix) && part.name().ends_with(".img"))
      names.push_back(part.name());
  return names;
}

template <class Record>
Result<Image<Record>> Adapter::read(const std::string& name) const {
  const std::string path = checkpoint_.path + "/" + name;
  DROVER_TRY(const std::string text, read_small_file(path, kLargestImage));
  Image<Record> image{name, text.substr(0, kMagicBytes), {}};
  for (auto rest = std::string_view(text).substr(image.magic.size()); !rest.empty();)
    if (!take_record(rest, image.records.emplace_back())) return malformed(path + " is damaged");
  return image;
}

template <class Record>
Status Adapter::write(const Image<Record>& image) {
  std::string text = image.magic;
  for (const Record& record : image.records) text += record_text(record);
  DROVER_TRY(const NamedFile file, create(image.name));
  return write_all(file, as_bytes(text));
}

Result<NamedFile> Adapter::create(const std::string& name) {
  written_.insert(name);
  return NamedFile::open(into_ + "/" + name, O_WRONLY | O_CREAT | O_EXCL);
}

}  // namespace

std::string stream_key(unsigned stream) { return "drover-stream-" + std::to_string(stream); }

Result<JobPids> adapt_images(const Checkpoint& checkpoint, const std::vector<StreamUse>& streams,
                             const std::map<std::string, std::string>& programs,
                             const std::string& into) {
  return Adapter(checkpoint, into).run(streams, programs);
}

}  // namespace drover::checkpoint
