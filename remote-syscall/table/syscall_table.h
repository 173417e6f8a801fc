// Every x86-64 system call: where it is executed while a process is away, how each of its arguments
// travels, and what it does at home. One declaration (syscall_table.def), from which the
// marshalling and the body's seccomp filter are made, and by which home serves it.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

namespace drover {

/// Numbers from here on and numbers without a row come home. For negative ones see filter.h.
inline constexpr int kSyscallLimit = 512;

/// Counted like a call: an access to memory that stays at home (memory_access.h).
inline constexpr int kMemoryAccess = -2;

using CallArguments = std::array<std::uint64_t, 6>;

/// Where a call of an away process is executed.
enum class CallClass : std::uint8_t {
  kLocal,      ///< in the body, unseen: the filter allows it
  kForwarded,  ///< in P
  kBoth,       ///< in the body at once, mirrored in P
  kFollowed,   ///< in P; the guest makes the body follow, or adds what it knows
  kServed,     ///< by the guest, with help from home; what cannot be served comes home
  kComeHome,   ///< the process comes home and executes it natively
  kExit,       ///< exit and exit_group
};

/// What a call does that others have to know of. Bits: combine them with `|`, test with `has_any`.
enum class CallFlag : std::uint32_t {
  kNoFlags = 0,
  /// It changes nothing but its caller's memory. A process whose memory is kept at home (mosrun
  /// --keep-memory) may be put back to before such a call as if it had never been made; any other
  /// is taken to have had its effect as soon as it is begun. So a call has this only if nobody can
  /// tell afterwards, of no kind of file, whether it was made: not lseek or read, which move an
  /// offset; not open, which takes a descriptor; not poll, which takes the news of some files
  /// (/proc/mounts); not isatty's ioctl, whose number means something else to another driver. That
  /// a read may be seen in a file's time of last access is no effect.
  kNoEffect = 1 << 0,
  /// The same, if its first argument is the descriptor of a regular file.
  kNoEffectOnRegular = 1 << 1,
  /// The kernel keeps the position of an open file from all others during the call: those that use
  /// fdget_pos (fs/file.c). Until one of P's is over, however long a disk takes, the deputy must
  /// not make another.
  kHoldsPosition = 1 << 2,
  /// It closes or replaces the descriptor in its first argument, or sets its status flags.
  kChangesFirstFd = 1 << 3,
  /// The same of its second argument.
  kChangesSecondFd = 1 << 4,
  /// The same of any number of descriptors.
  kChangesAnyFd = 1 << 5,
  /// To test for the three above. Until such a call of P's is over, the deputy executes none
  /// itself.
  kChangesFds = kChangesFirstFd | kChangesSecondFd | kChangesAnyFd,
  /// Its result is the descriptor of a file that it has opened by name.
  kOpensFile = 1 << 6,
  /// It may change resource limits, which the guest is told of.
  kChangesLimits = 1 << 7,
  /// It may change how threads are scheduled, which the guest is told of.
  kChangesSchedule = 1 << 8,
  /// It has taken effect even if it gives EINTR: a descriptor is closed whatever close(2) returns.
  kDoneDespiteEintr = 1 << 9,
  /// When it was disturbed it is made again, where the kernel would go on by restart_syscall(2).
  kNoRestartSyscall = 1 << 10,
  /// It may wait for long, and takes no descriptor number, as none with kNoEffect does: other
  /// threads can open files on the node meanwhile.
  kMakesNoFd = 1 << 11,
  kOpensToWrite = 1 << 12,  ///< kOpensFile, and perhaps for writing
  kNoFollow = 1 << 13,      ///< a lookup as with AT_SYMLINK_NOFOLLOW
  kSendsFds = 1 << 14,      ///< it may pass descriptors through a socket
  /// It takes a lock or a lease that lasts as long as the open file description, which a mapping
  /// keeps (flock(2), fcntl(2)).
  kLocksDescription = 1 << 15,
  kLocksRecords = 1 << 16,       ///< it takes a lock that belongs to the process
  kSetsStatusFlags = 1 << 17,    ///< of an open file description
  kReportsWriteError = 1 << 18,  ///< it fails if a collected write to its descriptor has
  kCollectable = 1 << 19,        ///< a write that may be collected on the node

