// The workers of one job that run the same program are one sample. Counted one by one, noise would
// make equal workers unequal, and they would be moved back and forth.
#pragma once

#include <vector>

#include "loadd/placement/job_watch.h"

namespace drover {

/// `threads` are what the CPU time of each of `jobs` tells of. Gives those that have `least` the
/// mean of their siblings. One that differs from that by more than a factor of two does other work.
void average_siblings(const std::vector<JobFigures>& jobs, double least,
                      std::vector<double>& threads);

/// The siblings among `jobs` that have several threads, and about as many as each other.
std::vector<std::vector<const JobFigures*>> threaded_pools(
    const std::vector<const JobFigures*>& jobs);

}  // namespace drover
