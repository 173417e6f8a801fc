#include "remote-syscall/write_messages.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include "remote-syscall/body_messages.h"

namespace drover {

bool may_fill_pipe(int number, const CallArguments& arguments) {
  return call_has(number, arguments, CallFlag::kReportsWriteError | CallFlag::kSendsFds) ||
         syscall_row(number).handler == HomeHandler::kMakeThread || number == SYS_splice ||
         number == SYS_tee || number == SYS_sendfile ||
         (number == SYS_fcntl && static_cast<int>(arguments[1]) == F_SETPIPE_SZ);
}

Result<CreditGranted> CreditGranted::decode(ByteView data) {
  DROVER_TRY(const auto message, decode_record<CreditGranted>(data, "credit"));
  if (message.kind > WriteTargetKind::kNull) return malformed("credit: invalid kind of file");
  return message;
}

Result<NewFile> NewFile::decode(ByteView data) {
  DROVER_TRY(const auto file, decode_record<NewFile>(data, "credit"));
  if (file.credit.kind != WriteTargetKind::kRegular || file.credit.id < kFirstCreditOfNewFile ||
      file.fd < 0)
    return malformed("credit: invalid new file");
  return file;
}

Result<WriteBatch> WriteBatch::decode(ByteView payload) {
  if (payload.size() > 2 * credit_window_bytes(WriteTargetKind::kRegular))
    return malformed("collected writes: too large");
  WireReader r(payload);
  WriteBatch batch;
  batch.number = r.number<std::uint64_t>();
  while (r.remaining() > 0 && !r.failed()) {
    const auto head = r.record<WriteHead>();
    const bool may_seek = head.credit >= kFirstCreditOfNewFile && head.offset >= 0;
    if ((head.size == 0 && !may_seek) || head.offset < WriteHead::kAtPosition ||
        head.offset > kMostCollectedOffset) {
      return malformed("collected writes: invalid size or offset");
    }
    batch.writes.push_back({head, r.raw(head.size)});
  }
  DROVER_CHECK(r.finish("collected writes"));
  return batch;
}

}  // namespace drover
