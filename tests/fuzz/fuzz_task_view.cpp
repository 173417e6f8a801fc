// Any series of FUSE requests to the view of a task. The input is requests, each a byte for its
// operation, one for its inode, one for its size, and its body. At this home a name's last letter
// tells what it is.
#include <linux/fuse.h>

#include <cstdlib>

#include "migrate/tasks/host/fuse_server.h"

using namespace drover;
using namespace drover::tasks;

namespace {

constexpr TaskIds kIds{2000, 1000, 1000};

wire::Answer answer_as_home(const wire::Question& question) {
  constexpr std::array<mode_t, 4> kTypes{0, S_IFREG, S_IFLNK, S_IFDIR};  // "proc" is a directory
  const std::string& path = question.path();
  const mode_t type = path.empty() ? S_IFDIR : kTypes[path.back() & 3];
  wire::Answer answer;
  answer.set_data("content");
  struct stat status {};
  status.st_mode = type | S_IRWXU;
  status.st_ino = checksum(path);
  status.st_nlink = 1;
  status.st_uid = kIds.uid;
  status.st_size = std::ssize(answer.data());
  answer.set_status(packed(status));
  answer.set_error(type == 0 ? ENOENT : 0);
  answer.set_is_ordinary(true);
  for (const char* name : {".", ".."}) answer.add_entries()->set_name(name);
  return answer;
}

void check_reply(std::string_view header, std::string_view body) {
  if (unpacked<fuse_out_header>(header).len != header.size() + body.size()) std::abort();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  constexpr std::size_t kLongestFixedPart = sizeof(fuse_setattr_in);
  HomeFiles home([](const auto& question, const auto& take) { take(answer_as_home(question)); },
                 nullptr, {});
  if (const auto told =
          decode_message<wire::ToHost>(std::as_bytes(std::span(data, size)), "home")) {
    for (const wire::Foreseen& foreseen : told->foreseen()) home.learn(foreseen);
    for (const wire::Foreseen& foreseen : told->foreseen()) home.prefetch(foreseen.question());
    home.forget(told->stale());
  }
  const wire::Start start;
  View view(home, start, kIds);
  FileAccess files(view);
  NameChanges names(view);
  FuseServer server(view, files, names, {check_reply, [](const OwnedFd&) { return 0U; }});
  for (std::span rest(data, size); rest.size() >= 3 && !view.refusal();) {
    fuse_in_header header{};
    header.opcode = rest[0] % 64;
    header.nodeid = rest[1] % 8;
    const auto body = rest.subspan(3, std::min<std::size_t>(rest[2] % 128, rest.size() - 3));
    const std::string padding(rest[2] < 128 ? kLongestFixedPart : 0, '\0');
    server.serve(as_bytes(packed(header) + to_field(std::as_bytes(body)) + padding));
    rest = rest.subspan(3 + body.size());
  }
  names.finish();
  if (!view.refusal()) view.finish();
  return 0;
}
