// The time and random bytes, which a body's own kernel could give it. A protected body gets them
// from its supervisor, so that they are in its journal.
#pragma once

#include "remote-syscall/guest/body/body_journal.h"

namespace drover {

/// As its time namespace has it (time_namespaces(7)), in nanoseconds.
std::int64_t now_in_body(const Body& body, clockid_t clock);
/// What it has used on this node.
std::int64_t cpu_ns_of(const Body& body);
/// A coarse clock has that of its fine one.
ClockDistances clock_distances(const Body& body);

/// Whether a call, or the one that a stub stands for, is for `answer_clock`.
bool reads_node_clock(const Body& body, int number, const CallArguments& arguments);
/// clock_gettime(2) of a clock that is the node's, gettimeofday(2) or time(2). Nothing if the
/// result cannot be written.
ShortAnswer answer_clock(const Body& body, const HeldCall& call);
/// The same for all calls from one place in a program, as a rule: where the result goes tells.
std::uint64_t site_of_reading(int number, const CallArguments& arguments);

/// Whether a call is about files only, and so is the same to P whichever thread makes it.
bool is_about_files(int number, const CallArguments& arguments);

/// Whether a call is a getrandom(2) of so few bytes that they are recorded.
bool is_recorded_random(int number, const CallArguments& arguments);
/// Nothing if it is left to the body's kernel.
Result<ShortAnswer> answer_random(const Body& body, const HeldCall& call);

}  // namespace drover