  kTellsCpuTime = 1 << 20,    ///< its answer may, and then lacks the body's (cpu_answers.h)
  kUsesItimer = 1 << 21,      ///< it sets or reads a timer of setitimer(2)
  kUsesPosixTimer = 1 << 22,  ///< it makes, sets or reads one of timer_create(2)
  kTakesSignal = 1 << 23,     ///< it may return a pending signal in its second argument

  // Questions whose answers the guest remembers. All their pointers are for results.
  kAsksOfProcess = 1 << 24,  ///< the answer is the same for all threads
  kAsksOfThread = 1 << 25,   ///< each thread has its own
  kAsksForIds = 1 << 26,     ///< likewise, and a call that changes it brings the process home

  // For a child before its exec (vfork_messages.h).
  kLocalInChild = 1 << 27,  ///< if its class is kLocal, it is for the child, too
  kSentByChild = 1 << 28,   ///< whatever its class: the body would answer it for the parent
  /// It does not wait for others, and nothing is left of it when the child is killed. An exec that
  /// succeeds is the end of the doubt.
  kEndsWithChild = 1 << 29,
  /// A parent makes it before it sets its child's group: it closes pipes, or logs the pid.
  kPrecedesSetpgid = 1 << 30,

  kStartsTimer = 1U << 31,  ///< one that runs at home, wherever the process goes
};

constexpr CallFlag operator|(CallFlag a, CallFlag b) {
  return static_cast<CallFlag>(static_cast<std::uint32_t>(a) | static_cast<std::uint32_t>(b));
}
constexpr bool has_any(CallFlag flags, CallFlag wanted) {
  return (static_cast<std::uint32_t>(flags) & static_cast<std::uint32_t>(wanted)) != 0;
}

/// Who executes a call that has been sent home. remote-syscall/home/ dispatches on it.
enum class HomeHandler : std::uint8_t {
  kExecuteInP,  ///< the calling thread's counterpart in P, as it is
  // The deputy itself, if the first argument is a regular file that it can; otherwise P.
  kReadFile,    ///< read(2)
  kReadFileAt,  ///< pread(2)
  kSeekFile,    ///< lseek(2)
  kStatFile,    ///< fstat(2)
  // Those that the guest sends although their class is not to be forwarded.
  kMapFile,      ///< P maps the file beside the program's memory (file_mapping.h)
  kMakeThread,   ///< P gets one thread more, or a child of vfork(2)
  kExec,         ///< P, so that the process comes home without its memory
  kSharedFutex,  ///< P, for a futex in memory that stays home (memory_access.h)
  kUnmapShared,  ///< P, for a munmap(2) of such memory, or of locked memory; then the body
};

/// How home finds out, without an effect, that a call which brings the process home would only fail
/// there (remote-syscall/home/calls/trial.h).
enum class Trial : std::uint8_t {
  kNone,
  // P makes the call, and undoes it if it succeeds.
  kMapping,
  kSegment,
  kDescriptor,  ///< it takes no pointer, and closing its result undoes it
  kProtectionKey,
  // P makes it with other arguments.
  kAdvice,      ///< for no memory: EINVAL counts
  kBadPointer,  ///< without capabilities, it cannot succeed unless it follows `trial_pointer`
  kExistence,   ///< a kernel that has it refuses -4096 in all arguments: ENOSYS counts
  // Limits and credentials tell.
  kLock,
  kLockAll,  ///< the guest adds a second argument: the process has mapped at least so many bytes
  kUserIds,
  kGroupIds,
  kNamespaces,
};

/// What the register of an argument holds.
enum class ArgumentKind : std::uint8_t {
  kValue,        ///< a number: it travels as it is
  kString,       ///< in: NUL-terminated, at most PATH_MAX bytes
  kStrings,      ///< in: an array of strings that ends with a null pointer, as execve(2) takes
  kIn,           ///< in: `length` bytes
  kOut,          ///< out: `length` bytes of room
  kInOut,        ///< in and out: `length` bytes
  kSizedIn,      ///< in: a structure whose first u32 is its own size, which the kernel corrects
  kIovecIn,      ///< an array of iovec (count in the length), whose buffers are in
  kIovecOut,     ///< the same, whose buffers are out
  kMessageIn,    ///< a msghdr to be sent
  kMessageOut,   ///< a msghdr to be received into
  kMessagesIn,   ///< an array of mmsghdr (count in the length), to be sent
  kMessagesOut,  ///< the same, to be received into
  kValueResult,  ///< out: the room stands in an int that argument `length.argument` points to, as
                 ///< does the length afterwards (that argument is itself kInOut); at most
                 ///< `length.fixed` bytes, if not 0
  kMaskPack,     ///< pselect6's {pointer to a signal mask, its size}
  kChosen,       ///< what it is depends on argument `length.argument`: see `choices`
};

/// What an argument means, for code that serves several calls which have it in different places.
enum class ArgumentRole : std::uint8_t {
  kNoRole,
  kLookupFlags,  ///< Lookup::flags (ahead/lookup.h)
  kLookupMask,   ///< Lookup::mask
  kWaitMask,     ///< the signal mask that the call waits under
  kResource,     ///< RLIMIT_*
  kNewSetting,   ///< of a timer
  // How long the call sleeps, if it has kNoEffect.
  kTimespec,
  kTimeval,
  kMilliseconds,
  kTimeByClock,  ///< a timespec, behind a clock and flags
  kTimeUnslept,  ///< what is left of that after an interruption
};

/// From where the length of a buffer is known. bytes = fixed + unit * (argument's value).
struct ArgumentLength {
  enum Source : std::uint8_t {
    kFixed,     ///< no argument counts
    kSize,      ///< the argument is a size_t
    kInt,       ///< an int; negative counts as 0 (the kernel refuses it by itself)
    kUnsigned,  ///< an unsigned int
    kFdSet,     ///< an int, the number of descriptors in an fd_set (whole longs)
    kNodeMask,  ///< an unsigned long, one more than the bits of a mask of NUMA nodes (the same)
    kPages,     ///< a size_t, for each page of which there is a byte
  };
  Source source = kFixed;
  std::uint8_t argument = 0;
  std::uint16_t unit = 0;
  std::uint16_t fixed = 0;

