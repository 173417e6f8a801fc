// Read-ahead: a descriptor of P's that the program reads again and again is read from pieces that
// were asked for before. Its offset is kept here meanwhile.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "common/net/secure_channel.h"
#include "remote-syscall/ahead/messages.h"
#include "remote-syscall/guest/ahead/home_clock.h"
#include "remote-syscall/guest/shortcuts/shortcut.h"

namespace drover {

class ReadStreams {
 public:
  using Clock = Shortcut::Clock;
  /// Whether the program has written to the file of an inode since a time.
  using WasWritten = std::function<bool(std::uint64_t inode, Clock::time_point since)>;

  struct Read {
    std::int64_t size = 0;
    bool is_news = false;
  };

  /// All outlive this.
  ReadStreams(const Body& body, SecureChannel& channel, HomeClock& clock)
      : body_(body), channel_(channel), clock_(clock) {}

  /// Executes a read(2), if all of it is here, and asks for more in time.
  Result<std::optional<Read>> read(const CallArguments& arguments);
  /// Of a read(2) that is not here: whether it is to wait for `ask` rather than be executed at
  /// home.
  bool wants(const CallArguments& arguments);
  /// Asks for what it lacks. P has caught up.
  Status ask(const CallArguments& arguments);
  /// A call is executed at home.
  void note_call(const HeldCall& call);
  /// kRead.
  Status on_piece(ByteView payload, const WasWritten& was_written);

  /// What was asked for until now does not tell where a file ends.
  void doubt_ends(Clock::time_point now) { ends_doubted_ = now; }
  bool has_inode(std::uint64_t inode) const;
  /// Whether P lacks something, unless of `spared`.
  bool is_ahead(std::optional<int> spared) const;
  /// Appends what P has to do to catch up.
  void tell(std::vector<FileStep>& steps);
  /// After `tell`: drops what was read ahead, unless of `spared`.
  void clear(std::optional<int> spared = {});

 private:
  struct Piece {
    std::int64_t offset = 0;
    std::size_t size = 0;
    Clock::time_point asked;
    Clock::time_point taken = {};  // at the earliest
    Bytes data = {};               // shorter than `size` at the end of the file
    bool is_news = false;
    std::uint64_t kept_at = 0;  // the position of its data, for the journal
  };
  struct Stream {
    std::uint64_t id = 0;
    std::optional<std::uint64_t> inode;  // none until the first piece is here, as is the position
    std::int64_t position = 0;
    std::int64_t told_position = 0;
    std::deque<Piece> pieces;  // adjoining; the first has the position
    std::size_t pieces_here = 0;
    /// Of pieces that have been read. A freed window would go back to the kernel, and fault anew.
    std::vector<Bytes> spare_buffers;
    bool has_end = false;   // no piece is to be asked for any more
    std::size_t reads = 0;  // answered from it
    std::size_t bytes_read = 0;
    Clock::time_point progressed;  // when bytes were last read, or a piece arrived
  };
  /// What is known of a descriptor from one stream to the next.
  struct Habit {
    std::size_t reads_in_a_row = 0;
    std::size_t reads_before_asking = 2;
    std::size_t window = 0;  // bytes that are asked for ahead of the position
  };

  static bool is_fresh(const Stream& stream);
  std::optional<Read> copy_out(Stream& stream, ForeignAddress to, std::uint64_t count) const;
  static void drop_used(Stream& stream, Habit& habit);
  Status top_up(int fd, Stream& stream, std::uint64_t count);
  Status ask_piece(int fd, Stream& stream, std::int64_t offset, std::size_t size);
  void end(int fd);

  const Body& body_;
  SecureChannel& channel_;
  HomeClock& clock_;
  std::map<int, Stream> streams_;
  std::map<int, Habit> habits_;
  std::uint64_t next_id_ = 0;
  Clock::time_point ends_doubted_;
};

}  // namespace drover
