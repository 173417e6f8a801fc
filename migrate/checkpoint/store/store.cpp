#include "migrate/checkpoint/store/store.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cstdio>
#include <filesystem>

#include "common/durable_file.h"
#include "common/local/checkpoint_directory.h"
#include "common/local/messages.h"
#include "migrate/checkpoint/criu/criu.h"
#include "migrate/checkpoint/files/file_contents.h"
#include "migrate/checkpoint/files/survey.h"

namespace drover::checkpoint {
namespace {

constexpr std::string_view kManifestHead = "drover checkpoint\n";
constexpr char kManifestFile[] = "/manifest";

std::string digest_of_text(std::string_view text) { return to_field(sha256(as_bytes(text))); }

Result<Manifest> read_manifest(const std::string& path) {
  DROVER_CHECK(check_own_directory(path));
  DROVER_TRY(const auto text, read_small_file(path + kManifestFile, Store::kLargestManifest));
  auto manifest = decode_manifest(text);
  return manifest ? manifest : manifest.error().within(path);
}

/// Without its manifest the rest is no checkpoint any more.
void remove_checkpoint(const std::string& path) {
  std::error_code ignored;
  std::filesystem::remove(path + kManifestFile, ignored);
  std::filesystem::remove_all(path, ignored);
}

Result<Part> describe_part(const NamedFile& file, const std::string& name) {
  DROVER_TRY(const struct stat status, file.status());
  Part part;
  part.set_name(name);
  part.set_size(static_cast<std::uint64_t>(status.st_size));
  DROVER_TRY(*part.mutable_sha256(), digest_of_prefix(file, part.size()));
  return part;
}

}  // namespace

std::string encode_manifest(const Manifest& manifest) {
  const std::string text = std::string(kManifestHead) + manifest.SerializeAsString();
  return text + digest_of_text(text);
}

Result<Manifest> decode_manifest(std::string_view text) {
  const Error damaged = malformed("its manifest is damaged");
  if (text.size() < kManifestHead.size() + sizeof(Sha256Digest)) return damaged;
  const std::string_view body = text.substr(0, text.size() - sizeof(Sha256Digest));
  if (!body.starts_with(kManifestHead) || text.substr(body.size()) != digest_of_text(body))
    return damaged;
  Manifest manifest;
  if (!manifest.ParseFromString(std::string(body.substr(kManifestHead.size())))) return damaged;
  if (manifest.version() > kManifestVersion) return refusal("written by a newer version of Drover");
  for (const Part& part : manifest.parts())
    if (part.name().find('/') != std::string::npos) return damaged;
  for (const StreamUse& use : manifest.streams())
    if (use.stream() > kNoStream) return damaged;
  return manifest;
}

Checkpoint latest_checkpoint(const std::string& directory) {
  for (const std::uint64_t number : checkpoint_numbers(directory)) {
    const std::string path = checkpoint_path(directory, number);
    if (auto manifest = read_manifest(path)) return {number, path, *std::move(manifest)};
  }
  return {};
}

Result<Store> Store::open(const std::string& directory) {
  DROVER_CHECK(check_own_directory(directory));
  DROVER_TRY(OwnedFd lock, lock_directory(directory));
  return Store(directory, std::move(lock));
}

Result<Checkpoint> Store::verify(std::uint64_t number) const {
  const std::string path = checkpoint_path(directory_, number);
  DROVER_TRY(Manifest manifest, read_manifest(path));
  for (const Part& part : manifest.parts()) {
    DROVER_TRY(const NamedFile file, NamedFile::open(path + "/" + part.name(), O_RDONLY));
    DROVER_TRY(const Part now, describe_part(file, part.name()));
    if (now.sha256() != part.sha256()) return malformed(file.path + " is damaged");
  }
  return Checkpoint{number, path, std::move(manifest)};
}

Result<std::string> Store::begin_draft() const {
  discard_draft(/*keep_log=*/false);
  if (::mkdir(draft().c_str(), 0700) < 0) return errno_error(draft());
  return draft();
}

Result<std::uint64_t> Store::commit_draft(Manifest manifest) const {
  std::error_code error;
  std::uint64_t bytes = 0;
  for (std::filesystem::directory_iterator at(draft(), error), end; !error && at != end;
       at.increment(error)) {
    if (at->path().filename() == kCriuLog) continue;
    DROVER_TRY(const NamedFile file, NamedFile::open(at->path(), O_RDONLY | O_NOFOLLOW));
    Part& part = *manifest.add_parts();
    DROVER_TRY(part, describe_part(file, at->path().filename()));
    DROVER_CHECK(file.sync());
    bytes += part.size();
  }
  if (error) return Error{error.value(), draft()};
  manifest.set_version(kManifestVersion);
  const std::string text = encode_manifest(manifest);
  if (text.size() > kLargestManifest) return refusal("the job has too many files");
  DROVER_CHECK(write_durably(draft() + kManifestFile, text, 0600));

  const std::vector<std::uint64_t> earlier = checkpoint_numbers(directory_);
  const std::string path = checkpoint_path(directory_, earlier.empty() ? 1 : earlier.front() + 1);
  if (std::rename(draft().c_str(), path.c_str()) < 0) return errno_error(path);
  DROVER_TRY(const NamedFile parent, NamedFile::open(directory_, O_RDONLY | O_DIRECTORY));
  DROVER_CHECK(parent.sync());
  for (std::size_t i = kKept - 1; i < earlier.size(); ++i)
    remove_checkpoint(checkpoint_path(directory_, earlier[i]));
  return bytes;
}

void Store::discard_draft(bool keep_log) const {
  std::error_code ignored;
  if (keep_log)
    std::filesystem::rename(draft() + "/" + kCriuLog, directory_ + "/checkpoint.log", ignored);
  std::filesystem::remove_all(draft(), ignored);
}

void Store::remove_after(std::uint64_t number) const {
  for (const std::uint64_t other : checkpoint_numbers(directory_))
    if (other > number) remove_checkpoint(checkpoint_path(directory_, other));
}

}  // namespace drover::checkpoint
