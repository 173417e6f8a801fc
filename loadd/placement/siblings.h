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

/// Sets `brings_base`: a family's base goes once to each of the other nodes that has none of it.
void share_bases(std::vector<JobFigures>& jobs, std::size_t other_nodes);

/// A process at work, and the threads that it is believed to keep busy.
struct Worker {
  const JobFigures* job;
  double threads;
};

/// The siblings that have several threads, about as many as each other, and keep a like number
/// busy. Bursts of a runtime's threads make that differ by up to a factor of four.
std::vector<std::vector<Worker>> threaded_pools(const std::vector<Worker>& all);

}  // namespace drover
