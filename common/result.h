// Errors as values: a result is a T, or an error with its kind and the words for a person.
#pragma once

#include <cerrno>
#include <cstdint>
#include <cstring>
#include <new>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

namespace drover {

/// What a program may go by; the words of an error are for people only. The numbers travel on local
/// sockets, and never change.
enum class ErrorKind : std::uint8_t {
  kSystem = 0,        ///< a system call or a library has failed
  kRefused = 1,       ///< by a rule, a setting or a limit
  kInvalidInput = 2,  ///< an argument or a file of the user's is wrong
  kMalformed = 3,     ///< a message or a stored file is not as its format has it
  kDenied = 4,        ///< the caller has no right to it, or is not who it says
  kUnmovable = 5,     ///< something in the process keeps it where it is
  kTryAgain = 6,      ///< only the moment is bad
  kProcessGone = 7,   ///< it has ended, or never was
  kUnreachable = 8,   ///< a daemon or a peer does not answer, or has hung up
  kNodeRefused = 9,   ///< the target of a move, not the job, is in the way
  kUnexpected = 10,   ///< the kernel, or a traced process, does what it should not
};

/// The kind of that number; kRefused for one of a later version.
constexpr ErrorKind error_kind_numbered(std::uint32_t number) {
  const bool known = number <= static_cast<std::uint32_t>(ErrorKind::kUnexpected);
  return known ? static_cast<ErrorKind>(number) : ErrorKind::kRefused;
}

/// Why a process stays or is refused (common/reason.h).
enum class Reason : std::uint8_t;

/// What failed and why. `code` is an errno value, or 0 when the kernel gave none. Nothing of it is
/// inline: thousands of places pass an error on, and each would be compiled with a copy.
struct Error {
  Error() = default;
  Error(int code, std::string what, ErrorKind kind = ErrorKind::kSystem, Reason reason = {});
  [[gnu::cold]] Error(const Error&);
  Error(Error&&) noexcept;
  Error& operator=(const Error&);
  Error& operator=(Error&&) noexcept;
  ~Error();

  /// One line for a person: "what: why".
  [[gnu::cold]] std::string message() const;
  /// The same error, said from one level further out: "outer: inner".
  [[gnu::cold]] Error within(std::string_view outer) const;

  int code = 0;
  std::string what;
  ErrorKind kind = ErrorKind::kSystem;
  Reason reason{};
};

/// An error carrying the current errno.
[[gnu::cold]] Error errno_error(std::string_view what);

// Errors of our own, with no errno behind them: one function for each kind.
[[gnu::cold]] Error refusal(std::string_view why, Reason reason = {});
[[gnu::cold]] Error invalid_input(std::string_view why);
[[gnu::cold]] Error malformed(std::string_view why);
[[gnu::cold]] Error denied(std::string_view why);
[[gnu::cold]] Error unmovable(std::string_view why, Reason reason = {});
[[gnu::cold]] Error try_again(std::string_view why);
[[gnu::cold]] Error process_gone(std::string_view why);
[[gnu::cold]] Error unreachable(std::string_view why);
[[gnu::cold]] Error node_refusal(std::string_view why, Reason reason = {});
[[gnu::cold]] Error unexpected_state(std::string_view why);

/// Throws std::logic_error: a Result was asked for what it does not hold.
[[noreturn]] void misused_result();

/// A union, since a std::variant for each T is slow to compile.
template <class T>
class [[nodiscard]] Result {
 public:
  Result(T value) : ok_(true), value_(std::move(value)) {}
  Result(Error error) : error_(std::move(error)) {}
  Result(const Result& other) requires std::is_copy_constructible_v<T> { become(other); }
  Result(Result&& other) noexcept { become(std::move(other)); }
  Result& operator=(Result other) noexcept {
    destroy();
    become(std::move(other));
    return *this;
  }
  ~Result() { destroy(); }

  bool ok() const { return ok_; }
  explicit operator bool() const { return ok(); }

  T& operator*() & { return *operator->(); }
  const T& operator*() const& { return *operator->(); }
  T&& operator*() && { return std::move(**this); }
  T* operator->() { return require(ok_), &value_; }
  const T* operator->() const { return require(ok_), &value_; }

  const Error& error() const { return require(!ok_), error_; }

 private:
  static void require(bool is_there) {
    if (!is_there) misused_result();
  }
  template <class Other>
  void become(Other&& other) {
    ok_ = other.ok_;
    if (ok_)
      new (&value_) T(std::forward<Other>(other).value_);
    else
      new (&error_) Error(std::forward<Other>(other).error_);
  }
  void destroy() { ok_ ? value_.~T() : error_.~Error(); }

  bool ok_ = false;
  union {
    T value_;
    Error error_;
  };
};

template <>
class [[nodiscard]] Result<void> {
 public:
  Result() = default;
  Result(Error error) : error_(std::move(error)), failed_(true) {}

  bool ok() const { return !failed_; }
  explicit operator bool() const { return ok(); }
  const Error& error() const { return error_; }

 private:
  Error error_;
  bool failed_ = false;
};

using Status = Result<void>;

}  // namespace drover

/// Gives up with the error of `expression` if it failed.
#define DROVER_CHECK(expression)                                                            \
  do {                                                                                      \
    if (auto drover_status_ = (expression); !drover_status_) return drover_status_.error(); \
  } while (0)

#define DROVER_CONCAT_(a, b) a##b
#define DROVER_CONCAT(a, b) DROVER_CONCAT_(a, b)
#define DROVER_TRY_(temporary, declaration, expression) \
  auto temporary = (expression);                        \
  if (!temporary) return temporary.error();             \
  declaration = *std::move(temporary)

/// `DROVER_TRY(auto x, f());` binds x to f's value, or gives up with f's error.
#define DROVER_TRY(declaration, expression) \
  DROVER_TRY_(DROVER_CONCAT(drover_result_, __LINE__), declaration, expression)
