#include "remote-syscall/table/syscall_table.h"

#include <asm/ioctl.h>
#include <fcntl.h>
#include <linux/msg.h>
#include <linux/sem.h>
#include <netinet/in.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/time.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <ctime>
#include <functional>
#include <initializer_list>

#include "common/foreign_address.h"
#include "remote-syscall/table/local_addresses.h"

namespace drover {
namespace {

// The vocabulary of the declarations.

using enum CallClass;
using enum ArgumentKind;
using enum ArgumentRole;
using enum CallFlag;
using enum HomeHandler;

constexpr Argument v{};  // a value
constexpr Argument path{.kind = kString};
constexpr Argument strings{.kind = kStrings};
constexpr Argument mask_pack{.kind = kMaskPack, .role = kWaitMask};
constexpr Argument message_in{.kind = kMessageIn};
constexpr Argument message_out{.kind = kMessageOut};
constexpr Argument sized_in{.kind = kSizedIn};

constexpr ArgumentLength exactly(std::uint16_t bytes) { return {.fixed = bytes}; }
constexpr ArgumentLength size(std::uint8_t argument, std::uint16_t unit = 1,
                              std::uint16_t fixed = 0) {
  return {ArgumentLength::kSize, argument, unit, fixed};
}
constexpr ArgumentLength ints(std::uint8_t argument, std::uint16_t unit = 1) {
  return {ArgumentLength::kInt, argument, unit, 0};
}
constexpr ArgumentLength uints(std::uint8_t argument, std::uint16_t unit = 1) {
  return {ArgumentLength::kUnsigned, argument, unit, 0};
}
constexpr ArgumentLength fd_bits(std::uint8_t argument) {
  return {ArgumentLength::kFdSet, argument, 0, 0};
}
constexpr ArgumentLength node_bits(std::uint8_t argument) {
  return {ArgumentLength::kNodeMask, argument, 0, 0};
}
constexpr ArgumentLength page_bytes(std::uint8_t argument) {
  return {ArgumentLength::kPages, argument, 0, 0};
}

constexpr Argument in(ArgumentLength length) { return {.kind = kIn, .length = length}; }
constexpr Argument out(ArgumentLength length) { return {.kind = kOut, .length = length}; }
constexpr Argument inout(ArgumentLength length) { return {.kind = kInOut, .length = length}; }
constexpr Argument in(std::uint16_t bytes) { return in(exactly(bytes)); }
constexpr Argument out(std::uint16_t bytes) { return out(exactly(bytes)); }
constexpr Argument inout(std::uint16_t bytes) { return inout(exactly(bytes)); }

/// In, of which the kernel takes the readable front: it is a stream of bytes.
constexpr Argument front_in(ArgumentLength length) {
  return {.kind = kIn, .length = length, .partial = true};
}
/// Out, as much as the result says, in units of `unit` bytes.
constexpr Argument result_out(ArgumentLength length, std::uint16_t unit = 1) {
  return {.kind = kOut, .length = length, .result_unit = unit};
}
constexpr Argument at_least(std::uint8_t result, Argument argument) {
  argument.least_result = result;
  return argument;
}
constexpr Argument as(ArgumentRole role, Argument argument = v) {
  argument.role = role;
  return argument;
}
constexpr Argument always(Argument argument) {
  argument.when = ReturnWhen::kAlways;
  return argument;
}
/// poll's descriptors: written also when a signal ended the wait.
constexpr Argument polled(ArgumentLength length) {
  return {.kind = kInOut, .length = length, .when = ReturnWhen::kSucceededOrInterrupted};
}
/// A timeval or timespec in which select and its like leave what was left, if they can.
constexpr Argument time_left{
    .kind = kInOut, .length = exactly(16), .when = ReturnWhen::kAlways, .fault_ignored = true};
/// What a sleep leaves when it is interrupted; nothing if it was absolute, so it goes in too.
constexpr Argument time_unslept{
    .kind = kInOut, .role = kTimeUnslept, .length = exactly(16), .when = ReturnWhen::kInterrupted};

constexpr Argument iovec_in(std::uint8_t count) {
  return {.kind = kIovecIn, .length = size(count, 16), .partial = true};
}
constexpr Argument iovec_out(std::uint8_t count) {
  return {.kind = kIovecOut, .length = size(count, 16)};
}
constexpr Argument messages_in(std::uint8_t count) {
  return {.kind = kMessagesIn, .length = uints(count, 64)};
}
constexpr Argument messages_out(std::uint8_t count) {
  return {.kind = kMessagesOut, .length = uints(count, 64)};
}
/// A socket address; none is longer than sockaddr_storage.
constexpr Argument address_out(std::uint8_t length_pointer) {
  return {.kind = kValueResult, .length = {ArgumentLength::kInt, length_pointer, 1, 128}};
}
/// A socket option: some say in the buffer what is asked for.
constexpr Argument option_out(std::uint8_t length_pointer) {
  return {.kind = kValueResult,
          .length = {ArgumentLength::kInt, length_pointer, 1, 0},
          .also_in = true};
}
constexpr Argument chosen(std::uint8_t selector, std::span<const Choice> choices) {
  return {.kind = kChosen, .length = uints(selector), .choices = choices};
}
constexpr Argument chosen_by_request(std::uint8_t selector, std::span<const Choice> choices) {
  return {.kind = kChosen, .length = uints(selector), .ioctl = true, .choices = choices};
}

constexpr Condition equals(std::uint8_t argument, std::uint32_t value) {
  return {.argument = argument, .low = value};
}
constexpr Condition masked(std::uint8_t argument, std::uint32_t mask, std::uint32_t value) {
  return {.argument = argument, .mask = mask, .low = value};
}
constexpr Condition range(std::uint8_t argument, std::uint32_t low, std::uint32_t high) {
  return {.argument = argument, .test = Condition::kRange, .low = low, .high = high};
}
constexpr std::uint64_t bits(std::initializer_list<int> members) {
  std::uint64_t set = 0;
  for (int member : members) set |= std::uint64_t{1} << member;
  return set;
}
constexpr Condition in_set(std::uint8_t argument, std::uint64_t set,
                           std::uint32_t mask = 0xffffffff) {
  return {.argument = argument,
          .test = Condition::kInSet,
          .mask = mask,
          .low = static_cast<std::uint32_t>(set),
          .high = static_cast<std::uint32_t>(set >> 32)};
}
constexpr Condition one_of(std::uint8_t argument, std::initializer_list<int> members,
                           std::uint32_t mask = 0xffffffff) {
  return in_set(argument, bits(members), mask);
}
constexpr Condition own_pid(std::uint8_t argument) {
  return {.argument = argument, .test = Condition::kOwnPid};
}
constexpr Condition pointer(std::uint8_t argument) {
  return {.argument = argument, .test = Condition::kPointer};
}
constexpr Exception when(CallClass call_class, Condition a) { return {call_class, 1, {a, {}}}; }
constexpr Exception when(CallClass call_class, Condition a, Condition b) {
  return {call_class, 2, {a, b}};
}

constexpr std::uint8_t kAtHomeOrLocked = kMemoryAtHome | kLockedMemory;
constexpr std::uint8_t kIfUnmapped = kAtHomeOrLocked | kMovedShared;
constexpr AddressUse at(std::uint8_t argument, ArgumentLength length,
                        std::uint8_t differs_in = kMemoryAtHome) {
  return {.argument = argument, .length = length, .differs_in = differs_in};
}
constexpr AddressUse provided(Condition condition, const AddressUse& use) {
  return {use.argument, use.length, use.differs_in, use.contents, condition};
}
constexpr AddressUse with(AddressUse::Contents contents, AddressUse use) {
  use.contents = contents;
  return use;
}

/// All that syscall_table.def says of a call. Only the compiler sees it: programs have kSyscalls
/// and kLocalAddresses.
struct Row {
  int number;
  Syscall syscall;
  bool has_addresses = false;
  LocalAddresses local = {};

