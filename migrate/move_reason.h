// Why a process is moved. Programs go by the cause; the words are for people.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace drover {

enum class MoveCause : std::uint8_t {
  kAsked,      ///< by a user; to a deputy, whatever its migrated orders
  kAutomatic,  ///< by loadd or a node's policy
  kForced,     ///< what the process did needs its home
};

/// As in the label `reason` of drover_moves_total.
std::string_view move_cause_name(MoveCause cause);

class MoveReason {
 public:
  static MoveReason asked();
  /// `words`: a few, for who looks at the move later.
  static MoveReason automatic(std::string words) {
    return {MoveCause::kAutomatic, std::move(words)};
  }
  /// `words`: what the process did, such as the name of a system call.
  static MoveReason forced(std::string words) { return {MoveCause::kForced, std::move(words)}; }
  /// The same, if that was an instruction which its node's CPU lacks.
  static MoveReason instruction(std::string words);
  /// Of a process that lacks the protection which it needs.
  static MoveReason lack_of_protection();

  /// From the `reason` of a MoveEnded (order.proto) or of the history, which have only words.
  static MoveReason from_wire(std::string words);

  MoveCause cause() const { return cause_; }
  bool is_instruction() const { return is_instruction_; }
  bool is_for_protection() const { return is_for_protection_; }
  /// What is sent in those messages, stored in the history and shown in JSON.
  const std::string& words() const { return words_; }

 private:
  MoveReason(MoveCause cause, std::string words) : cause_(cause), words_(std::move(words)) {}

  MoveCause cause_;
  std::string words_;
  bool is_instruction_ = false;
  bool is_for_protection_ = false;
};

}  // namespace drover
