#include "tools/mosmon/frame.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cmath>
#include <limits>

namespace drover::mosmon::frame_test {
namespace {

using namespace std::chrono_literals;

constexpr std::uint64_t kGigabyte = 1UL << 30;
const WallTime kStart = WallTime(1'700'000'000s);

local::Node node(const std::string& name, double load = 0) {
  local::Node node;
  node.set_node(name);
  node.set_state("alive");
  node.set_cpus(4);
  node.set_speed(1);
  node.set_load(load);
  node.set_total_bytes(8 * kGigabyte);
  node.set_free_bytes(6 * kGigabyte);
  return node;
}

Report report(const std::vector<local::Node>& nodes, std::chrono::seconds since_start = 0s) {
  Report report;
  report.when = kStart + since_start;
  report.nodes.emplace();
  for (const local::Node& one : nodes) *report.nodes->add_nodes() = one;
  return report;
}

Report silence(const std::string& why, std::chrono::seconds since_start) {
  Report report;
  report.when = kStart + since_start;
  report.loadd_trouble = why;
  return report;
}

std::vector<local::Node> many(int count) {
  std::vector<local::Node> nodes;
  for (int i = 1; i <= count; ++i) nodes.push_back(node("n" + std::to_string(i), i % 7));
  return nodes;
}

Cluster cluster_of(const std::vector<local::Node>& nodes) {
  Cluster cluster;
  cluster.take(report(nodes));
  return cluster;
}

ToldJob job(int pid, const std::string& where, std::chrono::seconds cpu) {
  ToldJob told;
  told.job.set_pid(pid);
  told.job.set_uid(4'000'000'000);  // nobody has it
  told.job.set_home("n1");
  told.job.set_where(where);
  told.job.set_state(where == "n1" ? "home" : "away");
  told.job.set_moves(where == "n1" ? 0 : 1);
  told.job.set_cpu_away_ns(std::chrono::nanoseconds(cpu).count());
  told.job.set_command("sim" + std::to_string(pid));
  told.started = kStart - 60s;
  return told;
}

/// Two of them away, for different reasons, and a move that failed since.
Cluster cluster_with_jobs() {
  Report told = report(many(3));
  told.jobs = {job(11, "n1", 3s), job(12, "n2", 4000s), job(13, "n3", 5s)};
  told.jobs->at(0).job.set_never_automatic(true);
  local::Move move;
  move.set_pid(12);
  move.set_from("n1");
  move.set_to("n2");
  move.set_reason("more CPU time: 1.00 of a CPU on n2, 0.25 on n1");
  move.set_when_ms(
      std::chrono::duration_cast<std::chrono::milliseconds>((kStart - 30s).time_since_epoch())
          .count());
  told.moves.push_back(move);
  move.set_to("n3");
  move.set_error("n3 takes no guests");
  told.moves.push_back(move);
  Cluster cluster;
  cluster.take(told);
  return cluster;
}

/// The last thing that has happened.
std::string last_event(const Cluster& cluster) {
  return cluster.events().empty() ? "" : cluster.events().back().text;
}

int line_with(const Grid& grid, const std::string& text) {
  for (int y = 0; y < grid.height(); ++y)
    if (grid.line(y).find(text) != std::string::npos) return y;
  return -1;
}

TEST(MosmonFrameTest, ShowsEveryNodeWithItsFiguresAt80By24) {
  local::Node busy = node("n1", 8);
  busy.set_guest_load(4);
  busy.set_guests(4);
  busy.set_self(true);
  const Frame frame = draw(cluster_of({busy, node("n2", 4)}), {}, 80, 24);
  const Grid& grid = frame.grid;
  EXPECT_EQ(grid.line(0).substr(0, 51), "n1: 2 nodes, load 12.0 on 8 CPUs, 4 guests         ");
  EXPECT_EQ(grid.line(1), "NODE LOAD BY SPEED          2  LOAD CPUS SPEED  MEM GUESTS  AWAY STATE");
  EXPECT_EQ(grid.line(2), "n1   [|||||||||||###########]  8.00    4  1.00  25%      4     0");
  EXPECT_EQ(grid.line(3), "n2   [|||||||||||           ]  4.00    4  1.00  25%      0     0");
  EXPECT_EQ(grid.at(0, 2).style, Style::kStrong);
  EXPECT_EQ(grid.line(23), "q quit  h help  p jobs  / filter  s sort: name  l load  m memory");
}

TEST(MosmonFrameTest, JobsHaveWhereSinceWhenAndWhyThere) {
  Choice choice;
  choice.shown = Shown::kJobs;
  const Grid grid = draw(cluster_with_jobs(), choice, 80, 24).grid;
  EXPECT_EQ(grid.line(1), "    PID USER     WHERE SINCE    CPU TIME COMMAND      WHY THERE");
  const std::string longest = grid.line(2);
  EXPECT_EQ(longest.substr(0, 23), "     12 4000000~ n2    ");
  EXPECT_EQ(longest.substr(31), "    66:40 sim12        more CPU time: 1.00 of a ~");
  EXPECT_EQ(grid.line(3).substr(31), "     0:05 sim13        moved long ago");
  EXPECT_NE(grid.line(4).find("n1 "), std::string::npos);
  EXPECT_NE(grid.line(4).find("locked; started here"), std::string::npos);
  EXPECT_NE(longest.substr(23, 8), grid.line(4).substr(23, 8));  // moved 30 s after it started
  EXPECT_EQ(grid.line(23), "q quit  h help  p nodes  m move  k signal  / filter  s sort: CPU time");
}

TEST(MosmonFrameTest, AFilterLeavesOnlyWhatHasItsWords) {
  Choice choice;
  choice.filter = "N3";
  Grid grid = draw(cluster_with_jobs(), choice, 80, 24).grid;
  EXPECT_EQ(grid.line(2).substr(0, 5), "n3   ");
  EXPECT_EQ(grid.line(3), "");
  EXPECT_EQ(grid.line(23).substr(0, 20), "only N3 (Esc: all)  ");
  choice.shown = Shown::kJobs;
  grid = draw(cluster_with_jobs(), choice, 80, 24).grid;
  EXPECT_EQ(grid.line(2).substr(0, 7), "     13");
  EXPECT_EQ(grid.line(3), "");
  choice.filter = "elsewhere";
  choice.typing = true;
  grid = draw(cluster_with_jobs(), choice, 80, 24).grid;
  EXPECT_EQ(grid.line(2), "no job matches \"elsewhere\"");
  EXPECT_EQ(grid.line(23).substr(0, 18), "filter: elsewhere_");
}

TEST(MosmonFrameTest, JobsAreSortedByWhatIsChosen) {
  const Cluster cluster = cluster_with_jobs();
  const auto pids = [&](JobSort by, bool reversed = false) {
    std::string all;
    for (const JobRow* row : sorted(cluster.jobs(), by, reversed, ""))
      all += std::to_string(row->job.pid()) + " ";
    return all;
  };
  EXPECT_EQ(pids(JobSort::kCpu), "12 13 11 ");
  EXPECT_EQ(pids(JobSort::kSince), "12 11 13 ");
  EXPECT_EQ(pids(JobSort::kWhere), "11 12 13 ");
  EXPECT_EQ(pids(JobSort::kPid, true), "13 12 11 ");
}

Cluster cluster_running(const std::vector<ToldJob>& jobs) {
  Report told = report(many(3));
  told.jobs = jobs;
  Cluster cluster;
  cluster.take(told);
  return cluster;
}

TEST(MosmonFrameTest, JobsAreToldApartByTheirArgumentsInAnyScript) {
  std::vector<ToldJob> jobs = {job(11, "n1", 3s), job(12, "n1", 2s), job(13, "n1", 1s)};
  jobs[0].arguments = {"/opt/bin/simulate", "größe.dat"};
  jobs[1].arguments = {"simulate", "計算\u009b\xff"};
  jobs[2].arguments = {"simulate", "a計算計算計算計算計算"};
  const Cluster cluster = cluster_running(jobs);
  Choice choice;
  choice.shown = Shown::kJobs;
  const Grid grid = draw(cluster, choice, 80, 24).grid;
  EXPECT_EQ(grid.line(2).substr(41), "simulate größe.dat        started here");
  EXPECT_EQ(grid.line(3).substr(41), "simulate 計算??           started here");
  EXPECT_EQ(grid.line(4).substr(41), "simulate a計算計算計算計~ started here");
  choice.filter = "größe";
  EXPECT_EQ(draw(cluster, choice, 80, 24).job->job.pid(), 11);
}

TEST(MosmonGridTest, AWideCharacterIsThereWholeOrNotAtAll) {
  Grid grid(5, 1);
  EXPECT_EQ(grid.put(0, 0, "計算計"), 6);
  EXPECT_EQ(grid.line(0), "計算");
  grid.put(1, 0, "e\u0301x");
  EXPECT_EQ(grid.line(0), " e\u0301x");
}

TEST(MosmonFrameTest, TheSelectionFollowsItsJob) {
  std::vector<ToldJob> jobs;
  for (int pid = 1; pid <= 50; ++pid) jobs.push_back(job(pid, "n1", std::chrono::seconds(pid)));
  Choice choice;
  choice.shown = Shown::kJobs;
  const auto selected = [&] {
    const Cluster cluster = cluster_running(jobs);
    const Frame frame = draw(cluster, choice, 80, 24);
    remember(frame, choice);
    const int y = 2 + frame.selected_line - frame.first;
    EXPECT_EQ(frame.grid.at(0, y).style, Style::kSelected);
    return std::stoi(frame.grid.line(y));
  };
  choice.selected_line = 1;
  EXPECT_EQ(selected(), 49);
  choice.job_sort = JobSort::kPid;
  EXPECT_EQ(selected(), 49);
  jobs.erase(jobs.begin());
  EXPECT_EQ(selected(), 49);
  jobs.resize(10);
  EXPECT_EQ(selected(), 11) << "it has ended: the nearest line";
}

TEST(MosmonFrameTest, MenusNameTheJobAndAreChosenFromByTyping) {
  const Cluster cluster = cluster_with_jobs();
  Choice choice;
  Menu& menu = choice.menu.emplace(signal_menu(cluster.jobs()[1]));
  const auto chosen = [&](std::string_view typed) {
    for (const char character : typed) type_ahead(menu, character);
    const Grid grid = draw(cluster, choice, 80, 10).grid;
    return grid.line(line_with(grid, "> "));
  };
  EXPECT_EQ(draw(cluster, choice, 80, 24).grid.line(1), "Signal 12 on n2: sim12");
  EXPECT_EQ(chosen(""), "> 15  SIGTERM");
  EXPECT_EQ(chosen("9"), "> 9   SIGKILL");
  EXPECT_EQ(chosen("10"), "> 10  SIGUSR1");
  menu = move_menu(cluster.jobs()[1], cluster);
  EXPECT_EQ(chosen(""), "> home  n1");
  EXPECT_EQ(chosen("n3"), "> n3    load 3.00 on 4 CPUs");
}

TEST(MosmonFrameTest, ALongErrorIsShownToItsEnd) {
  Choice choice;
  choice.notice = {"simulate[12]: cannot move to n2: n2 takes no guests", true};
  const Grid grid = draw(cluster_of(many(2)), choice, 40, 24).grid;
  EXPECT_EQ(grid.line(21), "simulate[12]: cannot move to n2: n2");
  EXPECT_EQ(grid.line(22), "takes no guests");
  EXPECT_EQ(grid.at(0, 22).style, Style::kBad);
}

TEST(MosmonFrameTest, WithoutJobsItSaysHowToStartOne) {
  Report told = report(many(1));
  told.jobs.emplace();
  Cluster cluster;
  cluster.take(told);
  Choice choice;
  choice.shown = Shown::kJobs;
  EXPECT_EQ(draw(cluster, choice, 100, 24).grid.line(2),
            "you have no jobs on this node (root sees all); start one with mosrun");
}

TEST(MosmonFrameTest, PartsOfACpuAreRoundedToTheirColumn) {
  std::vector<local::Node> nodes = many(4);
  nodes[0].set_cpus(1.0 / 3);
  nodes[1].set_cpus(0.45);
  nodes[2].set_cpus(31.75);
  nodes[3].set_cpus(1234.5);
  const Grid grid = draw(cluster_of(nodes), {}, 80, 24).grid;
  const std::size_t at = grid.line(1).find("CPUS");
  for (const auto& [line, words] :
       {std::pair(2, "0.33"), std::pair(3, "0.45"), std::pair(4, "31.8"), std::pair(5, "1234")})
    EXPECT_EQ(grid.line(line).substr(at, 4), words);
}

TEST(MosmonFrameTest, NeverWritesOutsideAndNeverFailsWhateverTheSize) {
  std::vector<local::Node> nodes = many(12);
  nodes[3].set_state("dead");
  nodes[4].set_node(std::string(63, 'x'));
  Cluster cluster = cluster_of(nodes);
  Report jobs = report(nodes);
  jobs.jobs.emplace(20, job(77, "n3", 5s));
  cluster.take(jobs);
  nodes.pop_back();
  cluster.take(report(nodes, 1s));
  cluster.take(silence("cannot reach loadd", 2s));
  for (int width = 0; width < 130; ++width)
    for (int height = 0; height < 30; ++height)
      for (const int page : {0, 1, 2, 3}) {
        Choice choice;
        if (page >= 2) choice.notice = {"計算[77]: cannot move to n2: n2 takes no guests", true};
        if (page == 3) choice.menu = signal_menu(cluster.jobs()[0]);
        choice.help = page == 1;
        if (page == 2) choice.shown = Shown::kJobs;
        const Frame frame = draw(cluster, choice, width, height);
        ASSERT_EQ(frame.grid.width(), width);
        ASSERT_EQ(frame.grid.height(), height);
        ASSERT_GE(frame.page, 0);
        ASSERT_LE(frame.page, height);
      }
}

TEST(MosmonFrameTest, A40By10ScreenHasNodesBarsAndKeys) {
  const Grid grid = draw(cluster_of(many(3)), {}, 40, 10).grid;
  EXPECT_EQ(grid.line(1), "NODE LOAD BY SPEED      1  LOAD STATE");
  EXPECT_EQ(grid.line(4), "n3   [||||||||||||||    ]  3.00");
  EXPECT_EQ(grid.line(9).substr(0, 15), "q quit  h help ");
}

TEST(MosmonFrameTest, AWideScreenSaysWhyJobsDoNotGoThere) {
  std::vector<local::Node> nodes = many(2);
  nodes[1].set_block(true);
  nodes[1].set_why_not("it takes no guests");
  const Grid grid = draw(cluster_of(nodes), {}, 200, 60).grid;
  EXPECT_NE(grid.line(1).find("STEAL"), std::string::npos);
  EXPECT_NE(grid.line(3).find(" block: it takes no guests"), std::string::npos);
}

TEST(MosmonFrameTest, FiveHundredNodesScroll) {
  const Cluster cluster = cluster_of(many(500));
  Choice choice;
  Frame frame = draw(cluster, choice, 80, 24);
  EXPECT_EQ(frame.page, 21);
  EXPECT_EQ(frame.grid.line(2).substr(0, 5), "n1   ");
  EXPECT_EQ(frame.grid.line(23).substr(0, 13), "1-21 of 500  ");
  choice.first = 100;
  EXPECT_EQ(draw(cluster, choice, 80, 24).grid.line(2).substr(0, 5), "n101 ");
  choice.first = 1 << 30;
  frame = draw(cluster, choice, 80, 24);
  EXPECT_EQ(frame.first, 479);
  EXPECT_EQ(frame.grid.line(22).substr(0, 5), "n500 ");
  choice.first = -5;
  EXPECT_EQ(draw(cluster, choice, 80, 24).first, 0);
}

TEST(MosmonFrameTest, PrintedWholeItHasALineForEachNode) {
  const Cluster cluster = cluster_of(many(500));
  Choice choice;
  choice.keys = false;
  const Grid grid = draw(cluster, choice, 80, full_height(cluster, choice, 5)).grid;
  EXPECT_EQ(grid.height(), 502);
  EXPECT_EQ(grid.line(501).substr(0, 5), "n500 ");
}

TEST(MosmonFrameTest, LongNamesAreCutAndLeaveRoomForTheBar) {
  const std::string name = "a-name-that-is-as-long-as-a-name-may-be." + std::string(23, 'z');
  const Grid grid = draw(cluster_of({node(name, 4)}), {}, 80, 24).grid;
  EXPECT_EQ(grid.line(2).substr(0, 28), "a-name-that-is-as-l~ [||||||");
}

TEST(MosmonFrameTest, ADeadNodeHasNoFiguresButItsSilence) {
  std::vector<local::Node> nodes = many(2);
  nodes[1].set_state("dead");
  nodes[1].set_age_ms(34'000);
  const Cluster cluster = cluster_of(nodes);
  const Grid grid = draw(cluster, {}, 80, 24).grid;
  EXPECT_NE(grid.line(0).find("2 nodes, 1 up"), std::string::npos);
  EXPECT_EQ(grid.line(3).find('['), std::string::npos);
  EXPECT_NE(grid.line(3).find(" - dead 34s"), std::string::npos);
  Choice choice;
  choice.with_dead = false;
  EXPECT_EQ(draw(cluster, choice, 80, 24).grid.line(3), "");
}

TEST(MosmonFrameTest, ANodeThatClaimsAbsurdFiguresSpoilsNothing) {
  std::vector<local::Node> nodes = {node("n1", 16)};
  nodes.push_back(node("liar", 1e300));
  nodes.push_back(node("nan", std::nan("")));
  nodes.push_back(node("less", -7));
  nodes[2].set_cpus(std::numeric_limits<double>::infinity());
  nodes[3].set_speed(1e-300);
  nodes[3].set_state("alive\x1b[2J");
  const Grid grid = draw(cluster_of(nodes), {}, 80, 24).grid;
  EXPECT_EQ(grid.line(line_with(grid, "n1 ")).substr(0, 13), "n1   [|||||| ");
  EXPECT_NE(grid.line(line_with(grid, "liar")).find(" 99999 "), std::string::npos);
  EXPECT_EQ(grid.text().find('\x1b'), std::string::npos);
}

TEST(MosmonFrameTest, WhenLoaddIsSilentItSaysSoAndKeepsTheLastFigures) {
  Cluster cluster = cluster_of(many(2));
  cluster.take(silence("cannot reach loadd: no such file", 3s));
  Grid grid = draw(cluster, {}, 80, 24).grid;
  EXPECT_EQ(grid.line(1).substr(0, 16), "no update since ");
  EXPECT_NE(grid.line(1).find(": cannot reach loadd: no such file"), std::string::npos);
  EXPECT_EQ(grid.line(3).substr(0, 6), "n1   [");
  cluster.take(report(many(2), 4s));
  grid = draw(cluster, {}, 80, 24).grid;
  EXPECT_EQ(grid.line(1).substr(0, 5), "NODE ");
  EXPECT_EQ(last_event(cluster), "loadd is responding again");
}

TEST(MosmonClusterTest, TellsWhoComesAndGoes) {
  std::vector<local::Node> nodes = many(2);
  nodes[1].set_state("unknown");
  Cluster cluster = cluster_of(nodes);
  EXPECT_TRUE(cluster.events().empty());
  const auto next = [&](const char* state) {
    nodes[1].set_state(state);
    cluster.take(report(nodes, 1s));
    return last_event(cluster);
  };
  EXPECT_EQ(next("alive"), "n2 is up");
  EXPECT_EQ(next("suspect"), "n2 is not responding");
  EXPECT_EQ(next("dead"), "n2 is dead");
  EXPECT_EQ(next("alive"), "n2 is reachable again");
  nodes.push_back(node("n3"));
  EXPECT_EQ(next("alive"), "n3 joined the cluster");
  nodes.pop_back();
  EXPECT_EQ(next("alive"), "n3 left the cluster");
  EXPECT_EQ(cluster.events().size(), 6U);
}

TEST(MosmonClusterTest, TellsMovesAndThoseThatFailed) {
  Cluster cluster;
  Report with_moves = report(many(2));
  local::Move move;
  move.set_command("wo\nrk");
  move.set_pid(4711);
  move.set_from("n1");
  move.set_to("n2");
  move.set_reason("load");
  move.set_bytes(12'300'000);
  move.set_freeze_ns(14'000'000);
  with_moves.moves.push_back(move);
  move.set_error("n2 takes no guests");
  with_moves.moves.push_back(move);
  cluster.take(with_moves);
  ASSERT_EQ(cluster.events().size(), 2U);
  EXPECT_EQ(cluster.events()[0].text, "wo?rk[4711] n1 -> n2 (load): 12 MB, frozen 14 ms");
  EXPECT_EQ(cluster.events()[1].text,
            "wo?rk[4711] stays on n1, move to n2 (load) failed: n2 takes no guests");
  EXPECT_TRUE(cluster.events()[1].bad);
}

TEST(MosmonClusterTest, KeepsABoundedNumberOfEvents) {
  Cluster cluster;
  Report with_moves = report(many(1));
  with_moves.moves.resize(Cluster::kMostEvents + 7);
  cluster.take(with_moves);
  EXPECT_EQ(cluster.events().size(), Cluster::kMostEvents);
}

TEST(MosmonClusterTest, SortsNamesAsPeopleCountAndFiguresHighestFirst) {
  std::vector<local::Node> nodes = {node("n10", 1), node("n2", 3), node("n1", 2), node("dead", 9)};
  nodes[3].set_state("dead");
  nodes[0].set_guests(5);
  const Cluster cluster = cluster_of(nodes);
  const auto names = [&](SortBy by, bool reversed = false, bool with_dead = true) {
    std::string all;
    for (const NodeRow* row : cluster.sorted(by, reversed, with_dead))
      all += row->node.node() + " ";
    return all;
  };
  EXPECT_EQ(names(SortBy::kName), "dead n1 n2 n10 ");
  EXPECT_EQ(names(SortBy::kName, true), "n10 n2 n1 dead ");
  EXPECT_EQ(names(SortBy::kLoad), "n2 n1 n10 dead ");
  EXPECT_EQ(names(SortBy::kGuests, false, false), "n10 n1 n2 ");
}

}  // namespace
}  // namespace drover::mosmon::frame_test
