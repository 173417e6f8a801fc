// same_clock: tells the time to whoever asks. same_clock ADDRESS: sets the clock to within 10 ms of
// that machine's.
#include <arpa/inet.h>
#include <time.h>

static double milliseconds(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

int main(int argc, char** argv) {
  const int fd = socket(AF_INET, SOCK_DGRAM, 0);
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(37)};
  struct sockaddr* const any = (struct sockaddr*)&address;
  socklen_t size = sizeof address;
  struct timespec time = {0};
  if (argc == 1) {
    if (bind(fd, any, size) < 0) return 1;
    while (recvfrom(fd, &time, sizeof time, 0, any, &size) > 0) {
      clock_gettime(CLOCK_REALTIME, &time);
      sendto(fd, &time, sizeof time, 0, any, size);
    }
    return 1;
  }
  const struct timeval patience = {.tv_sec = 5};
  setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
  if (inet_pton(AF_INET, argv[1], &address.sin_addr) != 1 || connect(fd, any, size) < 0) return 1;
  for (;;) {
    const double began = milliseconds();
    if (send(fd, &time, sizeof time, 0) < 0 || recv(fd, &time, sizeof time, 0) < 0) continue;
    if (clock_settime(CLOCK_REALTIME, &time) < 0) return 1;
    if (milliseconds() - began < 10) return 0;
  }
}
