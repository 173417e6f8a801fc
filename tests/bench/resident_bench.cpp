// A process that holds memory, changes some of it steadily, and notes when it did not run.
// Every millisecond it asks for its parent (a forwarded call) and looks at the clock;
// each gap is a line on stdout: when it ended (seconds since the epoch), how long it was (ms).
//
// Usage: resident_bench MEGABYTES DIRTY_MEGABYTES_PER_SECOND [RESERVED_TERABYTES]
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <ctime>

namespace {

constexpr std::size_t kPage = 4096;
constexpr double kTick = 0.001;
constexpr double kGap = 0.004;  // shorter ones are the scheduler's, and would only be many
// A call that queues behind pages must not lower the rate; to make up for a pause would raise it.
constexpr double kMadeUpFor = 0.01;

double now() {
  timespec t;
  ::clock_gettime(CLOCK_REALTIME, &t);
  return static_cast<double>(t.tv_sec) + static_cast<double>(t.tv_nsec) * 1e-9;
}

std::uint64_t next_random() {
  static std::uint64_t x = 88172645463325252;
  x ^= x << 13;
  x ^= x >> 7;
  x ^= x << 17;
  return x;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 3 && argc != 4) {
    std::fprintf(stderr, "resident_bench: usage: resident_bench MEGABYTES DIRTY_MB_PER_S [TB]\n");
    return 2;
  }
  const std::size_t pages = (std::strtoull(argv[1], nullptr, 10) << 20) / kPage;
  const double dirty_pages_per_s = std::strtod(argv[2], nullptr) * 1e6 / kPage;
  auto* const memory = static_cast<std::uint64_t*>(
      ::mmap(nullptr, pages * kPage, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
  if (pages == 0 || memory == MAP_FAILED) {
    std::perror("resident_bench: memory");
    return 1;
  }
  const std::size_t reserved = argc == 4 ? std::strtoull(argv[3], nullptr, 10) << 40 : 0;
  if (reserved > 0 && ::mmap(nullptr, reserved, PROT_READ | PROT_WRITE,
                             MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0) == MAP_FAILED) {
    std::perror("resident_bench: reserved memory");
    return 1;
  }
  constexpr std::size_t kWords = kPage / sizeof *memory;
  for (std::size_t i = 0; i < pages * kWords; ++i) memory[i] = next_random();
  const auto change = [&](std::size_t page) { memory[page % pages * kWords] = next_random(); };

  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  std::puts("ready");
  // By the clock that all nodes share: a program that CRIU restored elsewhere sees a jump of
  // others.
  double last = now(), owed = 0;
  while (true) {
    const timespec tick{0, static_cast<long>(kTick * 1e9)};
    ::nanosleep(&tick, nullptr);
    ::getppid();
    const double time = now();
    if (time - last > kGap) std::printf("%.6f %.3f\n", time, (time - last) * 1e3);
    owed += dirty_pages_per_s * std::min(time - last, kMadeUpFor);
    last = time;
    for (; owed >= 1; --owed) change(next_random());
  }
}
