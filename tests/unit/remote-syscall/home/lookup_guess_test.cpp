#include "remote-syscall/home/ahead/lookup_guess.h"

#include <gtest/gtest.h>

#include "common/text.h"

namespace drover::lookup_guess_test {
namespace {

/// Paths are opened, but those with a question mark before them are read as links.
std::string guessed(const std::string& before, const std::string& path) {
  LookupGuess guess;
  for (const std::string& word : split_words(before))
    guess.note(word[0] == '?' ? Lookup{.kind = Lookup::kReadLink, .path = word.substr(1)}
                              : Lookup{.kind = Lookup::kOpen, .path = word});
  std::string words;
  for (const Lookup& next : guess.after({.kind = Lookup::kOpen, .path = path}))
    words += (next.kind == Lookup::kReadLink ? "?" : "") + next.path + " ";
  return words;
}

TEST(LookupGuess, FollowsASearchPathWithWhatIsAskedOnTheWay) {
  const std::string search = "./a.h ?/usr ?/usr/a.h /usr/a.h ?/other";
  EXPECT_EQ(guessed(search, "./b.h"), "?/usr ?/usr/b.h /usr/b.h ");
  EXPECT_EQ(guessed(search, "./sys/b.h"), "?/usr ?/usr/sys/b.h /usr/sys/b.h ");
}

TEST(LookupGuess, GoesFurtherThanTheLastSearchHadTo) {
  EXPECT_EQ(guessed("/1/a /2/a /3/a /1/b /2/b", "/1/c"), "/2/c /3/c ");
}

TEST(LookupGuess, KnowsFilesThatBelongTogether) {
  EXPECT_EQ(guessed("/lib/re.py /lib/core.py /lib/cache/re.3.pyc", "/lib/os.py"),
            "/lib/cache/os.3.pyc ");
}

TEST(LookupGuess, TakesPathsWithoutAName) {
  for (const char* path : {"", "/", ".", "..", "a/", "/a/.."})
    EXPECT_EQ(guessed("/ /b/ .c", path), "");
}

}  // namespace
}  // namespace drover::lookup_guess_test
