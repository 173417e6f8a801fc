#include "migrate/image/known_digests.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include <thread>

#include "common/process/proc_stat.h"
#include "migrate/image/capture.h"
#include "migrate/image/mapping_bypass.h"

namespace drover::known_digests_test {
namespace {

using namespace std::chrono_literals;

/// Longer than the tick of the clock that files are stamped by.
constexpr auto kAge = 30ms;
constexpr std::size_t kSize = kLeastBypassedBytes;

/// A file that this process has mapped privately, as a job would, and shared, as its writer would.
class KnownDigestsOfAFile : public testing::Test {
 protected:
  void map_file_in(const char* directory) {
    file_ = OwnedFd(open(directory, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600));
    ASSERT_EQ(ftruncate(file_.get(), kSize - 1), 0);
    shown_ = mmap(nullptr, kSize + kPageSize, PROT_READ, MAP_PRIVATE, file_.get(), 0);
    written_ = static_cast<char*>(
        mmap(nullptr, kSize, PROT_READ | PROT_WRITE, MAP_SHARED, file_.get(), 0));
    *written_ = 1;
    std::this_thread::sleep_for(2 * kAge);
  }

  void TearDown() override {
    munmap(shown_, kSize + kPageSize);
    munmap(written_, kSize);
  }

  std::vector<Content> take_up(HomeContents& contents) const {
    auto areas = *read_memory_areas(getpid());
    std::erase_if(areas, [&](const MemoryArea& area) {
      return area.range.start.value() != reinterpret_cast<std::uintptr_t>(shown_);
    });
    const auto pages = PageMap::over(OwnedFd(open("/proc/self/pagemap", O_RDONLY | O_CLOEXEC)));
    return *contents.take_up(areas, *ForeignMemory::of(getpid()), *pages);
  }

  /// As a new deputy finds it.
  PartDigest digest(const KnownDigests& known) const {
    HomeContents contents;
    contents.use(known);
    const Content content = take_up(contents).at(0);
    return {content.key, content.size};
  }

  FilePart part() const {
    struct stat status {};
    fstat(file_.get(), &status);
    return FilePart::of(status, 0, kSize + kPageSize);
  }

  KnownDigests known_{*KnownDigests::make_table(), kAge};
  OwnedFd file_;
  void* shown_ = nullptr;
  char* written_ = nullptr;
};

class KnownDigestsOnDisk : public KnownDigestsOfAFile {
 protected:
  void SetUp() override {
    struct statfs system {};
    if (statfs("/var/tmp", &system) != 0 || system.f_type != EXT4_SUPER_MAGIC)
      GTEST_SKIP() << "/var/tmp is not on ext4";
    map_file_in("/var/tmp");
  }
};

TEST_F(KnownDigestsOnDisk, AFileIsReadOnce) {
  const PartDigest read = digest({});
  EXPECT_EQ(read.size, kSize);
  EXPECT_EQ(digest(known_), read);
  EXPECT_EQ(known_.find(part()), read);

  const KnownDigests told(*KnownDigests::make_table());
  const PartDigest other{{std::byte{7}}, kSize};
  told.remember(part(), other);
  EXPECT_EQ(digest(told), other);
}

TEST_F(KnownDigestsOnDisk, AStoreToAPageThatWasDirtyIsNoticed) {
  const PartDigest before = digest(known_);
  *written_ = 2;
  EXPECT_NE(digest(known_), before);
  EXPECT_EQ(digest(known_), digest({}));
}

TEST_F(KnownDigestsOnDisk, ASettledContentNeedsNoHashingUntilItChanges) {
  HomeContents contents;
  contents.use(known_);
  const Content content = take_up(contents).at(0);
  ASSERT_EQ(mprotect(shown_, kPageSize, PROT_NONE), 0);
  const auto settled = contents.open_settled(getpid(), 0);
  Bytes read(content.size);
  ASSERT_TRUE(settled && settled->read(0, read) && settled->is_unchanged());
  EXPECT_EQ(sha256(read), content.key);
  *written_ = 2;
  EXPECT_FALSE(settled->is_unchanged());
  EXPECT_FALSE(contents.open_settled(getpid(), 0));
}

TEST_F(KnownDigestsOfAFile, NoContentOnTmpfsIsSettled) {
  map_file_in("/dev/shm");
  HomeContents contents;
  contents.use(known_);
  take_up(contents);
  EXPECT_FALSE(contents.open_settled(getpid(), 0));
}

TEST_F(KnownDigestsOnDisk, AFileThatWasChangedLatelyIsNotRemembered) {
  const KnownDigests patient(*KnownDigests::make_table());
  digest(patient);
  EXPECT_FALSE(patient.find(part()));
}

TEST_F(KnownDigestsOfAFile, AStoreOnTmpfsIsNoticed) {
  map_file_in("/dev/shm");
  const PartDigest before = digest(known_);
  *written_ = 2;
  EXPECT_NE(digest(known_), before);
}

TEST_F(KnownDigestsOfAFile, AFileThatIsWrittenBeforeTheProcessStandsStillIsTakenUpAgain) {
  map_file_in("/dev/shm");
  HomeContents contents;
  const Content before = take_up(contents).at(0);
  ASSERT_EQ(fchmod(file_.get(), 0644), 0);
  EXPECT_TRUE(take_up(contents).empty());
  std::this_thread::sleep_for(kAge);
  ASSERT_EQ(pwrite(file_.get(), "new", 3, 0), 3);
  const auto again = take_up(contents);
  ASSERT_EQ(again.size(), 1U);
  EXPECT_NE(again.front().key, before.key);
  EXPECT_TRUE(take_up(contents).empty());
}

TEST(KnownDigests, ALargePartThatAnotherDeputyIsReadingIsAwaited) {
  const KnownDigests known(*KnownDigests::make_table());
  const FilePart part{1, 1, 0, 0, 0, 8 << 20};
  const PartDigest digest{{std::byte{7}}, part.length};
  pid_t other = -1;
  known.find_or(part, [&] {
    other = fork();
    if (other == 0) _exit(known.find_or(part, [] { return std::nullopt; }) == digest ? 0 : 1);
    const auto has_asked = [](char state) { return state == 'S' || state == 'Z'; };
    while (!has_asked(ProcStat::read(other)->state())) std::this_thread::yield();
    known.remember(part, digest);
    return digest;
  });
  int status = -1;
  waitpid(other, &status, 0);
  EXPECT_EQ(status, 0);
}

TEST(KnownDigests, AFullTableForgetsButNeverErrs) {
  const KnownDigests known(*KnownDigests::make_table());
  constexpr std::uint64_t kFiles = 50'000;
  const auto part = [](std::uint64_t inode) { return FilePart{1, inode, 0, 0, 0, kPageSize}; };
  for (std::uint64_t inode = 0; inode < kFiles; ++inode) known.remember(part(inode), {{}, inode});
  std::uint64_t found = 0;
  for (std::uint64_t inode = 0; inode < kFiles; ++inode) {
    const auto digest = known.find(part(inode));
    if (!digest) continue;
    ++found;
    ASSERT_EQ(digest->size, inode);
  }
  EXPECT_GT(found, kFiles / 2);
}

}  // namespace
}  // namespace drover::known_digests_test
