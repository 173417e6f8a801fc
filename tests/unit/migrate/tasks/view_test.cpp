// The kernel's part is played by hand, on a real directory, whose files a FileServer tells.
#include "migrate/tasks/host/view.h"

#include <fcntl.h>

#include "common/text.h"
#include "migrate/tasks/agent/file_server.h"
#include "migrate/tasks/host/file_access.h"
#include "migrate/tasks/host/name_changes.h"
#include "migrate/tasks/host/view_delay.h"
#include "tests/unit/migrate/tasks/task_directory.h"

namespace drover::view_test {
namespace {

using namespace tasks;

constexpr int kOverwrite = O_WRONLY | O_TRUNC, kAppend = O_WRONLY | O_APPEND;

class ViewTest : public task_directory::TaskDirectoryTest {
 protected:
  Inode& here() {
    Inode* at = view_.inode(1);
    for (const std::string& name : split_words(directory_, "/")) at = view_.find(*at, name);
    return *at;
  }
  Inode* look_up(const std::string& name) { return view_.use(here(), name); }
  Inode& open(const std::string& name, unsigned flags) {
    const bool creates = look_up(name) == nullptr;
    if (creates) {
      EXPECT_EQ(names_.create(here(), name, S_IFREG | 0644, ""), 0);
      names_.note_opened({&here(), name}, flags);
    }
    Inode& file = *view_.find(here(), name);
    EXPECT_EQ(files_.open(file, flags, creates), 0);
    return file;
  }
  Inode& write(const std::string& name, unsigned flags, const std::string& text) {
    Inode& file = open(name, flags);
    EXPECT_EQ(files_.write(file, file.size(), text, (flags & O_APPEND) != 0), 0);
    files_.release(file);
    return file;
  }
  Inode& make_directory(const std::string& name) {
    look_up(name);
    EXPECT_EQ(names_.create(here(), name, S_IFDIR | 0755, ""), 0);
    return *view_.find(here(), name);
  }
  /// Whether the task is discarded for it.
  bool hint(const std::string& changed) {
    wire::Stale stale;
    stale.add_paths(changed);
    home_.forget(stale);
    view_.take_hints(stale);
    return view_.refusal().has_value();
  }
  std::string end() {
    names_.finish();
    const wire::Log log = view_.finish();
    return view_.refusal() ? "refused" : commit(log);
  }

