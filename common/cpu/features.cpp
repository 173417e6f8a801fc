#include "common/cpu/features.h"

#include <cpuid.h>
#include <sys/auxv.h>

#include <algorithm>
#include <array>
#include <stdexcept>

namespace drover {
namespace {

struct Feature {
  std::uint32_t bit;
  const char* name;  // as in /proc/cpuinfo where it has one
};
struct FeatureRegister {
  std::uint32_t leaf;
  std::uint32_t subleaf;
  std::uint32_t reg;
  std::vector<Feature> features;
};

constexpr std::uint32_t kEax = 0;
constexpr std::uint32_t kEbx = 1;
constexpr std::uint32_t kEcx = 2;
constexpr std::uint32_t kEdx = 3;

// What an instruction, or its absence, shows to user space. A feature's place in the table is its
// bit in an encoded CpuFeatures: new ones get a row of their own, at the end.
// clang-format off
const std::vector<FeatureRegister>& feature_table() {
  static const std::vector<FeatureRegister> table = {
    {0x1, 0, kEcx, {{0, "pni"}, {1, "pclmulqdq"}, {9, "ssse3"}, {12, "fma"}, {13, "cx16"},
                    {19, "sse4_1"}, {20, "sse4_2"}, {22, "movbe"}, {23, "popcnt"}, {25, "aes"},
                    {26, "xsave"}, {27, "osxsave"}, {28, "avx"}, {29, "f16c"}, {30, "rdrand"}}},
    {0x1, 0, kEdx, {{0, "fpu"}, {4, "tsc"}, {8, "cx8"}, {15, "cmov"}, {19, "clflush"},
                    {23, "mmx"}, {24, "fxsr"}, {25, "sse"}, {26, "sse2"}}},
    {0x7, 0, kEbx, {{0, "fsgsbase"}, {3, "bmi1"}, {4, "hle"}, {5, "avx2"}, {8, "bmi2"},
                    {9, "erms"}, {11, "rtm"}, {14, "mpx"}, {16, "avx512f"}, {17, "avx512dq"},
                    {18, "rdseed"}, {19, "adx"}, {21, "avx512ifma"}, {23, "clflushopt"},
                    {24, "clwb"}, {26, "avx512pf"}, {27, "avx512er"}, {28, "avx512cd"},
                    {29, "sha_ni"}, {30, "avx512bw"}, {31, "avx512vl"}}},
    {0x7, 0, kEcx, {{0, "prefetchwt1"}, {1, "avx512vbmi"}, {4, "ospke"}, {5, "waitpkg"},
                    {6, "avx512_vbmi2"}, {8, "gfni"}, {9, "vaes"}, {10, "vpclmulqdq"},
                    {11, "avx512_vnni"}, {12, "avx512_bitalg"}, {14, "avx512_vpopcntdq"},
                    {22, "rdpid"}, {25, "cldemote"}, {27, "movdiri"}, {28, "movdir64b"},
                    {29, "enqcmd"}}},
    {0x7, 0, kEdx, {{2, "avx512_4vnniw"}, {3, "avx512_4fmaps"}, {4, "fsrm"}, {5, "uintr"},
                    {8, "avx512_vp2intersect"}, {14, "serialize"}, {16, "tsxldtrk"},
                    {22, "amx_bf16"}, {23, "avx512_fp16"}, {24, "amx_tile"}, {25, "amx_int8"}}},
    {0x7, 1, kEax, {{0, "sha512"}, {1, "sm3"}, {2, "sm4"}, {3, "rao_int"}, {4, "avx_vnni"},
                    {5, "avx512_bf16"}, {7, "cmpccxadd"}, {10, "fzrm"}, {11, "fsrs"},
                    {12, "fsrc"}, {21, "amx_fp16"}, {23, "avx_ifma"}, {31, "movrs"}}},
    {0x7, 1, kEdx, {{4, "avx_vnni_int8"}, {5, "avx_ne_convert"}, {8, "amx_complex"},
                    {10, "avx_vnni_int16"}, {14, "prefetchi"}, {15, "user_msr"}, {19, "avx10"},
                    {21, "apx"}}},
    {0xD, 1, kEax, {{0, "xsaveopt"}, {1, "xsavec"}, {2, "xgetbv1"}, {4, "xfd"}}},
    {0x8000'0001, 0, kEcx, {{0, "lahf_lm"}, {5, "abm"}, {6, "sse4a"}, {7, "misalignsse"},
                            {8, "3dnowprefetch"}, {11, "xop"}, {16, "fma4"}, {21, "tbm"},
                            {29, "mwaitx"}}},
    {0x8000'0001, 0, kEdx, {{22, "mmxext"}, {27, "rdtscp"}, {30, "3dnowext"}, {31, "3dnow"}}},
    {0x8000'0008, 0, kEbx, {{0, "clzero"}, {4, "rdpru"}, {9, "wbnoinvd"}}},
    {kXcr0Leaf, 0, kEax, {{0, "x87_state"}, {1, "sse_state"}, {2, "avx_state"},
                          {5, "avx512_mask_state"}, {6, "avx512_state"},
                          {7, "avx512_high_state"}, {9, "pkey_state"},
                          {17, "amx_config_state"}, {18, "amx_tile_state"},
                          {19, "apx_state"}}},
    {kHwcap2Leaf, 0, kEax, {{0, "ring3mwait"}, {1, "fsgsbase_enabled"}}},
  };
  return table;
}
// clang-format on

std::uint32_t cpuid_register(std::uint32_t leaf, std::uint32_t subleaf, std::uint32_t reg) {
  std::array<std::uint32_t, 4> r{};
  if (!__get_cpuid_count(leaf, subleaf, &r[0], &r[1], &r[2], &r[3])) return 0;
  return r[reg];
}

std::uint32_t read_word(const FeatureRegister& source) {
  if (source.leaf == kXcr0Leaf) return static_cast<std::uint32_t>(enabled_state_components());
  if (source.leaf == kHwcap2Leaf) return static_cast<std::uint32_t>(::getauxval(AT_HWCAP2));
  return cpuid_register(source.leaf, source.subleaf, source.reg);
}

/// Calls `visit` with each feature's place in the table, its register, and itself.
template <class Visit>
void for_each_feature(Visit visit) {
  std::size_t place = 0;
  for (const FeatureRegister& source : feature_table())
    for (const Feature& feature : source.features) visit(place++, source, feature);
}

bool is_register_of(const FeatureRegister& source, const CpuWord& word) {
  return source.leaf == word.leaf && source.subleaf == word.subleaf && source.reg == word.reg;
}

}  // namespace

std::uint64_t enabled_state_components() {
  constexpr std::uint32_t kOsxsave = 1U << 27;
  if (!(cpuid_register(0x1, 0, kEcx) & kOsxsave)) return 0;
  std::uint32_t low;
  std::uint32_t high;
  asm volatile("xgetbv" : "=a"(low), "=d"(high) : "c"(0));
  return std::uint64_t{high} << 32 | low;
}

std::vector<CpuWord> own_cpu_features() {
  std::vector<CpuWord> words;
  for (const FeatureRegister& source : feature_table()) {
    std::uint32_t user_bits = 0;
    for (const Feature& feature : source.features) user_bits |= 1U << feature.bit;
    const std::uint32_t bits = read_word(source) & user_bits;
    if (bits != 0) words.push_back({source.leaf, source.subleaf, source.reg, bits});
  }
  return words;
}

CpuFeatures::CpuFeatures(std::string_view names) {
  while (!names.empty()) {
    const std::string_view name = names.substr(0, names.find(' '));
    names.remove_prefix(std::min(name.size() + 1, names.size()));
    Bits found;
    for_each_feature([&](std::size_t place, const FeatureRegister&, const Feature& feature) {
      if (name == feature.name) found.set(place);
    });
    if (found.none()) throw std::invalid_argument("no CPU feature " + std::string(name));
    bits_ |= found;
  }
}

CpuFeatures CpuFeatures::of(const std::vector<CpuWord>& words) {
  Bits bits;
  for (const CpuWord& word : words) {
    std::uint32_t unnamed = word.bits;
    for_each_feature([&](std::size_t place, const FeatureRegister& source, const Feature& feature) {
      if (!is_register_of(source, word) || (word.bits >> feature.bit & 1) == 0) return;
      bits.set(place);
      unnamed &= ~(1U << feature.bit);
    });
    if (unnamed != 0) bits.set(bits.size() - 1);
  }
  return with(bits);
}

CpuFeatures CpuFeatures::with_prefix(std::string_view prefix) {
  Bits bits;
  for_each_feature([&](std::size_t place, const FeatureRegister&, const Feature& feature) {
    bits[place] = std::string_view(feature.name).starts_with(prefix);
  });
  return with(bits);
}

std::uint32_t CpuFeatures::bits_in(std::uint32_t leaf, std::uint32_t subleaf,
                                   std::uint32_t reg) const {
  CpuWord word{leaf, subleaf, reg};
  for_each_feature([&](std::size_t place, const FeatureRegister& source, const Feature& feature) {
    if (bits_[place] && is_register_of(source, word)) word.bits |= 1U << feature.bit;
  });
  return word.bits;
}

std::string CpuFeatures::in_words() const {
  constexpr std::size_t kMostNamed = 8;
  std::string words;
  std::size_t named = 0;
  for_each_feature([&](std::size_t place, const FeatureRegister&, const Feature& feature) {
    if (bits_[place] && named < kMostNamed)
      words += (named++ > 0 ? ", " : "") + std::string(feature.name);
  });
  if (named == 0) return empty() ? "none" : "some that this version of Drover does not know";
  const std::size_t more = bits_.count() - named;
  return more == 0 ? words : words + " and " + std::to_string(more) + " more";
}

Bytes CpuFeatures::encode() const {
  Bytes data(kMostBytes);
  for (std::size_t place = 0; place < bits_.size(); ++place)
    if (bits_[place]) data[place / 8] |= std::byte{1} << place % 8;
  while (!data.empty() && data.back() == std::byte{0}) data.pop_back();
  return data;
}

CpuFeatures CpuFeatures::decode(ByteView data) {
  Bits bits;
  for (std::size_t i = std::min(data.size(), kMostBytes); i-- > 0;)
    bits = bits << 8 | Bits(std::to_integer<unsigned>(data[i]));
  return with(bits);
}

const CpuFeatures& harmless_cpu_features() {
  static const CpuFeatures features(
      "erms fsrm fsrs fzrm fsrc hle cldemote prefetchwt1 prefetchi wbnoinvd xfd mpx mmxext");
  return features;
}

}  // namespace drover
