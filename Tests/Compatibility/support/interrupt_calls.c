// Preloaded into a server: each call of these functions on a path first fails with EINTR, as it can with FUSE or CIFS.
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

// Returns true for every other call of a thread, if the path begins with $INTERRUPTED_PATH.
static bool interrupts(const char *path) {
    static _Thread_local bool was_interrupted;
    const char *prefix = getenv("INTERRUPTED_PATH");
    if (strncmp(path, prefix, strlen(prefix)) != 0) return false;
    was_interrupted = !was_interrupted;
    if (was_interrupted) errno = EINTR;
    return was_interrupted;
}

#define NEXT(name) ((__typeof__(name) *)dlsym(RTLD_NEXT, #name))

int mkdir(const char *path, mode_t mode) { return interrupts(path) ? -1 : NEXT(mkdir)(path, mode); }
DIR *opendir(const char *path) { return interrupts(path) ? NULL : NEXT(opendir)(path); }
int rename(const char *path, const char *target) { return interrupts(path) ? -1 : NEXT(rename)(path, target); }
int rmdir(const char *path) { return interrupts(path) ? -1 : NEXT(rmdir)(path); }
int stat(const char *path, struct stat *status) { return interrupts(path) ? -1 : NEXT(stat)(path, status); }
int unlink(const char *path) { return interrupts(path) ? -1 : NEXT(unlink)(path); }

int open(const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    mode_t mode = flags & O_CREAT ? va_arg(arguments, mode_t) : 0;
    va_end(arguments);
    return interrupts(path) ? -1 : NEXT(open)(path, flags, mode);
}
