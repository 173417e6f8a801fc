#include "migrate/image/base_mappings.h"

#include <string>

namespace drover {

std::vector<MemoryArea> with_base_as_anonymous(std::vector<MemoryArea> areas) {
  const std::string name = "/memfd:" + std::string(kNameOfBase);
  for (MemoryArea& area : areas) {
    if (area.name != name) continue;
    area.of_base = true;
    area.name.clear();
    area.deleted = false;
    area.device = area.inode = area.file_offset = area.with_others = 0;
    area.resident = area.range.size();
  }
  return areas;
}

PageSet ranges_of_base(const std::vector<MemoryArea>& areas) {
  PageSet base;
  for (const MemoryArea& area : areas)
    if (area.of_base) base.add(area.range);
  return base;
}

Status correct_for_base(const PageSet& base, const PageMap& pages, PageStates& states) {
  for (const ForeignRange& range : base.ranges()) {
    DROVER_TRY(const auto copied, pages.pages_with_own_content(range));
    for (const ForeignRange& of_file : PageSet(copied).gaps(range)) states.written.remove(of_file);
    states.own.add(range);
  }
  return {};
}

}  // namespace drover
