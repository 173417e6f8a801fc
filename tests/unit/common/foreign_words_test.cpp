#include "common/foreign_words.h"

#include <gtest/gtest.h>

#include "common/local/messages.h"
#include "common/log.h"
#include "migrate/order.pb.h"
#include "remote-syscall/body_messages.h"

namespace drover::foreign_words_test {

TEST(ForeignWords, ControlCharactersAreReplaced) {
  EXPECT_EQ(plain_words("a b~\n\x1b[2J\x7f\u0085\u009b2J"), "a b~??[2J???2J");
  EXPECT_EQ(plain_words(std::string_view("a\0b", 3)), "a?b");
}

TEST(ForeignWords, NothingReordersOrBreaksTheLine) {
  EXPECT_EQ(plain_words("\u061c\u200e\u200f\u202a\u202b\u202d\u202e\u202c\u202c\u202c\u202c"),
            "???????????");
  EXPECT_EQ(plain_words("\u2066\u2067\u2068\u2069\u2069\u2069"), "??????");
  EXPECT_EQ(plain_words("a\u2028b\u2029c\u200bd\ufeffe\U000e0041"), "a?b?c?d?e?");
}

TEST(ForeignWords, LettersOfAllScriptsAreKept) {
  for (const char* words : {"größe.dat", "моделирование", "計算", "e\u0301",
                            "\u0645\u06cc\u200c\u0631", "\u00a0\u0800\ud7ff\U00010000\U0001f600"})
    EXPECT_EQ(plain_words(words), words);
}

TEST(ForeignWords, EachByteThatIsNoUtf8IsReplaced) {
  EXPECT_EQ(plain_words("\xff\x9b"), "??");
  EXPECT_EQ(plain_words("caf\xe9"), "caf?");
  EXPECT_EQ(plain_words("\xe2\x82-"),
            "?"
            "?-");
  EXPECT_EQ(plain_words("\xc0\x9b\xe0\x9f\xbf\xf0\x8f\xbf\xbf"), "?????????") << "too long";
  EXPECT_EQ(plain_words("\xed\xa0\x80"), "???") << "a surrogate";
  EXPECT_EQ(plain_words("\xf4\x90\x80\x80"), "????") << "beyond U+10FFFF";
}

TEST(ForeignWords, AreCutOffBetweenCharacters) {
  EXPECT_EQ(plain_words("abcdef", 3), "abc");
  EXPECT_EQ(plain_words("größe", 3), "gr");
  EXPECT_EQ(plain_words("größe", 4), "grö");
  EXPECT_EQ(plain_words("größe", 0), "");
}

TEST(ForeignWords, ACharacterThatTheKernelHasCutIsLeftOut) {
  const auto name = [](std::string_view file) {
    return plain_words(file.substr(0, kProgramNameBytes));
  };
  EXPECT_EQ(name("моделирование"), "моделир");
  EXPECT_EQ(name("a計算計算計算"), "a計算計算");
  EXPECT_EQ(name("計算計算計算"), "計算計算計");
  EXPECT_EQ(name("😀😀😀😀"), "😀😀😀");
}

TEST(ForeignWords, TheLogHasLettersAndEscapesTheRest) {
  testing::internal::CaptureStderr();
  log_line(LogLevel::kError, "größe \u009b\u202e\u202c\xff\n");
  const std::string line = testing::internal::GetCapturedStderr();
  EXPECT_TRUE(line.ends_with("größe \\xc2\\x9b\\xe2\\x80\\xae\\xe2\\x80\\xac\\xff\\x0a\n")) << line;
}

TEST(ForeignWords, WhatAGuestSaysCanBePassedOn) {
  WireWriter words;
  words.text("no\xff room\x1b[31m\n" + std::string(3000, 'x'));
  Frame frame;
  frame.type = type(FrameType::kFailed);
  frame.payload = words.data();
  const std::string passed_on = failure_of(frame).message();
  EXPECT_EQ(passed_on.substr(0, 14), "no? room?[31m?");
  EXPECT_LE(passed_on.size(), 500U);
}

// A word that migrated cannot read would leave a move without an end.
TEST(ForeignWords, WhateverAFileIsCalledItsNameCanBeTold) {
  order::DeputyEvent event;
  event.mutable_move_ended()->set_error("/data/\xff: No such file or directory");
  const Bytes packet = encode_message(event);
  order::DeputyEvent read;
  ASSERT_TRUE(read.ParseFromArray(packet.data(), static_cast<int>(packet.size())));
  EXPECT_EQ(read.move_ended().error(), event.move_ended().error());
}

}  // namespace drover::foreign_words_test