  std::uint64_t bytes(const CallArguments& arguments) const;
};

/// After which results the out part of an argument is written back.
enum class ReturnWhen : std::uint8_t {
  kSucceeded,    ///< result >= 0
  kInterrupted,  ///< -EINTR or one of the kernel's internal restart codes
  kSucceededOrInterrupted,
  kAlways,
};

struct Choice;

/// How one argument is marshalled.
struct Argument {
  ArgumentKind kind = ArgumentKind::kValue;
  ArgumentRole role = ArgumentRole::kNoRole;
  ArgumentLength length = {};
  /// Out: 0 returns all of it, else `result * result_unit + length.fixed` bytes.
  std::uint16_t result_unit = 0;
  ReturnWhen when = ReturnWhen::kSucceeded;
  /// Out, on success: returned only if the result is at least this.
  std::uint8_t least_result = 0;
  /// Out: memory that cannot be written is no error (the time left of select).
  bool fault_ignored = false;
  /// kValueResult: the contents are read by the kernel too.
  bool also_in = false;
  /// In: if only the front part can be read, that part is the call's (write and the like).
  bool partial = false;
  /// kChosen: the selector is an ioctl request, sizes of known families are read out of it.
  bool ioctl = false;
  std::span<const Choice> choices = {};

  constexpr bool is_pointer() const { return kind != ArgumentKind::kValue; }
};

/// One meaning of a kChosen argument. Sorted by selector.
struct Choice {
  std::uint32_t selector;
  Argument argument;
  /// Besides those of the row.
  CallFlag flags = CallFlag::kNoFlags;
};

/// A test of the low 32 bits of one argument, simple enough for a seccomp filter.
struct Condition {
  enum Test : std::uint8_t {
    kEquals,   ///< (value & mask) == low
    kRange,    ///< low <= (value & mask) <= high
    kInSet,    ///< (value & mask) < 64, and that bit is set in high:low
    kOwnPid,   ///< value is the process's own pid
    kPointer,  ///< all 64 bits of the value are not 0
  };
  std::uint8_t argument = 0;
  Test test = kEquals;
  std::uint32_t mask = 0xffffffff;
  std::uint32_t low = 0;
  std::uint32_t high = 0;

