// The lines of /proc/PID/mountinfo (proc_pid_mountinfo(5)). All is in the header, so that a small
// program links nothing for it.
#pragma once

#include <cstdint>
#include <string>

#include "common/text.h"

namespace drover {

struct MountInfo {
  std::uint64_t id = 0;  ///< stx_mnt_id of statx(2)
  std::string device;    ///< "MAJOR:MINOR"
  std::string root;      ///< the directory of the file system that the mount shows
  std::string point;
  std::string type;
  std::string super_options;  ///< still escaped, so that a comma in a value separates nothing
};

/// The kernel writes a blank, tab, newline or backslash as a backslash and three octal digits.
inline std::string without_octal_escapes(std::string text) {
  for (auto at = text.find('\\'); at != text.npos; at = text.find('\\', at + 1)) {
    const auto code = parse_number<unsigned char>(text.substr(at + 1, 3), 8);
    if (code && at + 3 < text.size()) text.replace(at, 4, 1, static_cast<char>(*code));
  }
  return text;
}

/// The mounts in the order of their lines, which are "ID PARENT DEVICE ROOT POINT OPTIONS
/// [OPTIONAL...] - TYPE SOURCE SUPER_OPTIONS". Any other line is left out. SOURCE may be empty.
inline std::vector<MountInfo> parse_mountinfo(std::string_view text) {
  std::vector<MountInfo> mounts;
  for (const std::string& line : split_fields(text, "\n")) {
    const auto fields = split_fields(line, " ");
    const auto id = parse_number(fields[0]);
    const auto dash = std::ranges::find(fields, "-");
    if (!id || dash - fields.begin() < 6 || fields.end() - dash < 4) continue;
    mounts.push_back({*id, fields[2], without_octal_escapes(fields[3]),
                      without_octal_escapes(fields[4]), dash[1], dash[3]});
  }
  return mounts;
}

}  // namespace drover