  constexpr Row takes(std::uint8_t arity) const {
    Row row = *this;
    row.syscall.arity = arity;
    return row;
  }
  constexpr Row except(std::span<const Exception> exceptions) const {
    Row row = *this;
    row.syscall.exceptions = exceptions;
    return row;
  }
  constexpr Row flags(CallFlag more) const {
    Row row = *this;
    row.syscall.flags = syscall.flags | more;
    return row;
  }
  constexpr Row flags_if(Condition condition, CallFlag more) const {
    return flags_by(condition, more, kNoFlags);
  }
  constexpr Row flags_unless(Condition condition, CallFlag more) const {
    return flags_by(condition, kNoFlags, more);
  }
  constexpr Row flags_by(Condition condition, CallFlag if_holds, CallFlag otherwise) const {
    if ((syscall.flags_if | syscall.flags_unless) != kNoFlags) throw "declared twice";
    Row row = *this;
    row.syscall.flags_condition = condition;
    row.syscall.flags_if = if_holds;
    row.syscall.flags_unless = otherwise;
    return row;
  }
  constexpr Row handler(HomeHandler at_home) const {
    Row row = *this;
    row.syscall.handler = at_home;
    return row;
  }
  constexpr Row trial(Trial kind, std::uint8_t pointer_argument = 0) const {
    Row row = *this;
    row.syscall.trial = kind;
    row.syscall.trial_pointer = pointer_argument;
    return row;
  }
  constexpr Row lookup(Syscall::LookupKind kind) const {
    Row row = *this;
    row.syscall.lookup = kind;
    return row;
  }
  constexpr Row addresses(std::initializer_list<AddressUse> uses) const {
    Row row = *this;
    row.has_addresses = true;
    row.local.count = static_cast<std::uint8_t>(uses.size());
    std::copy(uses.begin(), uses.end(), row.local.uses.begin());
    return row;
  }
  constexpr Row frequent() const {
    Row row = *this;
    row.local.is_frequent = true;
    return row;
  }
};

constexpr Row bare(int number, std::string_view name, CallClass call_class) {
  return {number, {.name = name, .call_class = call_class}};
}

constexpr Row row(int number, std::string_view name, CallClass call_class,
                  std::initializer_list<Argument> arguments) {
  Row row = bare(number, name, call_class);
  row.syscall.arity = static_cast<std::uint8_t>(arguments.size());
  std::copy(arguments.begin(), arguments.end(), row.syscall.arguments.begin());
  row.syscall.marshallable = true;
  for (std::uint8_t i = 0; i < row.syscall.arity; ++i) {
    if (row.syscall.arguments[i].kind != kChosen) continue;
    if (row.syscall.chosen) throw "a call has one chosen argument at most";
    row.syscall.chosen = i;
  }
  return row;
}

#include "remote-syscall/table/syscall_choices.def"

constexpr auto kRows = std::to_array<Row>({
#include "remote-syscall/table/syscall_table.def"
});

constexpr bool sorted(std::span<const Choice> choices) {
  return std::ranges::is_sorted(choices, {}, &Choice::selector);
}
static_assert(sorted(kFcntl) && sorted(kIoctl) && sorted(kPrctl) && sorted(kSemctl) &&
              sorted(kMsgctl) && sorted(kFutexFourth));

static_assert(std::ranges::adjacent_find(kRows, std::greater_equal(), &Row::number) ==
                      kRows.end() &&
                  kRows.back().number < kSyscallLimit,
              "every number once, in order");

constexpr bool has_flags_only_if_marshallable(const Row& row) {
  const Syscall& call = row.syscall;
  constexpr CallFlag kOfAny = kLocalInChild | kSentByChild | kEndsWithChild | kPrecedesSetpgid;
  return call.marshallable || (call.flags | call.flags_if | call.flags_unless | kOfAny) == kOfAny;
}
static_assert(std::ranges::all_of(kRows, has_flags_only_if_marshallable),
              "no such call is forwarded");

constexpr bool may_run_in_body(const Syscall& row) {
  const auto does = [](CallClass c) { return c == kLocal || c == kBoth || c == kServed; };
  return does(row.call_class) ||
         std::any_of(row.exceptions.begin(), row.exceptions.end(),
                     [&](const Exception& exception) { return does(exception.call_class); });
}

constexpr bool has_addresses_if_local(const Row& row) {
  return row.has_addresses == may_run_in_body(row.syscall);
}
static_assert(std::ranges::all_of(kRows, has_addresses_if_local),
              "each call that a body may execute has .addresses, and no other");

/// Where a call is in kSyscalls and in kLocalAddresses. The first entry of each is for the calls
/// that have none of their own.
struct RowIndex {
  std::uint16_t syscall = 0;
  std::uint16_t addresses = 0;
};

constexpr auto kByNumber = [] {
  std::array<RowIndex, kSyscallLimit> index{};
  RowIndex last;
  for (const Row& row : kRows) {
    RowIndex& entry = index[static_cast<std::size_t>(row.number)];
    entry.syscall = ++last.syscall;
    if (row.has_addresses) entry.addresses = ++last.addresses;
  }
  return index;
}();

constexpr RowIndex index_of_call(int number) {
  if (number < 0 || number >= kSyscallLimit) return {};
  return kByNumber[static_cast<std::size_t>(number)];
}

constexpr auto kSyscalls = [] {
  std::array<Syscall, kRows.size() + 1> all{};
  for (const Row& row : kRows) all[index_of_call(row.number).syscall] = row.syscall;
  return all;
}();

constexpr auto kLocalAddresses = [] {
  std::array<LocalAddresses, std::ranges::count(kRows, true, &Row::has_addresses) + 1> all{};
  for (const Row& row : kRows) {
    if (row.has_addresses) all[index_of_call(row.number).addresses] = row.local;
  }
  return all;
}();

/// Of a kChosen argument: nothing if its selector is not listed.
const Choice* listed_choice(const Argument& argument, const CallArguments& arguments) {
  const auto selector = static_cast<std::uint32_t>(arguments[argument.length.argument]);
  const auto found = std::ranges::lower_bound(argument.choices, selector, {}, &Choice::selector);
  return found != argument.choices.end() && found->selector == selector ? &*found : nullptr;
}

/// What a request of a known family says about itself; nothing for the others.
const Argument* request_argument(std::uint32_t request, Argument& storage) {
  const auto size = static_cast<std::uint16_t>(_IOC_SIZE(request));
  const std::uint32_t direction = _IOC_DIR(request);
  const bool known = std::ranges::any_of(kIoctlFamilies, [&](const IoctlFamily& family) {
    return family.type == _IOC_TYPE(request) && family.first <= _IOC_NR(request) &&
           _IOC_NR(request) <= family.last;
  });
  if (!known || direction == _IOC_NONE || size == 0) return nullptr;
  storage = direction == _IOC_WRITE ? in(size) : inout(size);
  return &storage;
}

}  // namespace

const Syscall& syscall_row(int number) { return kSyscalls[index_of_call(number).syscall]; }

const LocalAddresses& local_addresses(int number) {
  return kLocalAddresses[index_of_call(number).addresses];
}

std::string_view syscall_name(int number) {
  if (number == kMemoryAccess) return "(shared memory)";
  const Syscall& row = syscall_row(number);
  return row.known() ? row.name : "unknown";
}

CallArguments without_unused(int number, CallArguments arguments) {
  std::ranges::fill(std::span(arguments).subspan(syscall_row(number).arity), 0);
  return arguments;
}

std::optional<std::uint32_t> Syscall::find(ArgumentRole role) const {
  for (std::uint32_t i = 0; i < arity; ++i)
    if (arguments[i].role == role) return i;
  return std::nullopt;
}

std::uint64_t ArgumentLength::bytes(const CallArguments& arguments) const {
  const std::uint64_t value = arguments[argument];
  const auto as_int = static_cast<std::int32_t>(value);
  // So large a count stays large: it is refused, not wrapped around.
  const auto scaled = [&](std::uint64_t count) {
    return std::min(count, std::uint64_t{1} << 40) * unit + fixed;
  };
  switch (source) {
    case kFixed:
      return fixed;
    case kSize:
      return scaled(value);
    case kInt:
      return scaled(static_cast<std::uint64_t>(std::max(as_int, 0)));
    case kUnsigned:
      return scaled(static_cast<std::uint32_t>(value));
    case kFdSet:
      return as_int <= 0 ? 0 : (static_cast<std::uint64_t>(as_int) + 63) / 64 * 8;
    case kNodeMask:  // copy_nodes_to_user() in the kernel's mm/mempolicy.c
      return (std::min(value, std::uint64_t{1} << 40) + 62) / 64 * 8;
    case kPages:
      return (value + kPageSize - 1) / kPageSize;
  }
  return 0;
}

bool Condition::holds(const CallArguments& arguments, std::int32_t pid) const {
  const std::uint64_t whole = arguments[argument];
  const auto value = static_cast<std::uint32_t>(whole);
  switch (test) {
    case kEquals:
      return (value & mask) == low;
    case kRange:
      return low <= (value & mask) && (value & mask) <= high;
    case kInSet: {
      const std::uint32_t member = value & mask;
      return member < 64 && ((member < 32 ? low >> member : high >> (member - 32)) & 1);
    }
    case kOwnPid:
      return value == static_cast<std::uint32_t>(pid);
    case kPointer:
      return whole != 0;
  }
  return false;
}

CallClass classify_call(int number, const CallArguments& arguments, std::int32_t pid) {
  const Syscall& row = syscall_row(number);
  for (const Exception& exception : row.exceptions) {
    const auto holds = [&](const Condition& c) { return c.holds(arguments, pid); };
    if (std::ranges::all_of(exception.all(), holds)) return exception.call_class;
  }
  return row.call_class;
}

CallFlag flags_of_call(int number, const CallArguments& arguments) {
  const Syscall& row = syscall_row(number);
  CallFlag flags = row.flags;
  if ((row.flags_if | row.flags_unless) != kNoFlags) {
    flags = flags | (row.flags_condition.holds(arguments, 0) ? row.flags_if : row.flags_unless);
  }
  const Choice* choice =
      row.chosen ? listed_choice(row.arguments[*row.chosen], arguments) : nullptr;
  return choice ? flags | choice->flags : flags;
}

bool call_has(int number, const CallArguments& arguments, CallFlag wanted) {
  return has_any(flags_of_call(number, arguments), wanted);
}

const Argument* resolve_argument(const Syscall& row, std::size_t index,
                                 const CallArguments& arguments, Argument& storage) {
  const Argument& argument = row.arguments[index];
  if (argument.kind != kChosen) return &argument;
  if (const Choice* choice = listed_choice(argument, arguments)) return &choice->argument;
  const auto selector = static_cast<std::uint32_t>(arguments[argument.length.argument]);
  return argument.ioctl ? request_argument(selector, storage) : nullptr;
}

bool is_clone(int number) { return syscall_row(number).handler == kMakeThread; }
bool is_exec(int number) { return syscall_row(number).handler == kExec; }

bool is_made_again_after_eintr(int number) {
  return !has_any(syscall_row(number).flags, kDoneDespiteEintr);
}

}  // namespace drover
