// mosrun against two daemons that say what the test wants.
#include "tools/mosrun/start.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "common/local/server.h"
#include "tools/mosrun/command_file.h"
#include "tools/mosrun/command_process.h"

namespace drover::mosrun::start_test {
namespace {

LocalServer::Replies replies(const std::function<void(local::Reply&)>& fill) {
  LocalServer::Replies all(1);
  fill(all.front());
  return all;
}

/// The program itself, which is built beside this test.
std::string built_mosrun() {
  return std::filesystem::read_symlink("/proc/self/exe").parent_path() / "mosrun";
}

class MosrunStart : public ::testing::Test {
 protected:
  using Answering = std::function<void(const local::Request&, LocalServer::Answer)>;

  void SetUp() override {
    char name[] = "/tmp/drover-mosrun-XXXXXX";
    ASSERT_NE(::mkdtemp(name), nullptr);
    directory_ = name;
    auto loop = EventLoop::create();
    ASSERT_TRUE(loop);
    loop_ = *std::move(loop);
    migrated_ = serve(kMigrated, [this](const local::Request& request, LocalServer::Answer answer) {
      if (request.has_register_job()) registered_.push_back(request.register_job());
      answer(replies([&](local::Reply& reply) {
        if (request.has_status())
          reply.mutable_status()->set_node("n1");
        else
          reply.mutable_registered()->set_job("1");
      }));
    });
  }
  void TearDown() override {
    loadd_.reset();
    migrated_.reset();
    std::filesystem::remove_all(directory_);
  }

  std::unique_ptr<LocalServer> serve(const std::string& daemon, Answering answering) {
    auto server = LocalServer::open(
        *loop_, local_socket_path(directory_, daemon),
        [answering](const PeerCredentials&, const local::Request& request,
                    LocalServer::Answer answer) { answering(request, std::move(answer)); },
        [](const PeerCredentials&) {});
    EXPECT_TRUE(server);
    return server ? *std::move(server) : nullptr;
  }

  /// loadd says `node` to who asks for the best one.
  void best_is(const std::string& node) {
    loadd_ = serve(kLoadd, [this, node](const local::Request& request, LocalServer::Answer answer) {
      if (!request.has_list_nodes()) asked_.push_back(request);
      answer(replies([&](local::Reply& reply) { reply.mutable_chosen()->set_node(node); }));
    });
  }

  /// loadd knows two nodes, n3 being dead, and says n2 to who asks for the best one.
  void two_are_known() {
    loadd_ = serve(kLoadd, [this](const local::Request& request, LocalServer::Answer answer) {
      if (!request.has_list_nodes()) asked_.push_back(request);
      answer(replies([&](local::Reply& reply) {
        if (!request.has_list_nodes()) return reply.mutable_chosen()->set_node("n2");
        for (const auto& [name, state] : {std::pair("n2", "alive"), std::pair("n3", "dead")}) {
          local::Node& node = *reply.mutable_nodes()->add_nodes();
          node.set_node(name);
          node.set_state(state);
          node.set_total_bytes(node.node() == unheard_ ? 0 : 4000UL << 20);
        }
      }));
    });
  }

  JobRequest request(JobRequest::Start start) const {
    JobRequest job;
    job.run_dir = directory_;
    job.start = start;
    return job;
  }

  /// Calls `body` in a process of its own while the daemons answer; its exit status.
  int run(const std::function<int()>& body) {
    const std::string said = directory_ + "/stderr";
    const pid_t child = ::fork();
    if (child == 0) {
      const int file = ::open(said.c_str(), O_WRONLY | O_CREAT | O_TRUNC, 0600);
      ::dup2(file, STDERR_FILENO);
      ::_exit(body());
    }
    const OwnedFd ended(static_cast<int>(::syscall(SYS_pidfd_open, child, 0)));
    auto watch = loop_->watch(ended.get(), EPOLLIN, [this](std::uint32_t) { loop_->stop(); });
    EXPECT_TRUE(watch && loop_->run());
    int status = 0;
    ::waitpid(child, &status, 0);
    std::stringstream text;
    text << std::ifstream(said).rdbuf();
    stderr_ = text.str();
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
  }
  int start(const JobRequest& job, const std::vector<std::string>& command = {"true"}) {
    return run([&] { return become_job(job, command); });
  }

