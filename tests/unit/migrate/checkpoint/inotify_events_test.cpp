#include "migrate/checkpoint/changes/inotify_events.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/inotify.h>
#include <sys/wait.h>

#include "tests/unit/kernel_tree.h"

namespace drover::inotify_events_test {

using checkpoint::InotifyEvents;
using Authors = std::map<std::string, std::set<pid_t>>;

class InotifyAuthors : public testing::Test {
 protected:
  void SetUp() override {
    sigaction(SIGIO, nullptr, &before_);
    auto opened = InotifyEvents::open();
    if (!opened && opened.error().what == "tracefs") GTEST_SKIP() << opened.error().message();
    ASSERT_TRUE(opened) << opened.error().message();
    events_ = std::make_unique<InotifyEvents>(*std::move(opened));
    ASSERT_TRUE(events_->watch(folder_.root()));
  }
  void TearDown() override {
    events_.reset();
    sigaction(SIGIO, &before_, nullptr);
  }

  pid_t in_child(const std::function<bool()>& work) const {
    const pid_t child = fork();
    if (child == 0) _exit(chdir(folder_.root().c_str()) == 0 && work() ? 0 : 1);
    int status = -1;
    waitpid(child, &status, 0);
    EXPECT_EQ(status, 0);
    return child;
  }
  Authors take() {
    Authors authors;
    lost_ = false;
    for (const auto& event : events_->take(lost_)) authors[event.name].insert(event.pid);
    return authors;
  }

  KernelTree folder_;
  struct sigaction before_ {};
  std::unique_ptr<InotifyEvents> events_;
  bool lost_ = false;
};

TEST_F(InotifyAuthors, AreKnownForEachChange) {
  const pid_t writer = in_child([] { return write(creat("file", 0600), "ab", 2) == 2; });
  const pid_t maker = in_child([] { return mkdir("folder", 0700) == 0; });
  const pid_t cutter = in_child([] { return truncate("file", 1) == 0; });
  EXPECT_EQ(take(), (Authors{{"file", {writer, cutter}}, {"folder", {maker}}}));
  EXPECT_FALSE(lost_);
}

TEST_F(InotifyAuthors, AreKnownAgainAfterAnOverflow) {
  in_child([] {
    const std::array files{creat("one", 0600), creat("other", 0600)};
    for (std::size_t i = 0; i < 70'000; ++i)
      if (pwrite(files[i % 2], "a", 1, 0) != 1) return false;
    return true;
  });
  take();
  EXPECT_TRUE(lost_);
  for (int i = 0; i < 3; ++i) take();
  const pid_t remover = in_child([] { return unlink("one") == 0; });
  EXPECT_EQ(take(), (Authors{{"one", {remover}}}));
  EXPECT_FALSE(lost_);
}

}  // namespace drover::inotify_events_test