  ChangeHints hints_;
  FileServer server_{hints_};
  std::function<void(const wire::Question&, wire::Answer&)> alter_ = [](auto&, auto&) {};
  tasks::HomeFiles home_{[this](const wire::Question& question, const HomeAnswers::Take& take) {
                           wire::Answer answer = server_.answer(1, question);
                           alter_(question, answer);
                           take(answer);
                         },
                         nullptr,
                         {}};
  wire::Start start_ = [] {
    wire::Start start;
    start.set_now_ns(now_ns(CLOCK_REALTIME) - 5'000'000'000);
    return start;
  }();
  View view_{home_, start_, {::geteuid(), ::geteuid(), ::getegid()}};
  FileAccess files_{view_};
  NameChanges names_{view_};
};

TEST_F(ViewTest, AListingIsAFact) {
  view_.list(here(), false);
  put("other", "");
  EXPECT_EQ(end(), "discarded");
}

TEST_F(ViewTest, TheListingOfARecipeIsNoneBeforeItsFirstEffect) {
  start_.set_is_recipe(true);
  view_.list(here(), false);
  put("other", "");
  EXPECT_EQ(end(), "committed");
}

TEST_F(ViewTest, AListingAfterOwnChangesIsNotSpoiledByThem) {
  put("old", "");
  write("new", kOverwrite, "1");
  look_up("old");
  names_.remove(here(), "old");
  view_.list(here(), false);
  write("last", kOverwrite, "1");
  EXPECT_EQ(end(), "committed");
}

TEST_F(ViewTest, OverwritingWithoutReadingIsNoConflict) {
  put("old", "at first");
  for (const char* name : {"old", "new"}) {
    files_.examine(write(name, kOverwrite, "task"), 2);
    put(name, "another process");
    EXPECT_FALSE(hint(path(name)));
  }
  EXPECT_EQ(end(), "committed");
  EXPECT_EQ(get("old") + get("new"), "tasktask");
}

TEST_F(ViewTest, CreatingAFileAfterALookForItIsAConflict) {
  look_up("new");
  write("new", kOverwrite, "task");
  put("new", "another process");
  EXPECT_EQ(end(), "discarded");
}

TEST_F(ViewTest, ALongWriteArrivesWhole) {
  Inode& file = open("long", kOverwrite);
  std::string all;
  for (const char letter : {'a', 'b', 'c'}) {
    files_.write(file, all.size(), std::string(kPartBytes, letter), false);
    all.append(kPartBytes, letter);
  }
  EXPECT_EQ(end(), "committed");
  EXPECT_TRUE(get("long") == all);
}

TEST_F(ViewTest, TasksShareALog) {
  put("log", "1");
  write("log", kAppend, "3");
  append("log", "2");
  EXPECT_EQ(end(), "committed");
  EXPECT_EQ(get("log"), "123");
}

TEST_F(ViewTest, AnOffsetInALogIsAFact) {
  put("log", "1");
  files_.tell_offset(write("log", kAppend, "3"));
  append("log", "2");
  EXPECT_EQ(end(), "discarded");
}

TEST_F(ViewTest, AHintDiscardsOnlyIfAFactIsContradicted) {
  put("in", "1");
  open("in", O_RDONLY);
  EXPECT_FALSE(hint(path("in")));
  put("other", "");
  EXPECT_FALSE(hint(path("other")) || hint(directory_));
  append("in", "2");
  EXPECT_TRUE(hint(path("in")));
}

TEST_F(ViewTest, AHintDiscardsForAListing) {
  view_.list(here(), false);
  put("other", "");
  EXPECT_TRUE(hint(directory_));
}

TEST_F(ViewTest, ADirectoryCanBeSwappedIn) {
  std::filesystem::create_directory(path("out"));
  write("log", kOverwrite, "begun");
  EXPECT_EQ(view_.use(*look_up("out"), "run"), nullptr);
  Inode& fresh = make_directory("fresh");
  names_.create(fresh, "run", S_IFREG | 0644, "");
  names_.rename({&here(), "fresh"}, {&here(), "out"}, 0);
  names_.set_mode(*view_.use(fresh, "run"), 0755);
  EXPECT_EQ(end(), "committed");
  EXPECT_EQ(status_of("out/run").st_mode & 0777, 0755U);
}

TEST_F(ViewTest, FilesAndDirectoriesGetTheTimeOfTheCommitInTheirOrder) {
  std::vector<std::string> order;
  for (int i = 0; i < 20; ++i) {
    order.push_back(std::to_string(i));
    if (i % 3 == 0)
      make_directory(order.back());
    else
      files_.examine(write(order.back(), kOverwrite, "1"), 2);
  }
  const std::string around =
      "../" + std::filesystem::path(directory_).filename().string() + "-time";
  put(around, "before");
  std::int64_t last_ns = time_of(around) - 1;
  ASSERT_EQ(end(), "committed");
  std::filesystem::remove(path(around));
  put("after", "");
  for (const std::string& name : order)
    EXPECT_LT(std::exchange(last_ns, time_of(name)), time_of(name)) << name;
  EXPECT_LE(last_ns, time_of("after"));
}

TEST_F(ViewTest, ATemporaryFileLeavesItsDirectoryOlderThanWhatFollows) {
  put("archive", "");
  write("temporary", kOverwrite, "1");
  names_.remove(here(), "temporary");
  write("archive", kOverwrite, "1");
  EXPECT_EQ(end(), "committed");
  EXPECT_LT(time_of("."), time_of("archive"));
}

TEST_F(ViewTest, ACopiedTimeFollowsItsOriginalAndAChosenOneStays) {
  const Inode& original = write("original", kOverwrite, "1");
  view_.times().tell(original.status);
  names_.set_times(write("copy", kOverwrite, "1"), {0, UTIME_OMIT}, original.status.st_mtim);
  names_.set_times(write("chosen", kOverwrite, "1"), {0, UTIME_OMIT}, {7, 5});
  EXPECT_EQ(end(), "committed");
  EXPECT_EQ(time_of("copy"), time_of("original"));
  EXPECT_EQ(time_of("chosen"), 7'000'000'005);
}

TEST_F(ViewTest, FilesKeepTheirInodeNumbersOrTheTaskIsDiscarded) {
  for (const char* name : {"a", "b"}) put(name, "");
  std::filesystem::create_directory(path("passed"));
  const ino_t number = status_of("a").st_ino;
  alter_ = [&](const wire::Question& question, wire::Answer& answer) {
    if (question.path() != path("b") && question.path() != path("passed")) return;
    auto status = unpacked<struct stat>(answer.status());
    status.st_dev += question.path().size();
    status.st_ino = number;
    answer.set_status(packed(status));
  };
  look_up("passed");
  view_.settle_number(*look_up("a"));
  EXPECT_EQ(look_up("a")->status.st_ino, number);
  EXPECT_FALSE(view_.refusal());
  view_.settle_number(*look_up("b"));
  EXPECT_TRUE(view_.refusal());
}

TEST(ViewDelay, IsLargeOnlySoonAfterWaitsForTheView) {
  using namespace std::chrono_literals;
  ViewDelay delay(10, 10ms);
  auto now = ViewDelay::Clock::now();
  for (int i = 0; i < 1000; ++i, now += 20ms) delay.add(now, now + 1ms);
  EXPECT_FALSE(delay.is_large(now));
  delay.add(now, now + 500ms);
  EXPECT_TRUE(delay.is_large(now + 3s));
  EXPECT_FALSE(delay.is_large(now + 6s));
}

}  // namespace
}  // namespace drover::view_test
