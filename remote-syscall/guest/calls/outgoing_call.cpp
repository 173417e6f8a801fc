#include "remote-syscall/guest/calls/outgoing_call.h"

#include <algorithm>
#include <cerrno>
#include <span>

namespace drover {
namespace {

class BodyReader final : public MemoryReader {
 public:
  BodyReader(const Body& body, const ForeignMemory& memory) : body_(body), memory_(memory) {}
  Result<std::size_t> read(ForeignAddress from, std::span<std::byte> into) override {
    const std::size_t here = memory_.read_as_process(from, into);
    const ForeignAddress next = from + here;
    if (here < into.size() && body_.has_at_home({next, next + 1}))
      return refusal("it reads memory that stays at home");
    return here;
  }

 private:
  const Body& body_;
  const ForeignMemory& memory_;
};

class BodyWriter final : public MemoryWriter {
 public:
  BodyWriter(const ForeignMemory& memory, BodyJournal* journal)
      : memory_(memory), journal_(journal) {}
  Status write(ForeignAddress to, ByteView data) override {
    if (!memory_.write_as_process(to, data)) return Error{EFAULT, "write into the caller's memory"};
    if (journal_ != nullptr) journal_->note_output(to, data, {});
    return {};
  }

 private:
  const ForeignMemory& memory_;
  BodyJournal* journal_;
};

}  // namespace

Result<bool> OutgoingCall::marshal(int number, const CallArguments& arguments,
                                   const ForeignMemory& memory) {
  BodyReader reader(body_, memory);
  request_.clear();
  if (auto s = marshal_call(number, arguments, reader, request_); !s) {
    if (s.error().code != 0) return s.error();
    return false;
  }
  return !writes_memory_at_home();
}

void OutgoingCall::set_plain(int number, const CallArguments& arguments) {
  request_.clear();
  request_.number = number;
  request_.arguments = arguments;
}

Status OutgoingCall::send(std::uint8_t mode) {
  DROVER_CHECK(cpu_.before_call(request_, thread_.home_tid));
  if (!state_.in_call()) state_.enter(RunState::kInCall);  // one that is sent again may be stopped
  sent_ = std::chrono::steady_clock::now();
  sequence_ = body_.first_sequence + ++count_;
  return home_.send_call(sequence_, restart_.is_restarted() ? std::uint8_t{kRestartedCall} : mode,
                         request_);
}

Result<std::int64_t> OutgoingCall::apply(CallEnd end, CallReply reply) {
  Bytes with_ours;
  if (request_.has(CallFlag::kTellsCpuTime)) {
    with_ours.assign(reply.data.begin(), reply.data.end());
    add_body_cpu(request_, reply, body_, thread_.home_tid, with_ours);
    if (body_.journal != nullptr) DROVER_CHECK(body_.journal->settle_cpu_time(thread_, with_ours));
    reply.data = with_ours;
  }
  std::int64_t result = body_.overruns.result_of(request_, reply);
  if (result == kErestartnointr) result = restart_.if_signalled();
  if (end != CallEnd::kGoHome) {
    if (auto s = write_results(reply, body_.memory); !s) {
      if (s.error().code != EFAULT) return s.error();
      result = -EFAULT;
    }
  }
  return result;
}

Status OutgoingCall::write_results(const CallReply& reply, const ForeignMemory& memory) const {
  BodyWriter writer(memory, body_.journal);
  return apply_reply(request_, reply, writer);
}

bool OutgoingCall::writes_memory_at_home() const {
  return std::ranges::any_of(request_.outs, [&](const OutRange& out) {
    return out.capacity > 0 && body_.has_at_home({out.destination, out.destination + out.capacity});
  });
}

}  // namespace drover
