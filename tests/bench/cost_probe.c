/*
 * The probe that cost.py loads into gatewayd under callgrind. It makes the work for one request repeatable:
 *
 * - The gateway's clocks show a time that cost.py controls, so no timer fires and no lease expires on a slow machine.
 * - The gateway finds one CPU, so one thread serves requests on every machine.
 * - A sample starts and ends while that thread is idle. It contains the counts of that thread only, unless cost.py asks
 *   for all threads.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <sched.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

/* The contents of the file $COST_CONTROL, which cost.py also maps. Sample 0 is the time before the measurement. */
static volatile struct {
    uint64_t boot_us;
    uint64_t sample;
    uint64_t is_idle;
    uint64_t dumps_all_threads;
} *control;

/* The wall clock starts at noon on 2027-01-15, far from the end of any budget period. */
static const time_t WALL_OFFSET_SECONDS = 1800014400;

static long (*real_syscall)(long, ...);

__attribute__((constructor)) static void map_control(void)
{
    int fd = open(getenv("COST_CONTROL"), O_RDWR | O_CLOEXEC);
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (control == MAP_FAILED)
        abort();
    close(fd);
    real_syscall = dlsym(RTLD_NEXT, "syscall");
}

/* Replaces `base::clock::boot_us`. The name encodes `*4base5clock7boot_us*`, which matches both Rust symbol formats. */
uint64_t I_REPLACE_SONAME_FNNAME_ZZ(NONE, Za4base5clock7bootZuusZa)(void)
{
    return control->boot_us;
}

int clock_gettime(clockid_t clock, struct timespec *at)
{
    uint64_t us = control->boot_us;
    at->tv_sec = us / 1000000 + (clock == CLOCK_REALTIME ? WALL_OFFSET_SECONDS : 0);
    at->tv_nsec = us % 1000000 * 1000;
    return 0;
}

/* Rust passes deadlines on the monotonic clock to the kernel, which needs them on the real clock. */
long syscall(long number, ...)
{
    long args[6];
    va_list list;
    va_start(list, number);
    for (int i = 0; i < 6; i++)
        args[i] = va_arg(list, long);
    va_end(list);
    struct timespec real;
    if (number == SYS_futex && (int)args[1] == FUTEX_WAIT_BITSET_PRIVATE && args[3]) {
        const struct timespec *deadline = (const struct timespec *)args[3];
        real_syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &real);
        int64_t us = (real.tv_sec + deadline->tv_sec) * 1000000 + (real.tv_nsec + deadline->tv_nsec) / 1000;
        us -= control->boot_us;
        real = (struct timespec){ us / 1000000, us % 1000000 * 1000 };
        args[3] = (long)&real;
    }
    return real_syscall(number, args[0], args[1], args[2], args[3], args[4], args[5]);
}

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *cpus)
{
    (void)pid;
    CPU_ZERO_S(size, cpus);
    CPU_SET_S(0, size, cpus);
    return 0;
}

static int serves_requests(void)
{
    char name[16] = "";
    prctl(PR_GET_NAME, name);
    return strcmp(name, "gatewayd-core") == 0;
}

int epoll_wait(int epoll, struct epoll_event *events, int events_max, int timeout_ms)
{
    static uint64_t current_sample;
    if (timeout_ms == 0 || !serves_requests())
        return epoll_pwait(epoll, events, events_max, timeout_ms, NULL);
    control->is_idle = 1;
    int ready = epoll_pwait(epoll, events, events_max, timeout_ms, NULL);
    control->is_idle = 0;
    if (ready >= 0 && control->sample != current_sample) {
        if (current_sample == 0)
            CALLGRIND_START_INSTRUMENTATION;
        else if (control->dumps_all_threads)
            VALGRIND_MONITOR_COMMAND("dump");
        else
            CALLGRIND_DUMP_STATS;
        current_sample = control->sample;
    }
    return ready;
}
