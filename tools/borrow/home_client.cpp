#include "tools/borrow/home_client.h"

#include <fcntl.h>

#include <deque>
#include <map>

#include "common/local/messages.h"
#include "common/text.h"
#include "tools/borrow/personal_node.h"

namespace drover::borrow {

/// All logins are first tried side by side, without the terminal. Those that need it then get it in
/// turn.
class HomeClient::Borrowing {
 public:
  Borrowing(HomeClient& home, const std::vector<Lender>& lenders, const Report& report)
      : home_(home), lenders_(lenders), report_(report) {
    for (std::uint32_t number = 0; number < lenders.size(); ++number) waiting_.push_back(number);
  }

  Status run(Wait wait) {
    while (!is_ready_ || !waiting_.empty() || !to_ask_.empty() || !open_.empty()) {
      DROVER_CHECK(start_logins());
      const bool are_all_silent =
          count(Step::kSilent) == open_.size() && waiting_.empty() && to_ask_.empty();
      const bool may_leave = wait == Wait::kWithGrace && has_host_ && are_all_silent;
      const auto news = home_.receive(may_leave ? kGrace : kForever);
      if (!news && news.error().code == ETIMEDOUT) return leave();
      if (!news) return news.error();
      take(*news);
    }
    return {};
  }

 private:
  enum class Step : std::uint8_t { kSilent, kAsking, kLoggedIn };

  std::size_t count(Step step) const {
    return std::ranges::count(open_, step, &decltype(open_)::value_type::second);
  }

  Status start_logins() {
    for (; !waiting_.empty() && count(Step::kSilent) < kLoginsAtOnce; waiting_.pop_front())
      DROVER_CHECK(start_one(waiting_.front(), Step::kSilent));
    for (; !to_ask_.empty() && count(Step::kAsking) == 0; to_ask_.pop_front())
      DROVER_CHECK(start_one(to_ask_.front(), Step::kAsking));
    return {};
  }

  Status start_one(std::uint32_t number, Step step) {
    const Lender& lender = lenders_.at(number);
    DROVER_TRY(const StartedLogin started, start_login(lender, step == Step::kAsking));
    wire::Order order;
    wire::Login& login = *order.mutable_login();
    login.set_number(number);
    login.set_pid(started.pid);
    login.set_label(lender.label);
    login.set_is_ssh(lender.is_ssh());
    open_[number] = step;
    return home_.socket_.send(encode_message(order),
                              std::array{started.stream.get(), started.errors.get()});
  }

  void take(wire::News news) {
    switch (news.kind()) {
      case wire::News::READY:
        is_ready_ = true;
        return;
      case wire::News::LOGGED_IN:
        open_[news.login()] = Step::kLoggedIn;
        return;
      case wire::News::SETTLED:
        open_.erase(news.login());
        return;
      case wire::News::NO_LOGIN:
        if (open_.extract(news.login()).mapped() == Step::kSilent && needs_terminal(news.text()))
          return to_ask_.push_back(news.login());
        news.set_kind(wire::News::FAILED);
        break;
      default:
        break;
    }
    has_host_ = has_host_ || news.kind() == wire::News::LENT;
    report_(news);
  }

  /// These are ssh's words for a password and for an unknown host.
  static bool needs_terminal(const std::string& why) {
    return (why.contains("Permission denied") || why.contains("Host key verification failed")) &&
           OwnedFd(::open("/dev/tty", O_RDONLY | O_CLOEXEC));
  }

  Status leave() {
    for (const auto& [number, step] : open_) {
      wire::News news;
      news.set_kind(wire::News::WARNING);
      news.set_node(lenders_.at(number).label);
      news.set_text("no answer yet; starting without it");
      report_(news);
    }
    return {};
  }

  HomeClient& home_;
  const std::vector<Lender>& lenders_;
  const Report& report_;
  std::deque<std::uint32_t> waiting_, to_ask_;
  std::map<std::uint32_t, Step> open_;
  bool is_ready_ = false, has_host_ = false;
};

// It has a session of its own, so that keys and a hangup reach only the job.
Result<HomeClient> HomeClient::start(Life life) {
  constexpr int kItsSocket = 3;
  const std::vector<std::string> words{program_directory() + "/borrowd", "home",
                                       life == Life::kUntilRelease ? "lasting" : "job"};
  if (::access(words.front().c_str(), X_OK) < 0) return errno_error(words.front());
  DROVER_TRY(auto ends, LocalSocket::pair());
  const pid_t child = ::fork();
  if (child < 0) return errno_error("fork");
  if (child == 0) {
    const int socket = ::fcntl(ends.second.fd(), F_DUPFD, kItsSocket + 1L);
    const int nothing = ::open("/dev/null", O_RDWR);
    for (int fd = 0; fd < kItsSocket; ++fd) ::dup2(nothing, fd);
    ::dup2(socket, kItsSocket);
    ::close_range(kItsSocket + 1, ~0U, 0);
    ::setsid();
    ::unsetenv("LD_PRELOAD");
    if (::chdir("/") == 0) ::execv(words.front().c_str(), exec_pointers(words).data());
    ::_exit(1);
  }
  ends.second.release();
  HomeClient home(std::move(ends.first), "");
  DROVER_TRY(const wire::News opened, home.receive(kForever));
  home.config_ = opened.text();
  return home;
}

Result<HomeClient> HomeClient::connect(const PersonalSlot& slot) {
  DROVER_TRY(LocalSocket socket, LocalSocket::connect(slot.socket()));
  return HomeClient(std::move(socket), slot.config());
}

Status HomeClient::borrow(const std::vector<Lender>& lenders, Wait wait, const Report& report) {
  return Borrowing(*this, lenders, report).run(wait);
}

Status HomeClient::release(const std::vector<std::string>& nodes) {
  wire::Order order;
  order.mutable_release()->mutable_nodes()->Assign(nodes.begin(), nodes.end());
  DROVER_CHECK(socket_.send(encode_message(order)));
  for (;;) {
    const auto news = receive(kForever);
    if (!news) return news.error().kind == ErrorKind::kUnreachable ? Status() : news.error();
    if (news->kind() == wire::News::RELEASED) return {};
  }
}

Result<wire::News> HomeClient::receive(std::chrono::milliseconds patience) {
  const auto packet = socket_.receive(patience, 0);
  if (!packet && packet.error().code == ETIMEDOUT) return packet.error();
  if (!packet || !*packet) return unreachable("the personal cluster has ended");
  DROVER_TRY(wire::News news, decode_message<wire::News>((*packet)->data, "borrowd"));
  if (news.kind() == wire::News::BROKEN) return refusal(news.text());
  return news;
}

}  // namespace drover::borrow
