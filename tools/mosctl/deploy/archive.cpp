#include "tools/mosctl/deploy/archive.h"

#include "common/durable_file.h"
#include "migrate/migrated/programs/spawn.h"
#include "tools/mosctl/deploy/coprocess.h"
#include "tools/mosctl/deploy/shell_text.h"

namespace drover::mosctl {
namespace {

constexpr std::size_t kMostScriptBytes = 1 << 20;
constexpr std::chrono::minutes kPackWithin{10};

Result<std::string> pack_directory(const std::string& directory) {
  DROVER_TRY(const auto tar,
             Coprocess::start({"sh", "-c", R"(tar -C "$0" -cf - . 2>/dev/null)", directory},
                              Coprocess::Terminal::kNone));
  const auto deadline = std::chrono::steady_clock::now() + kPackWithin;
  std::string packed;
  auto part = tar->receive(deadline);
  for (; part && !part->empty(); part = tar->receive(deadline)) packed += *part;
  if (!part || !tar->finish())
    return refusal("this machine cannot pack " + directory + " with tar");
  return packed;
}

}  // namespace

Result<Archive> Archive::installed() {
  DROVER_TRY(const std::string programs, own_program_directory());
  const std::string directory = parent_of(parent_of(programs));
  const auto steps = read_small_file(directory + "/steps.sh", kMostScriptBytes);
  if (!steps && steps.error().code == ENOENT)
    return refusal(
        "deploy: needs the self-contained archive on this node: build it with tools/package, and "
        "run its install");
  if (!steps) return steps.error();
  DROVER_TRY(const std::string version, read_small_file(directory + "/VERSION", kMostScriptBytes));
  return Archive{directory, last_line(version), *steps,
                 std::async(std::launch::deferred, pack_directory, directory)};
}

}  // namespace drover::mosctl
