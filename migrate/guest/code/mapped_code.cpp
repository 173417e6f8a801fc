#include "migrate/guest/code/mapped_code.h"

namespace drover {

bool MappedCode::lacks(std::string_view what, std::pair<std::uint64_t, std::uint64_t> part,
                       ContentSource* cache, const std::function<bool()>& is_lacking) const {
  // Less is searched sooner than the cache is asked.
  constexpr std::uint64_t kLeastNotedBytes = 256 << 10;
  if (cache == nullptr || part.second - part.first < kLeastNotedBytes) return is_lacking();
  WireWriter note;
  note.text(what);
  note.record(digest);
  note.number(offset);
  note.number(place.size());
  note.number(part.first);
  const Sha256Digest of_note = sha256(note.data());
  if (cache->find(of_note)) return true;
  if (!is_lacking()) return false;
  cache->store(of_note, note.data());
  return true;
}

}  // namespace drover
