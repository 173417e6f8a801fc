#include "tools/borrow/login.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <csignal>

#include "common/log.h"
#include "tools/borrow/bootstrap.h"
#include "tools/shell_text.h"

namespace drover::borrow {

Result<std::unique_ptr<Login>> Login::open(EventLoop& loop, wire::Login order, OwnedFd stream,
                                           OwnedFd errors, Home home) {
  // The command's last words may come after the end of its output.
  constexpr std::chrono::milliseconds kLastWordsWithin{50};
  std::unique_ptr<Login> login(
      new Login(loop, std::move(order), std::move(errors), std::move(home)));
  Login& self = *login;
  if (auto command = Pidfd::open(self.order_.pid())) self.command_ = *std::move(command);
  ::fcntl(self.errors_.get(), F_SETFL, O_NONBLOCK);
  DROVER_TRY(self.errors_watch_,
             loop.watch(self.errors_.get(), EPOLLIN, [&self](auto) { self.read_errors(); }));
  const auto ended = [&self, kLastWordsWithin](const std::string& why) {
    self.end_timer_ =
        self.loop_.after(self.is_settled_ ? std::chrono::milliseconds(0) : kLastWordsWithin,
                         [&self, why] { self.end(why); });
  };
  OwnedFd output(::fcntl(stream.get(), F_DUPFD_CLOEXEC, 0));
  DROVER_TRY(self.stream_, FrameStream::open(loop, std::move(stream), std::move(output),
                                             {std::bind_front(&Login::take, &self), ended}));
  self.stream_->send_text(std::make_shared<std::string>(self.home_.script));
  return login;
}

// srun cancels a job that is still in the queue. A command of the user's may have children.
Login::~Login() {
  if (!command_ || command_.has_ended()) return;
  if (::getpgid(order_.pid()) == order_.pid())
    ::kill(-order_.pid(), SIGTERM);
  else
    command_.signal(SIGTERM);
}

void Login::send_to_all(const Frame& frame) {
  if (has_members()) send(frame);
}

bool Login::has_members() const {
  return std::ranges::any_of(hosts_, [](const auto& one) { return one.second.is_present(); });
}

void Login::note_lent(Host& host, const std::string& offer, const std::string& warning) {
  host.state = Host::State::kLent;
  warning.empty() ? tell(wire::News::LENT, host.node, offer)
                  : tell(wire::News::WARNING, host.node, warning);
  settle_if_done();
}

void Login::dismiss(int task, const std::string& why) {
  send({task, verb::kEnd});
  note_gone(hosts_.at(task), why);
}

void Login::release() {
  is_released_ = true;
  if (!has_members()) return end("it was released");
  send({kAllTasks, verb::kEnd});
}

void Login::take(const Frame& frame) {
  if (frame.verb == verb::kShell) return take_shell(frame);
  const auto known = hosts_.find(frame.task);
  if (known == hosts_.end()) return relay_ ? relay_->take(frame) : void();
  Host& host = known->second;
  if (frame.verb == verb::kHello && host.state == Host::State::kUnpacking) take_hello(frame, host);
  if (frame.verb == verb::kNote && host.is_present())
    tell(wire::News::WARNING, host.node, frame.words);
  if (frame.verb == verb::kBye) note_gone(host, frame.words);
  if (frame.verb == verb::kUp && host.state == Host::State::kAdmitted) {
    host.state = Host::State::kUp;
    host.up_since = EventLoop::Clock::now();
    home_.changed();
  }
}

void Login::take_shell(const Frame& frame) {
  if (frame.task < 0 || hosts_.size() >= kMostTasks) return;
  if (hosts_.empty()) {
    tasks_ = parse_number(frame.words.substr(0, frame.words.find(' '))).value_or(1);
    pack_timer_ = loop_.after(kTasksBeginWithin, [this] { send_pack(); });
    tell(wire::News::LOGGED_IN, "", "");
  }
  hosts_.try_emplace(frame.task);
  lacks_pack_ = lacks_pack_ || frame.words.ends_with("lacks");
  if (hosts_.size() >= tasks_) send_pack();
}

void Login::send_pack() {
  if (std::exchange(has_sent_pack_, true)) return;
  const auto pack =
      lacks_pack_ ? home_.pack() : Result(std::make_shared<const std::string>(kNoPack));
  if (!pack) return end(pack.error().message());
  stream_->send_text(*pack);
  if (hosts_.size() < tasks_)
    tell(wire::News::FAILED, order_.label(),
         fmt::format("{} of its {} tasks have not started", tasks_ - hosts_.size(), tasks_));
  if (tasks_ == 1)
    relay_.emplace(loop_, Relay::End::kHome, std::bind_front(&Login::send, this), home_.connect);
  settle_if_done();
}

void Login::take_hello(const Frame& frame, Host& host) {
  const auto name = is_released_ ? refusal("it was released") : home_.admit(*this, frame);
  if (!name) return dismiss(frame.task, name.error().message());
  host.node = *name;
  host.state = Host::State::kAdmitted;
  stream_->keep_alive(kAllTasks, home_.lease);
}

void Login::note_gone(Host& host, const std::string& why) {
  const Host before = std::exchange(host, {Host::State::kGone, host.node, {}});
  if (before.state == Host::State::kGone) return;
  const std::string& name = before.node.empty() ? order_.label() : before.node;
  log_info("{} has gone{}{}", name, why.empty() ? "" : ": ", why);
  if (before.state != Host::State::kLent)
    tell(wire::News::FAILED, name, why.empty() ? "it has ended" : why);
  if (before.is_present()) home_.departed(before.node);
  settle_if_done();
  home_.changed();
}

void Login::read_errors() {
  std::array<char, 4096> piece;
  const ssize_t size = ::read(errors_.get(), piece.data(), piece.size());
  if (size == 0) errors_watch_.reset();
  if (size <= 0) return;
  said_.erase(0, said_.size() - std::min(said_.size(), piece.size()));
  said_.append(piece.data(), size);
  if (hosts_.empty() && !order_.is_ssh() && said_.ends_with('\n'))
    tell(wire::News::PRINTED, "", last_line(said_));
}

void Login::end(const std::string& why) {
  if (std::exchange(has_ended_, true)) return;
  std::string cause = why;
  for (const std::string& other :
       {last_line(said_), stream_->other_line(), std::string("the connection has ended")})
    if (cause.empty()) cause = other;
  relay_.reset();
  has_sent_pack_ = true;
  if (hosts_.empty()) tell(wire::News::NO_LOGIN, order_.label(), cause);
  for (auto& [task, host] : hosts_) note_gone(host, cause);
  settle_if_done();
  home_.changed();
}

void Login::settle_if_done() {
  const auto is_done = [](const auto& one) { return one.second.state >= Host::State::kLent; };
  if (!hosts_.empty() && has_sent_pack_ && std::ranges::all_of(hosts_, is_done) &&
      !std::exchange(is_settled_, true))
    tell(wire::News::SETTLED, "", "");
}

void Login::tell(wire::News::Kind kind, const std::string& node, const std::string& text) {
  constexpr std::size_t kLongestText = 1000;
  wire::News news;
  news.set_kind(kind);
  news.set_login(order_.number());
  news.set_node(node);
  news.set_text(text.substr(0, kLongestText));
  home_.tell(std::move(news));
}

}  // namespace drover::borrow
