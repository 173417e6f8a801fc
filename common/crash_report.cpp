#include "common/crash_report.h"

#include <cxxabi.h>
#include <link.h>
#include <unistd.h>
#include <unwind.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <charconv>
#include <cstdlib>
#include <cstring>
#include <exception>
#include <span>
#include <string_view>
#include <typeinfo>

#include "common/signal_set.h"
#include "common/version.h"

namespace drover {
namespace {

constexpr std::array kFaultSignals = {SIGSEGV, SIGBUS, SIGILL, SIGFPE};

std::atomic<bool> drops_sent_faults = false;
/// The mangled name of its type.
std::atomic<const char*> uncaught_exception = nullptr;

/// Made without the heap or stdio, which the crash may have damaged (signal-safety(7)).
class CrashLine {
 public:
  CrashLine() { *this << program_invocation_short_name << ": "; }

  CrashLine& operator<<(std::string_view words) {
    size_ += words.copy(text_.data() + size_, text_.size() - 1 - size_);
    return *this;
  }
  CrashLine& number(std::uintptr_t value, int base, std::size_t least_digits = 1) {
    std::array<char, 24> digits{};
    const char* const end = std::to_chars(digits.begin(), digits.end(), value, base).ptr;
    const std::string_view written(digits.data(), end);
    for (std::size_t size = written.size(); size < least_digits; ++size) *this << "0";
    return *this << written;
  }
  void write() {
    text_[size_] = '\n';
    [[maybe_unused]] const ssize_t written = ::write(STDERR_FILENO, text_.data(), size_ + 1);
  }

