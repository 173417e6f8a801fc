#include "common/result.h"

#include <stdexcept>

namespace drover {

void misused_result() { throw std::logic_error("a result was used without a check"); }

Error::Error(int code, std::string what, ErrorKind kind, Reason reason)
    : code(code), what(std::move(what)), kind(kind), reason(reason) {}
Error::Error(const Error&) = default;
Error::Error(Error&&) noexcept = default;
Error& Error::operator=(const Error&) = default;
Error& Error::operator=(Error&&) noexcept = default;
Error::~Error() = default;

std::string Error::message() const { return code ? what + ": " + std::strerror(code) : what; }
Error Error::within(std::string_view outer) const {
  return {code, std::string(outer) + ": " + what, kind, reason};
}

Error errno_error(std::string_view what) { return {errno, std::string(what)}; }
Error refusal(std::string_view why, Reason reason) {
  return {0, std::string(why), ErrorKind::kRefused, reason};
}
Error invalid_input(std::string_view why) {
  return {0, std::string(why), ErrorKind::kInvalidInput};
}
Error malformed(std::string_view why) { return {0, std::string(why), ErrorKind::kMalformed}; }
Error denied(std::string_view why) { return {0, std::string(why), ErrorKind::kDenied}; }
Error unmovable(std::string_view why, Reason reason) {
  return {0, std::string(why), ErrorKind::kUnmovable, reason};
}
Error try_again(std::string_view why) { return {0, std::string(why), ErrorKind::kTryAgain}; }
Error process_gone(std::string_view why) { return {0, std::string(why), ErrorKind::kProcessGone}; }
Error unreachable(std::string_view why) { return {0, std::string(why), ErrorKind::kUnreachable}; }
Error node_refusal(std::string_view why, Reason reason) {
  return {0, std::string(why), ErrorKind::kNodeRefused, reason};
}
Error unexpected_state(std::string_view why) {
  return {0, std::string(why), ErrorKind::kUnexpected};
}

}  // namespace drover
