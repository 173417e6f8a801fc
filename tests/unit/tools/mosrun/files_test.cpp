#include "tools/mosrun/files.h"

#include <gtest/gtest.h>
#include <sys/mman.h>

#include <string>
#include <vector>

#include "tools/mosrun/command_reader.h"
#include "tools/mosrun/job_log.h"

namespace drover::mosrun::files_test {
namespace {

class TextFile {
 public:
  explicit TextFile(const std::string& text) : file_(::memfd_create("text", MFD_CLOEXEC)) {
    EXPECT_TRUE(write_whole(file_.get(), text, "text"));
  }
  std::string path() const { return "/proc/self/fd/" + std::to_string(file_.get()); }
  std::string text() const {
    std::string all(static_cast<std::size_t>(extent_of(file_).size), '\0');
    EXPECT_EQ(::pread(file_.get(), all.data(), all.size(), 0), static_cast<ssize_t>(all.size()));
    return all;
  }

 private:
  OwnedFd file_;
};

/// "NUMBER:COMMAND" for each, or the error without the file's name.
std::vector<std::string> commands_in(const std::string& text) {
  const TextFile file(text);
  std::vector<std::string> found;
  const auto reader = CommandReader::open(file.path(), [&](const FileCommand& command) {
    found.push_back(std::to_string(command.line) + ":" + command.text);
    return Status();
  });
  if (!reader) return {reader.error().message().substr(file.path().size() + 2)};
  return found;
}

TEST(CommandReader, AllUsualLineEndsGiveTheSameCommands) {
  for (const char* text : {"# c\na\n\nb c\n", "# c\r\na\r\n\r\nb c\r\n", "# c\ra\r\rb c\r",
                           "\xEF\xBB\xBF# c\na\n \t\nb c"})
    EXPECT_EQ(commands_in(text), (std::vector<std::string>{"2:a", "4:b c"})) << text;
}

TEST(CommandReader, ACarriageReturnInsideALineBelongsToItsCommand) {
  EXPECT_EQ(commands_in("tr -d '\r' < a\n"), std::vector<std::string>{"1:tr -d '\r' < a"});
}

TEST(CommandReader, ALongFileWithCarriageReturnsIsReadWhole) {
  std::string text;
  for (int i = 0; i < 50'000; ++i) text += "echo\r";
  EXPECT_EQ(commands_in(text).size(), 50'000U);
}

TEST(CommandReader, NulBytesAndEndlessLinesAreRefused) {
  EXPECT_EQ(commands_in(std::string("true\necho a\0b\n", 14)),
            std::vector<std::string>{"line 2: contains a NUL byte: not a UTF-8 text file"});
  EXPECT_EQ(commands_in("true\n" + std::string(CommandReader::kLongestLine, 'x')).size(), 2U);
  EXPECT_EQ(commands_in("true\n" + std::string(CommandReader::kLongestLine + 1, 'x')),
            std::vector<std::string>{"line 2: longer than 131000 bytes"});
}

std::string log_entry(int line, const std::string& exit_value, int signal = 0) {
  return std::to_string(line) + "\t:\t1.0\t     0.1\t0\t0\t" + exit_value + "\t" +
         std::to_string(signal) + "\ta\tb\n";
}

TEST(JobLog, ResumeSkipsWhatHasFinishedInAnyOrder) {
  const TextFile file(log_entry(3, "0") + log_entry(1, "0") + log_entry(2, "0") +
                      log_entry(5, "1") + log_entry(6, "0", 9) + log_entry(7, "-1", 9) +
                      log_entry(8, "1") + log_entry(8, "0") + "9\t:\t1.0\t");
  const auto done = [&](Resume resume) {
    auto log = JobLog::open(file.path(), resume);
    std::string lines;
    for (std::size_t line = 1; log && line <= 10; ++line)
      if (*log->done().is_done({line, "a\tb"})) lines += std::to_string(line);
    return lines;
  };
  EXPECT_EQ(done(Resume::kUnfinished), "123568");
  EXPECT_EQ(done(Resume::kFailed), "1238");
}

TEST(JobLog, ALineThatWasCutOffIsDropped) {
  const TextFile file(log_entry(1, "0") + "2\t:\t1.");
  auto log = JobLog::open(file.path(), Resume::kUnfinished);
  ASSERT_TRUE(log && log->begin());
  EXPECT_EQ(file.text(), log_entry(1, "0"));
}

/// As release 087d23f writes it.
const std::string kLogOfTwo =
    "Seq\tHost\tStarttime\tJobRuntime\tSend\tReceive\tExitval\tSignal\tCommand\n"
    "3\t:\t1798412400.125\t     0.002\t0\t0\t1\t0\techo b\n"
    "1\t:\t1798412400.123\t     0.012\t0\t0\t0\t0\techo a\n";

/// The numbers of the lines that would run, or the error up to its advice.
std::string resumed(const std::string& logged, const std::string& commands,
                    Resume resume = Resume::kUnfinished) {
  auto log = JobLog::open(TextFile(logged).path(), resume);
  if (!log) return log.error().message();
  std::string lines;
  const auto reader =
      CommandReader::open(TextFile(commands).path(), [&](const FileCommand& command) -> Status {
        DROVER_TRY(const bool is_done, log->done().is_done(command));
        if (!is_done) lines += std::to_string(command.line);
        return {};
      });
  const Status checked = reader ? log->done().end_of_file() : Status(reader.error());
  return checked ? lines : checked.error().what.substr(0, checked.error().what.find(';'));
}

TEST(JobLog, ADoneCommandThatHasChangedOrMovedStopsTheResume) {
  EXPECT_EQ(resumed(kLogOfTwo, "echo new\necho a\n\necho b\n"),
            "cannot resume: line 1 differs from its command in the job log");
  EXPECT_EQ(resumed(kLogOfTwo, "# title\necho a\n\necho b\n"),
            "cannot resume: line 2 is in the job log as line 1");
  EXPECT_EQ(resumed(kLogOfTwo, "echo a\necho b\n"),
            "cannot resume: line 2 is in the job log as line 3");
}

TEST(JobLog, OtherEditsAreResumed) {
  EXPECT_EQ(resumed(kLogOfTwo, "echo a\necho b\necho b\necho a\n"), "24");
  EXPECT_EQ(resumed(kLogOfTwo, "# echo a\r\nnew\r\n  echo b \r\n"), "2");
  EXPECT_EQ(resumed(kLogOfTwo, "echo a\n\nmended\n", Resume::kFailed), "3");
  EXPECT_EQ(resumed(kLogOfTwo + log_entry(3, "0"), "echo a\n\na\tb\n"), "");
}

TEST(JobLog, ALogThatAnEditorHasSavedIsReadAlike) {
  std::string windows = "\xEF\xBB\xBF";
  for (const char c : kLogOfTwo + " \n") windows += c == '\n' ? "\r\n" : std::string(1, c);
  const std::string unended = kLogOfTwo.substr(0, kLogOfTwo.size() - 1);
  for (const std::string& text : {windows, unended})
    EXPECT_EQ(resumed(text, "echo a\nnew\necho b\n"), "2") << text;
  const TextFile file(unended);
  auto log = JobLog::open(file.path(), Resume::kUnfinished);
  ASSERT_TRUE(log && log->begin());
  EXPECT_EQ(file.text(), kLogOfTwo);
}

TEST(JobLog, ACommandWhoseEntryWasCutOffAnywhereIsRunAgain) {
  for (std::size_t size = kLogOfTwo.find("\n1\t"); size < kLogOfTwo.size() - 1; ++size)
    EXPECT_EQ(resumed(kLogOfTwo.substr(0, size), "echo a\n\necho b\n"), "1") << size;
}

TEST(JobLog, AnotherFileIsNeitherResumedNorChanged) {
  for (const char* text : {"my results\n", "my results"}) {
    const TextFile file(text);
    EXPECT_FALSE(JobLog::open(file.path(), Resume::kUnfinished));
    EXPECT_EQ(file.text(), text);
  }
}

}  // namespace
}  // namespace drover::mosrun::files_test
