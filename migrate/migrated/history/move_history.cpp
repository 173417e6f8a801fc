#include "migrate/migrated/history/move_history.h"

#include <sys/eventfd.h>

#include <algorithm>
#include <csignal>
#include <iterator>

#include "common/clock.h"
#include "common/crash_report.h"
#include "common/log.h"

namespace drover {
namespace {

constexpr std::ptrdiff_t kMostInATransaction = 1000;

/// Takes the first ones out of a queue, as many as go into a transaction.
template <class Entry>
std::vector<Entry> take_some(std::deque<Entry>& queue) {
  const auto end = queue.begin() + std::min(std::ssize(queue), kMostInATransaction);
  std::vector<Entry> some(std::make_move_iterator(queue.begin()), std::make_move_iterator(end));
  queue.erase(queue.begin(), end);
  return some;
}

template <class Entry>
void return_to(std::deque<Entry>& queue, std::vector<Entry> some) {
  queue.insert(queue.begin(), std::make_move_iterator(some.begin()),
               std::make_move_iterator(some.end()));
}

/// The moment on the wall clock that was so many seconds ago; 0 stands for all of time.
std::int64_t ms_ago(std::uint64_t seconds) {
  const auto now = static_cast<std::uint64_t>(std::max<std::int64_t>(wall_clock_ms(), 0));
  const bool all = seconds == 0 || seconds > now / 1000;
  return all ? 0 : static_cast<std::int64_t>(now - seconds * 1000);
}

/// `gap` says what the history lacks, or is empty.
Result<local::Reply> with_gap(local::Reply reply, const std::string& gap) {
  if (gap.empty()) return reply;
  if ((reply.has_sums() && reply.sums().sums().empty()) ||
      (reply.has_job_sums() && reply.job_sums().sums().empty()))
    return refusal(gap);
  reply.set_warning(gap);
  return reply;
}

}  // namespace

Result<std::unique_ptr<MoveHistory>> MoveHistory::start(EventLoop& loop, const std::string& path,
                                                        std::uint64_t most) {
  OwnedFd event(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  if (!event) return errno_error("eventfd");
  std::unique_ptr<MoveHistory> self(new MoveHistory(path, most, std::move(event)));
  DROVER_TRY(self->watch_, loop.watch(self->event_.get(), EPOLLIN,
                                      [s = self.get()](std::uint32_t) { s->give_answers(); }));
  // Signals are the loop's matter.
  const sigset_t all = all_signals_but_faults();
  sigset_t before;
  ::pthread_sigmask(SIG_SETMASK, &all, &before);
  self->thread_ = std::thread([s = self.get()] { s->run(); });
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return self;
}

MoveHistory::~MoveHistory() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_one();
  if (thread_.joinable()) thread_.join();
}

template <class Entry>
void MoveHistory::enqueue(std::deque<Entry>& queue, Entry entry) {
  {
    const std::lock_guard lock(mutex_);
    queue.push_back(std::move(entry));
    drop_oldest();
  }
  wake_.notify_one();
}

void MoveHistory::add(local::Move move) { enqueue(moves_, std::move(move)); }
void MoveHistory::add(local::EndedJob job) { enqueue(jobs_, std::move(job)); }
void MoveHistory::add(local::Checkpointed checkpoint) {
  enqueue(checkpoints_, std::move(checkpoint));
}

void MoveHistory::list(std::optional<uid_t> owner, const local::ListMoves& request,
                       LocalServer::Answer answer) {
  ask(
      0,
      [owner, request](MoveStore& store) -> Result<local::Reply> {
        local::Reply reply;
        DROVER_TRY(*reply.mutable_moves(), store.list(owner, request));
        return reply;
      },
      std::move(answer));
}

void MoveHistory::sum(std::optional<uid_t> owner, const local::SumMoves& request,
                      LocalServer::Answer answer) {
  const std::int64_t since = ms_ago(request.last_seconds());
  ask(
      since,
      [owner, request, since](MoveStore& store) -> Result<local::Reply> {
        const auto sum = request.checkpoints() ? &MoveStore::sum_checkpoints : &MoveStore::sum;
        local::Reply reply;
        DROVER_TRY(*reply.mutable_sums(), (store.*sum)(owner, request.by(), since));
        return reply;
      },
      std::move(answer));
}

void MoveHistory::sum(std::optional<uid_t> owner, const local::SumJobs& request,
                      LocalServer::Answer answer) {
  const std::int64_t since = ms_ago(request.last_seconds());
  ask(
      since,
      [owner, request, since](MoveStore& store) -> Result<local::Reply> {
        local::Reply reply;
        DROVER_TRY(*reply.mutable_job_sums(), request.guests()
                                                  ? store.sum_guests(request.by(), since)
                                                  : store.sum_jobs(owner, request.by(), since));
        return reply;
      },
      std::move(answer));
}

std::vector<std::string> MoveHistory::warnings() const {
  std::vector<std::string> all;
  if (std::string damage = store_.damage(); !damage.empty()) all.push_back(std::move(damage));
  const std::lock_guard lock(mutex_);
  if (!unwritten_.empty()) all.push_back(unwritten_);
  return all;
}

MoveHistory::Waiting MoveHistory::waiting() const {
  const std::lock_guard lock(mutex_);
  return {moves_.size() + being_written_, lost_};
}

void MoveHistory::ask(std::int64_t since_ms,
                      std::function<Result<local::Reply>(MoveStore&)> question,
                      LocalServer::Answer answer) {
  if (askers_.size() >= kMostQuestions)
    return answer(try_again("too many concurrent history queries"));
  const std::uint64_t id = next_question_++;
  askers_.emplace(id, std::move(answer));
  {
    const std::lock_guard lock(mutex_);
    questions_.push_back({id, since_ms, std::move(question)});
  }
  wake_.notify_one();
}

void MoveHistory::give_answers() {
  eventfd_t count = 0;
  static_cast<void>(::eventfd_read(event_.get(), &count));
  std::vector<Answered> answered;
  {
    const std::lock_guard lock(mutex_);
    answered.swap(answered_);
  }
  for (Answered& one : answered) {
    const LocalServer::Answer answer = std::move(askers_.at(one.id));
    askers_.erase(one.id);
    if (one.reply)
      answer(LocalServer::Replies{*std::move(one.reply)});
    else
      answer(one.reply.error());
  }
}

// ---------------------------------------------------------------------------- the thread

/// Moves come before questions, so that answers have them; an unwilling disk holds up no question.
void MoveHistory::run() {
  std::unique_lock lock(mutex_);
  for (;;) {
    const bool waits = !moves_.empty() || !jobs_.empty() || !checkpoints_.empty();
    const bool may_write = waits && (unwritten_.empty() || Clock::now() >= next_try_ || stopping_);
    if (may_write && write_some(lock)) continue;
    if (stopping_) return;
    if (!questions_.empty())
      answer_one(lock);
    else if (!waits)
      wake_.wait(lock);
    else
      wake_.wait_until(lock, next_try_);
  }
}

/// False if the disk did not take them.
bool MoveHistory::write_some(std::unique_lock<std::mutex>& lock) {
  std::vector<local::Move> moves = take_some(moves_);
  std::vector<local::EndedJob> jobs = take_some(jobs_);
  std::vector<local::Checkpointed> checkpoints = take_some(checkpoints_);
  being_written_ = moves.size();
  lock.unlock();
  const Status written = store_.add(moves, jobs, checkpoints);
  lock.lock();
  being_written_ = 0;
  if (!written) {
    return_to(moves_, std::move(moves));
    return_to(jobs_, std::move(jobs));
    return_to(checkpoints_, std::move(checkpoints));
    drop_oldest();
  }
  note(written);
  return written.ok();
}

void MoveHistory::answer_one(std::unique_lock<std::mutex>& lock) {
  const Question question = std::move(questions_.front());
  questions_.pop_front();
  lock.unlock();
  auto reply = question.ask(store_);
  const std::string damage = store_.damage(question.since_ms);
  lock.lock();
  if (reply)
    reply = with_gap(*std::move(reply), damage.empty() ? unwritten_ : damage);
  else
    reply = reply.error().within("move history");
  answered_.push_back({question.id, std::move(reply)});
  ::eventfd_write(event_.get(), 1);
}

void MoveHistory::drop_oldest() {
  for (; moves_.size() > kMostWaiting; ++lost_) moves_.pop_front();
  while (jobs_.size() > kMostWaiting) jobs_.pop_front();
  while (checkpoints_.size() > kMostWaiting) checkpoints_.pop_front();
}

void MoveHistory::note(const Status& written) {
  if (!written) {
    next_try_ = Clock::now() + kNextTry;
    if (unwritten_.empty())
      log_warn("move history: cannot write, will retry: {}", written.error().message());
    unwritten_ =
        "the latest moves and jobs are missing from the history until they can be saved: " +
        written.error().message();
  } else if (!unwritten_.empty()) {
    unwritten_.clear();
    log_info("move history: writable again; {} moves were not recorded", lost_);
  }
}

}  // namespace drover