 private:
  std::array<char, 256> text_{};
  std::size_t size_ = 0;
};

/// The GNU build ID among the notes of a loaded file (elf(5), "Notes"); empty if it has none.
std::span<const unsigned char> build_id_of_file(const dl_phdr_info& file) {
  for (const ElfW(Phdr) & segment : std::span(file.dlpi_phdr, file.dlpi_phnum)) {
    if (segment.p_type != PT_NOTE) continue;
    const auto padded = [align = std::max<std::size_t>(segment.p_align, 4)](std::size_t size) {
      return (size + align - 1) / align * align;
    };
    // NOLINTNEXTLINE(performance-no-int-to-ptr): the loader gives its addresses as numbers
    const auto* notes = reinterpret_cast<const unsigned char*>(file.dlpi_addr + segment.p_vaddr);
    for (std::size_t at = 0; at + sizeof(ElfW(Nhdr)) <= segment.p_memsz;) {
      ElfW(Nhdr) note;
      std::memcpy(&note, notes + at, sizeof note);
      at += padded(sizeof note + note.n_namesz);
      if (note.n_type == NT_GNU_BUILD_ID && at + note.n_descsz <= segment.p_memsz)
        return {notes + at, note.n_descsz};
      at += padded(note.n_descsz);
    }
  }
  return {};
}

struct CrashFrame {
  std::uintptr_t address = 0;
  unsigned number = 0;
};

/// For dl_iterate_phdr(3). Writes the frame's line if its address is in the code of this file.
int write_frame_in(dl_phdr_info* file, std::size_t, void* data) {
  const CrashFrame& frame = *static_cast<const CrashFrame*>(data);
  const std::uintptr_t offset = frame.address - file->dlpi_addr;
  const auto has_it = [&](const ElfW(Phdr) & segment) {
    return segment.p_type == PT_LOAD && (segment.p_flags & PF_X) != 0 &&
           offset - segment.p_vaddr < segment.p_memsz;
  };
  if (std::ranges::none_of(std::span(file->dlpi_phdr, file->dlpi_phnum), has_it)) return 0;
  const std::string_view path = file->dlpi_name;
  CrashLine line;
  (line << "#").number(frame.number, 10) << " ";
  line << (path.empty() ? program_invocation_short_name : path.substr(path.rfind('/') + 1));
  (line << " 0x").number(offset, 16) << " ";
  for (const unsigned char byte : build_id_of_file(*file)) line.number(byte, 16, 2);
  line.write();
  return 1;
}

// An address outside of all code comes from a damaged stack, and may be data. It is not shown.
_Unwind_Reason_Code write_frame(_Unwind_Context* context, void* data) {
  constexpr unsigned kMostFrames = 48;
  CrashFrame& frame = *static_cast<CrashFrame*>(data);
  int was_interrupted = 0;
  const std::uintptr_t next = _Unwind_GetIPInfo(context, &was_interrupted);
  // The frames of this report come before the one that the signal has interrupted.
  if (frame.number == 0 && was_interrupted == 0) return _URC_NO_REASON;
  frame.address = was_interrupted != 0 ? next : next - 1;  // within the call, and so on its line
  const bool is_known = ::dl_iterate_phdr(write_frame_in, &frame) != 0;
  return is_known && ++frame.number < kMostFrames ? _URC_NO_REASON : _URC_END_OF_STACK;
}

void write_crash_report(int signal) {
  CrashLine line;
  (line << "process ").number(static_cast<std::uintptr_t>(::getpid()), 10);
  line << " crashed with SIG" << ::sigabbrev_np(signal) << " (Drover@";
  line.number(build_id(), 16, 8) << " " DROVER_VERSION ")";
  if (const char* const type = uncaught_exception) line << ": uncaught exception " << type;
  line.write();
  CrashFrame frame;
  _Unwind_Backtrace(write_frame, &frame);
}

// All signals are blocked in here, so a fault of the report itself ends the process.
void on_crash(int signal, siginfo_t* info, void*) {
  const bool was_sent = info->si_code <= 0 && info->si_pid != ::getpid();
  if (was_sent && drops_sent_faults) return;
  if (!was_sent) write_crash_report(signal);
  // It is delivered when this returns, so a core dump shows the crash. A seccomp filter may forbid
  // that.
  if (::signal(signal, SIG_DFL) == SIG_ERR || ::raise(signal) != 0) ::_exit(128 + signal);
}

void catch_crash(int signal) {
  struct sigaction action {};
  if (::sigaction(signal, nullptr, &action) != 0 || action.sa_handler != SIG_DFL) return;
  action.sa_sigaction = on_crash;
  action.sa_flags = SA_SIGINFO | SA_ONSTACK | SA_RESTART;
  ::sigfillset(&action.sa_mask);
  ::sigaction(signal, &action, nullptr);
}

}  // namespace

void report_crashes() {
  static std::array<char, 64 << 10> stack;
  if (stack_t own{}; ::sigaltstack(nullptr, &own) == 0 && own.ss_flags == SS_DISABLE) {
    own = {.ss_sp = stack.data(), .ss_flags = 0, .ss_size = stack.size()};
    ::sigaltstack(&own, nullptr);
  }
  for (const int signal : kFaultSignals) catch_crash(signal);
  catch_crash(SIGABRT);
  // The usual handler would print the exception's text.
  std::set_terminate([] {
    if (const std::type_info* const type = abi::__cxa_current_exception_type())
      uncaught_exception = type->name();
    std::abort();
  });
}

sigset_t all_signals_but_faults() {
  sigset_t signals;
  ::sigfillset(&signals);
  for (const int signal : kFaultSignals) ::sigdelset(&signals, signal);
  return signals;
}

// abort(3) unblocks its own signal. One that has no handler of ours stays blocked, or it would end
// the process.
void block_outside_signals() {
  drops_sent_faults = true;
  sigset_t blocked = all_signals_but_faults();
  for (const int signal : kFaultSignals)
    if (struct sigaction now{};
        ::sigaction(signal, nullptr, &now) != 0 || now.sa_sigaction != on_crash)
      ::sigaddset(&blocked, signal);
  change_signal_mask(SIG_SETMASK, blocked);
}

}  // namespace drover
