#include "tools/mosctl/invitation.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace drover::mosctl::invitation_test {
namespace {

Token token_of(unsigned char seed) {
  Token token{};
  for (std::size_t i = 0; i < token.size(); ++i) token[i] = std::byte(seed * (i + 1));
  return token;
}

TEST(Invitation, ATokenIsReadAsItWasWritten) {
  for (const unsigned char seed : {0, 1, 77, 255}) {
    const Token token = token_of(seed);
    const std::string text = format_token(token);
    EXPECT_EQ(text.size(), 26u);
    const auto again = parse_token(text);
    ASSERT_TRUE(again) << text;
    EXPECT_EQ(*again, token);
  }
  Token all{};
  all.fill(std::byte{0xff});
  EXPECT_EQ(format_token(all), "7zzzzzzzzzzzzzzzzzzzzzzzzz");
}

TEST(Invitation, ATokenMayBeCopiedAsPeopleDo) {
  const std::string text = "00000000000000000000000011";
  const auto token = parse_token(text);
  ASSERT_TRUE(token);
  EXPECT_EQ(*parse_token("OOOO-0000-0000-0000-0000-0000-Il"), *token);
}

TEST(Invitation, WhatIsNoTokenIsRefused) {
  for (const char* text :
       {"", "-", "abc", "8zzzzzzzzzzzzzzzzzzzzzzzzz", "0000000000000000000000000u",
        "000000000000000000000000000", "0000000000000000000000000 "})
    EXPECT_FALSE(parse_token(text)) << text;
}

TEST(Invitation, TheChannelsKeyIsTheTokensOwn) {
  EXPECT_EQ(channel_key(token_of(1)), channel_key(token_of(1)));
  EXPECT_NE(channel_key(token_of(1)), channel_key(token_of(2)));
}

TEST(Invitation, AQuestionIsAnsweredByWhoKnowsTheTokenOnly) {
  const Token token = token_of(3);
  const Nonce nonce{std::byte{9}};
  const Bytes question = discovery_question(token, nonce);
  EXPECT_FALSE(answer_discovery(token_of(4), question));
  const auto answer = answer_discovery(token, question);
  ASSERT_TRUE(answer);
  EXPECT_TRUE(is_discovery_answer(token, nonce, *answer));
  // Neither the question itself, nor an answer to another, nor one of somebody else's.
  EXPECT_FALSE(is_discovery_answer(token, nonce, question));
  EXPECT_FALSE(is_discovery_answer(token, Nonce{}, *answer));
  EXPECT_FALSE(is_discovery_answer(token_of(4), nonce, *answer));
}

TEST(Invitation, APacketThatIsNoQuestionIsNotAnswered) {
  const Token token = token_of(3);
  Bytes question = discovery_question(token, Nonce{});
  for (const std::size_t size : {std::size_t{0}, std::size_t{8}, question.size() - 1})
    EXPECT_FALSE(answer_discovery(token, ByteView(question).first(size)));
  question.push_back(std::byte{0});
  EXPECT_FALSE(answer_discovery(token, question));
}

TEST(Invitation, MessagesAreReadAsTheyWereWritten) {
  for (const bool trusts : {false, true}) {
    JoinRequest request{"drover-node:v1:...", std::nullopt};
    if (trusts) request.trusts = Ed25519PublicKey{std::byte{5}};
    const auto again = parse_join_request(encode(request));
    ASSERT_TRUE(again);
    EXPECT_EQ(again->node_key, request.node_key);
    EXPECT_EQ(again->trusts, request.trusts);
  }
  const Welcome welcome{"a list", Ed25519PublicKey{std::byte{6}}};
  const auto again = parse_welcome(encode(welcome));
  ASSERT_TRUE(again);
  EXPECT_EQ(again->members, welcome.members);
  EXPECT_EQ(again->admin, welcome.admin);
}

}  // namespace
}  // namespace drover::mosctl::invitation_test