  std::string directory_;
  std::unique_ptr<EventLoop> loop_;
  std::unique_ptr<LocalServer> migrated_;
  std::unique_ptr<LocalServer> loadd_;
  std::vector<local::RegisterJob> registered_;
  std::vector<local::Request> asked_;  ///< of loadd, besides for its nodes
  std::string unheard_;                ///< a node of which loadd knows no more than its name
  std::string stderr_;
};

TEST_F(MosrunStart, AtHomeAsksNobodyWhere) {
  best_is("n2");
  EXPECT_EQ(start(request(JobRequest::Start::kHome), {"sh", "-c", "exit 7"}), 7);
  EXPECT_TRUE(asked_.empty());
  ASSERT_EQ(registered_.size(), 1u);
  EXPECT_EQ(registered_[0].start_on(), "");
}

TEST_F(MosrunStart, StartsOnTheBestOfTheNodesThatItMayGoTo) {
  best_is("n3");
  JobRequest job = request(JobRequest::Start::kBest);
  job.only_nodes = {"n3", "n4"};
  job.memory_bytes = 1 << 20;
  EXPECT_EQ(start(job), 0);
  ASSERT_EQ(asked_.size(), 1u);
  EXPECT_EQ(asked_[0].best_node().only_nodes_size(), 2);
  EXPECT_EQ(asked_[0].best_node().memory_bytes(), 1u << 20);
  ASSERT_EQ(registered_.size(), 1u);
  EXPECT_EQ(registered_[0].start_on(), "n3");
  EXPECT_EQ(registered_[0].only_nodes(1), "n4");
}

TEST_F(MosrunStart, StaysWhereItIsIfThatIsTheBestNode) {
  best_is("n1");
  EXPECT_EQ(start(request(JobRequest::Start::kBest)), 0);
  ASSERT_EQ(registered_.size(), 1u);
  EXPECT_EQ(registered_[0].start_on(), "");
}

TEST_F(MosrunStart, WithoutLoaddItSaysSoAndStartsAtHome) {
  EXPECT_EQ(start(request(JobRequest::Start::kBest)), 0);
  ASSERT_EQ(registered_.size(), 1u);
  EXPECT_EQ(registered_[0].start_on(), "");
  EXPECT_NE(stderr_.find("starting at home"), std::string::npos) << stderr_;
}

TEST_F(MosrunStart, ADeadNodeIsNotWaitedFor) {
  two_are_known();
  JobRequest job = request(JobRequest::Start::kNode);
  job.node = "n3";
  EXPECT_EQ(start(job), 0);
  EXPECT_EQ(stderr_, "mosrun: n3 is dead; starting at home\n");
  job.node = "n2";
  EXPECT_EQ(start(job), 0);
  EXPECT_EQ(stderr_, "");
  ASSERT_EQ(registered_.size(), 2u);
  EXPECT_EQ(registered_[0].start_on(), "");
  EXPECT_EQ(registered_[1].start_on(), "n2");
}

TEST_F(MosrunStart, MoreMemoryThanAnyNodeHasIsNotLookedFor) {
  using Start = JobRequest::Start;
  two_are_known();
  for (const Start how : {Start::kHome, Start::kBest, Start::kQueue}) {
    JobRequest job = request(how);
    job.memory_bytes = 5000UL << 20;
    EXPECT_EQ(start(job), how == Start::kQueue ? 1 : 0);
    EXPECT_EQ(stderr_,
              std::string("mosrun: no node has 5000 MB of memory: the largest is n2 with 4000 MB") +
                  (how == Start::kQueue ? "\n" : "; starting at home\n"));
  }
  EXPECT_TRUE(asked_.empty());
  EXPECT_EQ(registered_.size(), 2u);
}

TEST_F(MosrunStart, ANodeThatHasNotBeenHeardMayHaveTheMemory) {
  two_are_known();
  unheard_ = "n3";
  JobRequest job = request(JobRequest::Start::kQueue);
  job.memory_bytes = 5000UL << 20;
  EXPECT_EQ(start(job), 0);
  EXPECT_EQ(stderr_, "");
  EXPECT_EQ(asked_.size(), 1u);
}

TEST_F(MosrunStart, NobodyWaitsInTheQueueForANodeThatDoesNotExist) {
  two_are_known();
  JobRequest job = request(JobRequest::Start::kQueue);
  job.only_nodes = {"n2", "n7"};
  EXPECT_EQ(start(job), 1);
  EXPECT_EQ(stderr_, "mosrun: n7 is not a node of the cluster\n");
}

TEST_F(MosrunStart, KeepsItsPlaceInTheQueueWhenLoaddStartsAnew) {
  EventLoop::Hold restart;
  loadd_ = serve(kLoadd, [&](const local::Request& request, const LocalServer::Answer&) {
    asked_.push_back(request);
    restart = loop_->after(std::chrono::milliseconds(1), [this] {
      loadd_.reset();
      best_is("n2");
    });
  });
  EXPECT_EQ(start(request(JobRequest::Start::kQueue), {"true", "with", "words"}), 0);
  ASSERT_EQ(asked_.size(), 2u);
  EXPECT_GT(asked_[1].enqueue().waited_ms(), asked_[0].enqueue().waited_ms());
  EXPECT_EQ(asked_[1].enqueue().command(), "true with words");
  ASSERT_EQ(registered_.size(), 1u);
  EXPECT_EQ(registered_[0].start_on(), "n2");
}

TEST_F(MosrunStart, WhatTheQueueRefusesDoesNotStart) {
  loadd_ = serve(kLoadd, [](const local::Request&, const LocalServer::Answer& answer) {
    answer(refusal("the queue is full"));
  });
  EXPECT_EQ(start(request(JobRequest::Start::kQueue)), 1);
  EXPECT_EQ(stderr_, "mosrun: the queue is full\n");
  EXPECT_TRUE(registered_.empty());
}

TEST_F(MosrunStart, CommandsOfAFileRunAndTheFailedOnesAreNamed) {
  const std::string file = directory_ + "/commands";
  std::ofstream(file) << "# what is to be done\n"
                      << "echo one >> " << directory_ << "/out\n\n"
                      << "exit 3\n"
                      << "  kill -KILL $$\n"
                      << "echo two >> " << directory_ << "/out; ! read line\n";
  const JobRequest job = request(JobRequest::Start::kHome);
  EXPECT_EQ(run([&] { return run_command_file(job, {file}, built_mosrun()); }), 1);
  EXPECT_EQ(stderr_,
            "mosrun: 2 of 4 commands failed:\n"
            "  line 4: exit status 3: exit 3\n"
            "  line 5: signal 9 (Killed):   kill -KILL $$\n");
  std::stringstream out;
  out << std::ifstream(directory_ + "/out").rdbuf();
  EXPECT_EQ(out.str(), "one\ntwo\n");
  EXPECT_EQ(registered_.size(), 5u);  // and the one that runs them
  EXPECT_TRUE(registered_[0].never_automatic());
  EXPECT_FALSE(registered_[1].never_automatic());
}

TEST(CommandFile, OnlyWhatStartsOneProgramNeedsNoShell) {
  for (const char* command : {"cat", "  ls -l > out 2>&1", "/bin/sh -c 'echo \"$HOME\"'"})
    EXPECT_TRUE(starts_one_program(command)) << command;
  for (const char* command : {"exit 3", "cat x | cat", "cat x; cat y", "cat &", "cat && cat",
                              "A=b cat", "/no/such/program", ""})
    EXPECT_FALSE(starts_one_program(command)) << command;
}

TEST_F(MosrunStart, ASignalEndsWhatTheCommandsHaveStarted) {
  const std::string file = directory_ + "/commands";
  // The shell ends by the signal at once; what it has started is in the way of the end for longer.
  std::ofstream(file)
      << "(trap 'echo ended > " << directory_
      << "/out; exit' TERM; kill -TERM $PPID; while :; do sleep 0.01; done) & wait\n"
      << "echo never > " << directory_ << "/out\n";
  const JobRequest job = request(JobRequest::Start::kHome);
  EXPECT_EQ(run([&] { return run_command_file(job, {file}, built_mosrun()); }), 128 + SIGTERM);
  std::stringstream out;
  out << std::ifstream(directory_ + "/out").rdbuf();
  EXPECT_EQ(out.str(), "ended\n");
  EXPECT_NE(stderr_.find("1 of 2 commands not started"), std::string::npos) << stderr_;
}

}  // namespace
}  // namespace drover::mosrun::start_test
