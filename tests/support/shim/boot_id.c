/* Loaded with LD_PRELOAD, this library shows a process the file $BOOT_ID_FILE in place of the machine's boot ID. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int open64(const char *path, int flags, ...)
{
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & (O_CREAT | O_TMPFILE) ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    if (!strcmp(path, "/proc/sys/kernel/random/boot_id"))
        path = getenv("BOOT_ID_FILE");
    return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}
