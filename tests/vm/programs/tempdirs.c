/* Makes 50 directories with a file each and removes them at once. Prints how many were not empty.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

int main(void) {
  int failed = 0;
  for (int i = 0; i < 50; i++) {
    char directory[] = "tXXXXXX";
    char name[32];
    if (mkdtemp(directory) == NULL) return 1;
    snprintf(name, sizeof name, "%s/f", directory);
    const int fd = creat(name, 0644);
    if (i % 10 == 0) usleep(100000); /* by then a watcher has found the directory */
    if (write(fd, "x", 1) != 1 || close(fd) != 0 || unlink(name) != 0) return 1;
    if (rmdir(directory) != 0) failed++;
  }
  printf("%d\n", failed);
  return 0;
}
