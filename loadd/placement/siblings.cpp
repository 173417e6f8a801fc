#include "loadd/placement/siblings.h"

#include <algorithm>
#include <map>
#include <set>
#include <string_view>
#include <utility>

namespace drover {
namespace {

using PoolName = std::pair<std::string_view, std::uint64_t>;

PoolName pool_of(const JobFigures& job) { return {job.job, job.program}; }

void keep_near_median(std::vector<Worker>& workers, double factor, double (*value)(const Worker&)) {
  std::ranges::sort(workers, {}, value);
  const double median = value(workers[workers.size() / 2]);
  std::erase_if(workers, [&](const Worker& one) {
    return value(one) > factor * median || factor * value(one) < median;
  });
}

}  // namespace

void average_siblings(const std::vector<JobFigures>& jobs, double least,
                      std::vector<double>& threads) {
  std::map<PoolName, std::pair<double, double>> sums;
  for (std::size_t i = 0; i < jobs.size(); ++i) {
    if (jobs[i].program == 0 || threads[i] < least) continue;
    auto& [sum, count] = sums[pool_of(jobs[i])];
    sum += threads[i];
    ++count;
  }
  for (std::size_t i = 0; i < jobs.size(); ++i) {
    const auto found = sums.find(pool_of(jobs[i]));
    if (found == sums.end() || threads[i] < least) continue;
    const double mean = found->second.first / found->second.second;
    if (threads[i] < 2 * mean && mean < 2 * threads[i]) threads[i] = mean;
  }
}

void share_bases(std::vector<JobFigures>& jobs, std::size_t other_nodes) {
  struct Family {
    double at_home = 0;
    std::set<std::string_view> nodes;
  };
  std::map<std::pair<pid_t, std::uint64_t>, Family> families;
  for (const JobFigures& job : jobs) {
    if (job.inherited > 0) ++families[{job.parent, job.program}].at_home;
    if (!job.at_home && !job.is_task) families[{job.parent, job.program}].nodes.insert(job.where);
  }
  for (JobFigures& job : jobs) {
    if (job.inherited == 0) continue;
    const Family& family = families.at({job.parent, job.program});
    const std::size_t lacking = other_nodes - std::min(other_nodes, family.nodes.size());
    job.brings_base = Share(std::min(1.0, static_cast<double>(lacking) / family.at_home));
  }
}

std::vector<std::vector<Worker>> threaded_pools(const std::vector<Worker>& all) {
  std::map<PoolName, std::vector<Worker>> by_name;
  for (const Worker& worker : all)
    if (worker.job->program != 0 && worker.job->threads > 1)
      by_name[pool_of(*worker.job)].push_back(worker);
  std::vector<std::vector<Worker>> pools;
  for (auto& [name, workers] : by_name) {
    keep_near_median(workers, 1.5, [](const Worker& one) -> double { return one.job->threads; });
    keep_near_median(workers, 4, [](const Worker& one) { return one.threads; });
    pools.push_back(std::move(workers));
  }
  return pools;
}

}  // namespace drover
