#include "migrate/guest/rerun/written_stream.h"

#include <gtest/gtest.h>

#include <random>

#include "migrate/journal/call_description.h"

namespace drover::written_stream_test {

constexpr WrittenStream::Rules kFreely{SIZE_MAX, true, false, SIZE_MAX};

WrittenStream stream_of(const std::vector<std::string>& portions, bool by_turns = false) {
  WrittenStream stream;
  for (std::size_t step = 0; step < portions.size(); ++step)
    stream.add({step, portions[step].size(), digest_of_written(as_bytes(portions[step])), false,
                by_turns ? static_cast<std::int32_t>(step) : 1});
  return stream;
}

std::vector<std::string> divided(const std::string& text, std::mt19937& dice) {
  std::vector<std::string> portions;
  for (std::size_t at = 0; at < text.size(); at += portions.back().size())
    portions.push_back(text.substr(at, 1 + dice() % 12));
  return portions;
}

/// Offers the portions as a thread does, and gives the bytes that were taken.
std::string write_all(WrittenStream& stream, const std::vector<std::string>& portions,
                      const WrittenStream::Rules& rules) {
  std::string written;
  for (std::string_view rest : portions) {
    while (!rest.empty()) {
      const auto taken = stream.write(as_bytes(rest), rules);
      if (!taken) return written;
      written += rest.substr(0, taken->size);
      rest.remove_prefix(taken->size);
    }
  }
  return written;
}

// The model is the file itself: the old bytes, of which others have seen the first ones.
TEST(WrittenStream, EndsWithWhatTheRerunWroteAndKeepsWhatOthersHaveSeen) {
  std::mt19937 dice(
      1);  // NOLINT(bugprone-random-generator-seed): The cases are to be the same in each run.
  const auto random_text = [&](std::size_t size) {
    std::string text(size, 'a');
    for (char& letter : text) letter = dice() % 2 == 0 ? 'a' : 'b';
    return text;
  };
  int rewritten = 0, refused = 0;
  for (int round = 0; round < 20'000; ++round) {
    const std::string old = random_text(dice() % 60);
    const std::size_t seen = dice() % 3 == 0 ? old.size() : dice() % (old.size() + 1);
    const std::string anew =
        old.substr(0, dice() % 3 == 0 ? old.size() : dice() % (old.size() + 1)) +
        random_text(dice() % 30);
    WrittenStream stream = stream_of(divided(old, dice), dice() % 2 == 0);
    if (seen < old.size()) stream.allow_revoking(old.size() - seen, 0);
    WrittenStream::Rules rules = kFreely;
    rules.is_stalled = true;
    const std::string written = write_all(stream, divided(anew, dice), rules);
    if (!stream.required().empty()) {
      ASSERT_FALSE(anew.starts_with(old)) << old << " " << anew;
      ++refused;
      continue;
    }
    ASSERT_LE(stream.revoked_bytes(), old.size() - seen);
    std::string file = old.substr(0, old.size() - stream.revoked_bytes());
    file.append(reinterpret_cast<const char*>(stream.new_bytes().data()),
                stream.new_bytes().size());
    ASSERT_EQ(file, written);
    ASSERT_EQ(written, anew);
    rewritten += file.starts_with(old) ? 0 : 1;
  }
  EXPECT_GT(rewritten, 1000);
  EXPECT_GT(refused, 1000);
}

TEST(WrittenStream, ThreadsTakeTheirTurnsByWhatTheyWrite) {
  WrittenStream stream = stream_of({"first\n", "2nd\n"}, true);
  EXPECT_FALSE(stream.write(as_bytes("2nd\n"), kFreely));
  EXPECT_TRUE(stream.write(as_bytes("first\n"), kFreely));
  EXPECT_TRUE(stream.write(as_bytes("2nd\n"), kFreely));
  EXPECT_FALSE(stream.write(as_bytes("more\n"), kFreely));
}

TEST(WrittenStream, NothingPassesABarrier) {
  WrittenStream stream = stream_of({"ab", "cd"});
  WrittenStream::Rules rules = kFreely;
  rules.before_step = 1;
  EXPECT_EQ(write_all(stream, {"abcd"}, rules), "ab");
  EXPECT_EQ(write_all(stream, {"cd"}, kFreely), "cd");
}

TEST(WrittenStream, MessagesKeepTheirBounds) {
  WrittenStream stream = stream_of({"ab", "cd"});
  WrittenStream::Rules rules = kFreely;
  rules.may_divide = false;
  EXPECT_EQ(write_all(stream, {"abcd"}, rules), "");
  EXPECT_EQ(write_all(stream, {"a"}, rules), "");
  EXPECT_EQ(write_all(stream, {"ab", "cd"}, rules), "abcd");
}

TEST(WrittenStream, EqualBytesOfAnUnreadFileNeedNoRoom) {
  WrittenStream stream = stream_of({"ab", "cd"});
  stream.allow_revoking(4, 0);
  EXPECT_EQ(write_all(stream, {"a", "bc", "d"}, kFreely), "abcd");
  EXPECT_EQ(stream.revoked_bytes(), 0U);
  EXPECT_TRUE(stream.new_bytes().empty());
}

}  // namespace drover::written_stream_test
