#include "migrate/deputy/files/unopened_files.h"

#include <fmt/format.h>
#include <sys/inotify.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

namespace drover {

bool UnopenedFiles::look() {
  bool had_event = false;
  while (!watches_.empty()) {
    inotify_event event{};  // those of files have no names
    const bool has_event = read(inotify_.events.get(), &event, sizeof event) > 0;
    if (!has_event && errno == EAGAIN) break;
    had_event = true;
    if (!has_event || (event.mask & IN_Q_OVERFLOW) != 0) watches_.clear();
    std::erase_if(watches_, [wd = event.wd](const auto& one) { return one.second.number == wd; });
  }
  return had_event;
}

bool UnopenedFiles::has(FileNumbers file) const {
  const auto found = watches_.find(file);
  return found != watches_.end() && found->second.is_confirmed;
}

bool UnopenedFiles::take_turn_to_watch() {
  if (search_at_ || single_looks_ < looks_before_turn_) return false;
  single_looks_ = 0;
  if (!inotify_.events) inotify_ = InotifyShare::take();
  return static_cast<bool>(inotify_.events);
}

// With IN_ONESHOT, a library that every new program opens costs those nothing.
void UnopenedFiles::watch(FileNumbers file, const OwnedFd& handle) {
  // IN_OPEN is raised before the descriptor shows in /proc, so one just before the watch needs
  // time.
  constexpr std::chrono::milliseconds kUntilOpenShows{100};
  if (has(file) || watches_.size() >= inotify_.most_watches) return;
  const int number = inotify_add_watch(
      inotify_.events.get(), fmt::format("/proc/self/fd/{}", handle.get()).c_str(),
      IN_OPEN | IN_MODIFY | IN_CLOSE_WRITE | IN_ATTRIB | IN_ONESHOT);
  if (number < 0) return;
  watches_[file] = {number};
  search_at_ = Clock::now() + kUntilOpenShows;
}

void UnopenedFiles::forget(FileNumbers file) {
  if (const auto gone = watches_.extract(file))
    inotify_rm_watch(inotify_.events.get(), gone.mapped().number);
}

void UnopenedFiles::confirm(const WrittenFiles& written) {
  // An entry of /proc takes as long as a few single looks.
  constexpr std::uint64_t kLooksForEachEntry = 16;
  looks_before_turn_ = std::max(kFewestSingleLooks, kLooksForEachEntry * written.entries_read());
  search_at_.reset();
  for (auto& [file, watch] : watches_)
    watch.is_confirmed = !written.may_have(file) && !written.is_open_in_own(file);
}

}  // namespace drover
