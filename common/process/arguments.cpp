#include "common/process/arguments.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <condition_variable>
#include <iterator>
#include <mutex>
#include <system_error>
#include <thread>

#include "common/foreign_words.h"
#include "common/owned_fd.h"

namespace drover {
namespace {

Arguments read_cmdline(const std::string& path) {
  const OwnedFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  std::string text;
  std::array<char, 4096> page{};
  while (file && text.size() < ArgumentReader::kMostBytes) {
    const ssize_t count = ::read(file.get(), page.data(), page.size());
    if (count <= 0) break;
    text.append(page.data(), static_cast<std::size_t>(count));
  }
  std::string_view rest = text;
  if (rest.size() >= ArgumentReader::kMostBytes)
    rest = whole_characters(rest.substr(0, ArgumentReader::kMostBytes));
  Arguments arguments;
  while (!rest.empty()) {
    const std::size_t end = std::min(rest.find('\0'), rest.size());
    arguments.emplace_back(rest.substr(0, end));
    rest.remove_prefix(std::min(end + 1, rest.size()));
  }
  return arguments;
}

}  // namespace

struct ArgumentReader::Batch {
  std::vector<std::string> paths;  // empty: not to be read
  std::mutex mutex;                // of what follows
  std::condition_variable finished;
  std::vector<Arguments> found;
  bool abandoned = false;

  void run() {
    for (const std::string& path : paths) {
      Arguments arguments = path.empty() ? Arguments() : read_cmdline(path);
      const std::lock_guard lock(mutex);
      if (abandoned) return;
      found.push_back(std::move(arguments));
    }
    finished.notify_one();
  }
};

std::vector<Arguments> ArgumentReader::read(std::span<const pid_t> pids) {
  std::erase_if(blocked_, [](const auto& entry) { return entry.second.expired(); });
  std::vector<Arguments> all;
  for (int waits = 0;
       waits < kMostWaits && blocked_.size() < kMostBlocked && all.size() < pids.size(); ++waits)
    std::ranges::move(read_until_blocked(pids.subspan(all.size())), std::back_inserter(all));
  all.resize(pids.size());
  return all;
}

/// Up to and with the first process that blocks.
std::vector<Arguments> ArgumentReader::read_until_blocked(std::span<const pid_t> pids) {
  const auto batch = std::make_shared<Batch>();
  for (const pid_t pid : pids)
    batch->paths.push_back(blocked_.contains(pid) ? "" : fmt::format("{}/{}/cmdline", root_, pid));
  try {
    std::thread([batch] { batch->run(); }).detach();
  } catch (const std::system_error&) {
    return {};  // who is at the limit of processes still gets a list, with names
  }
  std::unique_lock lock(batch->mutex);
  const auto all_found = [&] { return batch->found.size() == pids.size(); };
  for (std::size_t before = 0; !batch->finished.wait_for(lock, patience_, all_found);) {
    if (batch->found.size() == before) {
      batch->abandoned = true;
      blocked_.emplace(pids[before], batch);
      batch->found.emplace_back();
      break;
    }
    before = batch->found.size();
  }
  return std::move(batch->found);
}

std::string command_line(const Arguments& arguments, std::string_view name) {
  std::string_view program = arguments.empty() ? std::string_view() : arguments.front();
  // With a blank it may be a title that the process has given itself: "server: user/db idle".
  if (program.find(' ') == std::string_view::npos) program.remove_prefix(program.rfind('/') + 1);
  std::string line(program.empty() ? whole_characters(name) : program);
  for (std::size_t i = 1; i < arguments.size(); ++i) line += ' ' + arguments[i];
  line.erase(line.find_last_not_of(' ') + 1);  // a title is filled up with zero bytes
  return line;
}

}  // namespace drover
