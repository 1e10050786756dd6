/*
 * A wall clock that is ahead, loaded under a process with LD_PRELOAD: by so many seconds as the file $WALL_AHEAD holds, in 8
 * bytes, which may change at any time. Every other clock is the machine's.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *ahead;
/* The underlying clock, which can be another preloaded library. It is null until the constructor has run. */
static int (*next_clock)(clockid_t, struct timespec *);

__attribute__((constructor)) static void look(void)
{
    next_clock = dlsym(RTLD_NEXT, "clock_gettime");
    const char *path = getenv("WALL_AHEAD");
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (fd < 0)
        return;
    void *seconds = mmap(NULL, sizeof *ahead, PROT_READ, MAP_SHARED, fd, 0);
    close(fd);
    if (seconds != MAP_FAILED)
        ahead = seconds;
}

int clock_gettime(clockid_t clock, struct timespec *at)
{
    int failed = next_clock ? next_clock(clock, at) : syscall(SYS_clock_gettime, clock, at);
    if (!failed && clock == CLOCK_REALTIME && ahead)
        at->tv_sec += *ahead;
    return failed;
}
