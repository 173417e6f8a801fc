#include "loadd/placement/siblings.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <string_view>
#include <utility>

namespace drover {
namespace {

using PoolName = std::pair<std::string_view, std::uint64_t>;

PoolName pool_of(const JobFigures& job) { return {job.job, job.program}; }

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

std::vector<std::vector<const JobFigures*>> threaded_pools(
    const std::vector<const JobFigures*>& jobs) {
  std::map<PoolName, std::vector<const JobFigures*>> by_name;
  for (const JobFigures* job : jobs)
    if (job->program != 0 && job->threads > 1) by_name[pool_of(*job)].push_back(job);
  std::vector<std::vector<const JobFigures*>> pools;
  for (auto& [name, workers] : by_name) {
    std::ranges::sort(workers, {}, &JobFigures::threads);
    const double median = workers[workers.size() / 2]->threads;
    std::erase_if(workers, [&](const JobFigures* job) {
      return std::abs(job->threads - median) > median / 3;
    });
    pools.push_back(std::move(workers));
  }
  return pools;
}

}  // namespace drover
