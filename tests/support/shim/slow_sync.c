/* An LD_PRELOAD library that adds SLOW_SYNC_MS milliseconds to every fdatasync. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd) {
    const char *ms = getenv("SLOW_SYNC_MS");
    if (ms) usleep(1000 * atoi(ms));
    return syscall(SYS_fdatasync, fd);
}
