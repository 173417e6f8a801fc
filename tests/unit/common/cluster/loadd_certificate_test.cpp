#include "common/cluster/loadd_certificate.h"

#include <gtest/gtest.h>

namespace drover::loadd_certificate_test {
namespace {

class LoaddCertificateTest : public ::testing::Test {
 protected:
  Ed25519Key identity_ = *Ed25519Key::generate();
  Ed25519Key signing_ = *Ed25519Key::generate();
  LoaddCertificate certificate_ = *certify_loadd(identity_, "n1", 7, signing_.public_key());
};

TEST_F(LoaddCertificateTest, HoldsAfterTravelling) {
  const Bytes bytes = encode_certificate(certificate_);
  EXPECT_EQ(bytes.size(), kLoaddCertificateBytes);
  const auto arrived = parse_certificate(bytes);
  ASSERT_TRUE(arrived);
  EXPECT_EQ(*arrived, certificate_);
  EXPECT_TRUE(certificate_holds(*arrived, "n1", identity_.public_key()));
}

TEST_F(LoaddCertificateTest, IsWorthNothingForAnotherNodeKeyOrIncarnation) {
  EXPECT_FALSE(certificate_holds(certificate_, "n2", identity_.public_key()));
  EXPECT_FALSE(certificate_holds(certificate_, "n1", signing_.public_key()));
  LoaddCertificate changed = certificate_;
  changed.incarnation = 8;
  EXPECT_FALSE(certificate_holds(changed, "n1", identity_.public_key()));
  changed = certificate_;
  changed.signing_key = identity_.public_key();
  EXPECT_FALSE(certificate_holds(changed, "n1", identity_.public_key()));
}

TEST_F(LoaddCertificateTest, OfAnyOtherLengthIsRefused) {
  Bytes bytes = encode_certificate(certificate_);
  bytes.push_back({});
  EXPECT_FALSE(parse_certificate(bytes));
  bytes.resize(kLoaddCertificateBytes - 1);
  EXPECT_FALSE(parse_certificate(bytes));
  EXPECT_FALSE(parse_certificate({}));
}

TEST_F(LoaddCertificateTest, IncarnationsGrowAndAClearanceBeginsANewTerm) {
  EXPECT_EQ(next_incarnation(0), 1U);
  EXPECT_EQ(next_incarnation(41), 42U);
  EXPECT_EQ(incarnation_term(next_incarnation(41)), incarnation_term(41));
  EXPECT_GT(incarnation_term(next_incarnation(41, true)), incarnation_term(41));
  EXPECT_FALSE(certify_loadd(identity_, "n1", 0, signing_.public_key()));
}

}  // namespace
}  // namespace drover::loadd_certificate_test