  /// Whether it holds for a call of the process `pid`.
  bool holds(const CallArguments& arguments, std::int32_t pid) const;
};

/// A call of which all `conditions` hold has this class instead of the row's own.
struct Exception {
  CallClass call_class;
  std::uint8_t count;
  std::array<Condition, 2> conditions;

  constexpr std::span<const Condition> all() const { return {conditions.data(), count}; }
};

/// A row of the table. `arguments` says nothing for classes that never marshal.
struct Syscall {
  enum LookupKind : std::uint8_t { kStat, kStatx, kAccess, kReadLink, kOpen, kGetCwd };

  std::string_view name;
  CallClass call_class = CallClass::kComeHome;
  std::uint8_t arity = 0;
  std::array<Argument, 6> arguments = {};
  /// The first that holds decides.
  std::span<const Exception> exceptions = {};
  HomeHandler handler = HomeHandler::kExecuteInP;
  Trial trial = Trial::kNone;
  std::uint8_t trial_pointer = 0;         ///< the index of an argument
  std::optional<LookupKind> lookup = {};  ///< what it asks, if it may be answered ahead
  /// Whatever the arguments are; `flags_of_call` has all.
  CallFlag flags = CallFlag::kNoFlags;
  /// Further flags, by whether `flags_condition` holds.
  CallFlag flags_if = CallFlag::kNoFlags;
  CallFlag flags_unless = CallFlag::kNoFlags;
  Condition flags_condition = {};
  /// The index of the argument that is kChosen, of which there is one at most.
  std::optional<std::uint8_t> chosen = {};

  bool known() const { return !name.empty(); }
  /// The index of the argument that has this role.
  std::optional<std::uint32_t> find(ArgumentRole role) const;
  /// Whether the row says how all arguments travel (else the call can only come home or stay).
  bool marshallable = false;
};

/// The row of `number`; for numbers without one, a nameless row that comes home.
const Syscall& syscall_row(int number);

/// "openat"; "unknown" for a number without a row.
std::string_view syscall_name(int number);

/// The arguments, with 0 in the registers that the call does not take. What those hold differs
/// between two runs of a program, and a recovery compares the requests of its runs.
CallArguments without_unused(int number, CallArguments arguments);

/// The class of a call with these arguments, issued by the process `pid`.
CallClass classify_call(int number, const CallArguments& arguments, std::int32_t pid);

/// The flags of a call with these arguments: its row's and its choice's.
CallFlag flags_of_call(int number, const CallArguments& arguments);
/// Whether any of `wanted` is among them.
bool call_has(int number, const CallArguments& arguments, CallFlag wanted);

/// How argument `index` travels when the arguments are these: kChosen resolved. Nothing if the
/// choice is not one that can be marshalled (an unknown ioctl).
const Argument* resolve_argument(const Syscall&, std::size_t index, const CallArguments&,
                                 Argument& storage);

/// Whether it is clone(2), clone3(2) or vfork(2).
bool is_clone(int number);
/// Whether it is execve(2) or execveat(2).
bool is_exec(int number);

/// Whether a call that gave EINTR, though no signal came for the program, is to be made again:
/// some give it for any wake-up (signal(7)).
bool is_made_again_after_eintr(int number);

}  // namespace drover
