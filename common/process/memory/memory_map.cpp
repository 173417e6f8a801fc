#include "common/process/memory/memory_map.h"

#include <sys/mman.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <optional>

#include "common/keepalive.h"

namespace drover {

namespace {

constexpr std::string_view kDeletedSuffix = " (deleted)";
constexpr std::string_view kEscapedNewline = "\\012";

std::string_view next_line(std::string_view& text) {
  const std::size_t end = text.find('\n');
  const std::string_view line = text.substr(0, end);
  text.remove_prefix(end == std::string_view::npos ? text.size() : end + 1);
  return line;
}

/// Takes one number off the front of `rest`; the character after it must be `after`.
bool take_number(std::string_view& rest, int base, char after, std::uint64_t& value) {
  const char* const begin = rest.data();
  const char* const end = begin + rest.size();
  const auto [stop, error] = std::from_chars(begin, end, value, base);
  if (error != std::errc() || stop == begin || stop == end || *stop != after) return false;
  rest.remove_prefix(static_cast<std::size_t>(stop - begin) + 1);
  return true;
}

bool take_permissions(std::string_view& rest, MemoryArea& area) {
  if (rest.size() < 5 || rest[4] != ' ') return false;
  const auto bit = [&](std::size_t at, char letter, int protection) {
    if (rest[at] == letter) area.protection |= protection;
    return rest[at] == letter || rest[at] == '-';
  };
  if (!bit(0, 'r', PROT_READ) || !bit(1, 'w', PROT_WRITE) || !bit(2, 'x', PROT_EXEC)) return false;
  if (rest[3] != 's' && rest[3] != 'p') return false;
  area.shared = rest[3] == 's';
  rest.remove_prefix(5);
  return true;
}

void set_name(std::string_view shown, MemoryArea& area) {
  if (area.file_backed() && shown.ends_with(kDeletedSuffix)) {
    area.deleted = true;
    shown.remove_suffix(kDeletedSuffix.size());
  }
  std::size_t escape;
  while ((escape = shown.find(kEscapedNewline)) != std::string_view::npos) {
    area.name.append(shown.substr(0, escape)).push_back('\n');
    shown.remove_prefix(escape + kEscapedNewline.size());
  }
  area.name.append(shown);
}

/// A line of maps, or nothing if it is none.
std::optional<MemoryArea> parse_header(std::string_view line) {
  // Most lines of smaps are told by their capital letter.
  if (line.empty() || (line.front() >= 'A' && line.front() <= 'Z')) return std::nullopt;
  MemoryArea area;
  std::uint64_t start = 0, end = 0, major = 0, minor = 0;
  if (!take_number(line, 16, '-', start) || !take_number(line, 16, ' ', end) || start >= end ||
      !take_permissions(line, area) || !take_number(line, 16, ' ', area.file_offset) ||
      !take_number(line, 16, ':', major) || !take_number(line, 16, ' ', minor)) {
    return std::nullopt;
  }
  // The kernel ends a line without a name right behind the inode or with a space, by version.
  const auto [stop, error] =
      std::from_chars(line.data(), line.data() + line.size(), area.inode, 10);
  if (error != std::errc()) return std::nullopt;
  line.remove_prefix(static_cast<std::size_t>(stop - line.data()));
  if (!line.empty() && line.front() != ' ') return std::nullopt;
  line.remove_prefix(std::min(line.find_first_not_of(' '), line.size()));
  area.range = {ForeignAddress(start), ForeignAddress(end)};
  area.device = makedev(major, minor);
  set_name(line, area);
  return area;
}

struct FlagName {
  std::string_view letters;
  bool AreaFlags::*member;
};
constexpr std::array kFlagNames = {
    FlagName{"mr", &AreaFlags::may_read},     FlagName{"mw", &AreaFlags::may_write},
    FlagName{"me", &AreaFlags::may_exec},     FlagName{"ms", &AreaFlags::may_share},
    FlagName{"gd", &AreaFlags::grows_down},   FlagName{"dc", &AreaFlags::dont_fork},
    FlagName{"de", &AreaFlags::dont_expand},  FlagName{"dd", &AreaFlags::dont_dump},
    FlagName{"wf", &AreaFlags::wipe_on_fork}, FlagName{"hg", &AreaFlags::huge},
    FlagName{"nh", &AreaFlags::no_huge},      FlagName{"mg", &AreaFlags::mergeable},
    FlagName{"sr", &AreaFlags::sequential},   FlagName{"rr", &AreaFlags::random},
    FlagName{"lo", &AreaFlags::locked},       FlagName{"lf", &AreaFlags::lock_on_fault},
    FlagName{"nr", &AreaFlags::no_reserve},   FlagName{"ac", &AreaFlags::account},
    FlagName{"sf", &AreaFlags::sync_fault},   FlagName{"ht", &AreaFlags::hugetlb},
    FlagName{"pf", &AreaFlags::pfn_map},      FlagName{"mm", &AreaFlags::mixed_map},
    FlagName{"io", &AreaFlags::io},           FlagName{"ss", &AreaFlags::shadow_stack},
    FlagName{"um", &AreaFlags::userfault},    FlagName{"uw", &AreaFlags::userfault},
    FlagName{"ui", &AreaFlags::userfault},    FlagName{"dp", &AreaFlags::droppable},
    FlagName{"sl", &AreaFlags::sealed},       FlagName{"gu", &AreaFlags::guarded},
};
/// Said by the permissions already (rd, wr, ex, sh), or no property of the mapping (sd, the
/// soft-dirty mark).
constexpr std::array<std::string_view, 5> kIgnoredFlags = {"rd", "wr", "ex", "sh", "sd"};

AreaFlags parse_flags(std::string_view words) {
  AreaFlags flags;
  while (true) {
    words.remove_prefix(std::min(words.find_first_not_of(' '), words.size()));
    if (words.empty()) return flags;
    const std::string_view word = words.substr(0, words.find(' '));
    words.remove_prefix(word.size());
    bool known = false;
    for (const FlagName& name : kFlagNames) {
      if (name.letters == word) flags.*name.member = known = true;
    }
    for (const std::string_view ignored : kIgnoredFlags) known = known || ignored == word;
    if (!known) flags.unknown.append(flags.unknown.empty() ? "" : " ").append(word);
  }
}

/// What a line of smaps says, if it begins like that.
std::optional<std::uint64_t> number_of(std::string_view name, std::string_view line) {
  if (line.front() != name.front() || !line.starts_with(name)) return std::nullopt;
  line.remove_prefix(std::min(line.find_first_not_of(' ', name.size()), line.size()));
  std::uint64_t value = 0;
  std::from_chars(line.data(), line.data() + line.size(), value);
  return value;
}

Error bad_map_line(const char* file, std::string_view line) {
  return unexpected_state(std::string(file) + ": cannot parse line '" +
                          std::string(line.substr(0, 80)) + "'");
}

Status make_way_for(ForeignRange next, const char* file, Overlaps overlaps,
                    std::vector<MemoryArea>& areas) {
  if (areas.empty() || areas.back().range.end <= next.start) return {};
  if (overlaps == Overlaps::kRefused || next.end < areas.back().range.end)
    return unexpected_state(std::string(file) + ": mappings overlap or are out of order");
  while (!areas.empty() && areas.back().range.start >= next.start) areas.pop_back();
  if (!areas.empty()) areas.back().range.end = std::min(areas.back().range.end, next.start);
  return {};
}

/// As read_proc_file, with keep_alive(): smaps has a kilobyte for each area.
Result<std::string> read_long_file(pid_t pid, const char* name) {
  const std::string path = "/proc/" + std::to_string(pid) + "/" + name;
  const OwnedFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return errno_error("open " + path);
  std::array<char, 16 << 10> piece{};
  for (std::string text;; keep_alive()) {
    const ssize_t n = read(file.get(), piece.data(), piece.size());
    if (n == 0) return text;
    if (n < 0 && errno != EINTR) return errno_error("read " + path);
    if (n > 0) text.append(piece.data(), static_cast<std::size_t>(n));
  }
}

}  // namespace

bool MemoryArea::special() const {
  return !file_backed() && (name == "[vdso]" || name.starts_with("[vvar") || name == "[vsyscall]" ||
                            name == "[uprobes]");
}

Result<std::vector<MemoryArea>> parse_maps(std::string_view text, Overlaps overlaps) {
  std::vector<MemoryArea> areas;
  while (!text.empty()) {
    const std::string_view line = next_line(text);
    keep_alive();
    std::optional<MemoryArea> area = parse_header(line);
    if (!area) return bad_map_line("maps", line);
    DROVER_CHECK(make_way_for(area->range, "maps", overlaps, areas));
    areas.push_back(std::move(*area));
  }
  return areas;
}

Result<std::vector<MemoryArea>> parse_smaps(std::string_view text, Overlaps overlaps) {
  constexpr std::string_view kVmFlags = "VmFlags:";
  std::vector<MemoryArea> areas;
  bool flags_seen = true;
  while (!text.empty()) {
    const std::string_view line = next_line(text);
    if (std::optional<MemoryArea> area = parse_header(line)) {
      if (!flags_seen) return unexpected_state("smaps: mapping without VmFlags");
      DROVER_CHECK(make_way_for(area->range, "smaps", overlaps, areas));
      areas.push_back(std::move(*area));
      flags_seen = false;
      keep_alive();
    } else if (areas.empty() || line.find(':') == std::string_view::npos) {
      return bad_map_line("smaps", line);
    } else if (line.starts_with(kVmFlags)) {
      areas.back().flags = parse_flags(line.substr(kVmFlags.size()));
      flags_seen = true;
    } else if (const auto key = number_of("ProtectionKey:", line)) {
      areas.back().protection_key = static_cast<int>(*key);
    } else if (const auto present = number_of("Rss:", line)) {
      areas.back().resident += *present << 10;
    } else if (const auto clean = number_of("Shared_Clean:", line)) {
      areas.back().with_others += *clean << 10;
    } else if (const auto dirty = number_of("Shared_Dirty:", line)) {
      areas.back().with_others += *dirty << 10;
    } else if (const auto anonymous = number_of("Anonymous:", line)) {
      areas.back().not_of_file = *anonymous << 10;
    } else if (const auto alone = number_of("Private_Dirty:", line)) {
      areas.back().written_alone = *alone << 10;
    } else if (const auto swapped = number_of("Swap:", line)) {
      areas.back().swapped = *swapped << 10;
      areas.back().resident += *swapped << 10;
    }
  }
  if (!flags_seen) return unexpected_state("smaps: mapping without VmFlags");
  return areas;
}

Result<ForeignRange> find_vdso(const std::vector<MemoryArea>& areas) {
  for (const MemoryArea& area : areas) {
    if (area.name == "[vdso]") return area.range;
  }
  return unmovable("it has no vDSO");
}

Result<ForeignRange> vdso_of(pid_t pid) {
  DROVER_TRY(const auto areas, read_mappings(pid));
  return find_vdso(areas);
}

Result<std::vector<MemoryArea>> read_memory_areas(pid_t pid) {
  DROVER_TRY(const std::string smaps, read_long_file(pid, "smaps"));
  return parse_smaps(smaps, Overlaps::kLaterWins);
}

Result<std::vector<MemoryArea>> read_mappings(pid_t pid) {
  DROVER_TRY(const std::string maps, read_long_file(pid, "maps"));
  return parse_maps(maps, Overlaps::kLaterWins);
}

std::vector<MemoryArea> with_flags_of(std::vector<MemoryArea> mappings,
                                      const std::vector<MemoryArea>& earlier) {
  for (MemoryArea& mapping : mappings) {
    const auto first = std::ranges::partition_point(
        earlier, [&](const MemoryArea& a) { return a.range.end <= mapping.range.start; });
    const auto last = std::ranges::partition_point(
        earlier, [&](const MemoryArea& a) { return a.range.start < mapping.range.end; });
    if (first >= last) continue;
    const MemoryArea& was = *std::ranges::max_element(
        first, last, {}, [](const MemoryArea& area) { return area.range.size(); });
    mapping.flags = was.flags;
    mapping.protection_key = was.protection_key;
    mapping.resident = was.resident;
    mapping.with_others = was.with_others;
  }
  return mappings;
}

}  // namespace drover
