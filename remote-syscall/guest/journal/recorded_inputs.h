// The time and random bytes, which a body's own kernel could give it. A protected body gets them
// from its supervisor, so that they are in its journal.
#pragma once

#include "remote-syscall/guest/journal/body_journal.h"

namespace drover {

/// clock_gettime(2) of a clock that is the node's, gettimeofday(2) or time(2). Nothing if the
/// result cannot be written.
ShortAnswer answer_clock(const Body& body, const HeldCall& call);
/// The same for all calls from one place in a program, as a rule: where the result goes tells.
std::uint64_t site_of_reading(int number, const CallArguments& arguments);

/// Whether a call is a getrandom(2) of so few bytes that they are recorded.
bool is_recorded_random(int number, const CallArguments& arguments);
/// Nothing if it is left to the body's kernel.
Result<ShortAnswer> answer_random(const Body& body, const HeldCall& call);

}  // namespace drover
