// The first state: its one turn is the whole move from home.

#include <malloc.h>

#include <thread>

#include "common/cgroup.h"
#include "common/privileges.h"
#include "common/reason.h"
#include "migrate/deputy/states/deputy.h"
#include "migrate/deputy/waiting/held_thread.h"
#include "migrate/process_holder.h"

namespace drover {
namespace {

class LeavingHome final : public DeputyState {
 public:
  LeavingHome(Deputy& deputy, OwnedFd socket, std::optional<EarlyStop>& early_stop)
      : DeputyState(deputy, Kind::kOutbound, DeputyMove{MoveReport(deputy.link())}),
        socket_(std::move(socket)),
        early_stop_(early_stop) {
    move_->report.from = deputy.home().name;
    move_->report.to = link_.node();
  }

  Turn take_turn() override {
    DROVER_CHECK(leave());
    return then(serve_body(deputy_), [&deputy = deputy_, report = move_->report] {
      deputy.reports().move_ended(report);
      ::malloc_trim(0);  // home has a deputy for each worker, and the move's buffers are free now
      return stay();
    });
  }

  NextState on_failure(const Error& why) override {
    if (committed_) return then(serve_body(deputy_), [why] { return why; });
    return end_at_home(deputy_, [&deputy = deputy_, report = move_->report, why] {
      deputy.reports().move_ended(report, why);
    });
  }

  // A channel that has failed does so again.
  void on_keepalive() override {
    if (making_ != nullptr && making_->is_hashing())
      static_cast<void>(link_.send(FrameType::kHeartbeat));
  }

 private:
  Status leave() {
    const Precedence first(0);
    const order::Outbound& order = deputy_.first_order();
    deputy_.home().debug.refresh();
    link_.trace().note("ordered to move process {} to {}", order.pid(), order.target());
    if (is_frozen(order.pid())) return frozen_refusal();
    DROVER_CHECK(link_.open(std::move(socket_), order.key(), order.pid()));
    if (deputy_.protection()) DROVER_CHECK(deputy_.protection()->begin());
    if (!order.lender().empty())
      DROVER_CHECK(link_.channel().send_soon(type(FrameType::kLender), as_bytes(order.lender())));
    DROVER_TRY(ReadFilters filters, deputy_.await_filters());
    Outbound outbound(order, deputy_.home().name,
                      {[this](const auto& work) { deputy_.as_tracer(work); },
                       [this](const auto& figures) { return on_progress(figures); },
                       [this] { take_from_holder(); }, [this] { return move_->is_due; },
                       [this] {
                         return deputy_.protection() ? deputy_.protection()->check_departure()
                                                     : Status{};
                       },
                       [this] { ask_for_cpu(); }},
                      link_, deputy_.home().digests);
    outbound.expect_filters(std::move(filters));
    if (OwnedFd file = deputy_.take_family_file())
      outbound.join_family(std::move(file),
                           deputy_.protection() ? &deputy_.protection()->base_keeper() : nullptr);
    if (early_stop_) outbound.take_over(*early_stop_);
    making_ = &outbound;
    auto away = outbound.make();
    making_ = nullptr;
    committed_ = outbound.committed();
    link_.note_heard();
    move_->report.figures = outbound.figures();
    deputy_.note_bytes_of_base(outbound.bytes_of_base());
    if (away) return deputy_.begin_to_serve(*std::move(away));
    move_->report.again_without_pre_copy = outbound.again_without_pre_copy();
    return away.error();
  }

  void take_from_holder() {
    if (!deputy_.first_order().announces_stop()) return;
    deputy_.reports().stops_process();
    await_release(deputy_.pid());
    // It may just have yielded to another move, and the two stops are not to add up.
    const order::Outbound& order = deputy_.first_order();
    if (!may_trace_all() && order.limits_pause() && !order.at_exec())
      std::this_thread::sleep_for(kLeastRunBetweenStops);
  }

  void ask_for_cpu() {
    if (deputy_.first_order().limits_pause()) deputy_.reports().pause_begins();
  }

  Status on_progress(const TransferFigures& figures) override {
    constexpr std::chrono::milliseconds kOrderCheckPeriod{20};
    if (now() - orders_checked_ < kOrderCheckPeriod) return {};
    orders_checked_ = now();
    DROVER_CHECK(DeputyState::on_progress(figures));
    DROVER_CHECK(take_order());
    if (deputy_.first_order().limits_pause() && !move_->is_due && move_->wanted &&
        making_ != nullptr && making_->has_paused_too_long())
      return refusal("it would be stopped for too long while its memory is sent",
                     Reason::kPauseTooLong);
    return move_->wanted;
  }

  bool has_body() const override { return making_ ? making_->committed() : committed_; }
  bool body_runs() const override {
    return making_ ? !making_->stopped() : DeputyState::body_runs();
  }

  OwnedFd socket_;
  std::optional<EarlyStop>& early_stop_;
  const Outbound* making_ = nullptr;
  bool committed_ = false;
  LinkClock::Time orders_checked_;
};

}  // namespace

NextState leave_home(Deputy& deputy, OwnedFd socket, std::optional<EarlyStop>& early_stop) {
  return std::make_unique<LeavingHome>(deputy, std::move(socket), early_stop);
}

}  // namespace drover
