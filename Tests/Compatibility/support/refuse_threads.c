// Preloaded into a server: refuses new threads while the file $REFUSE_THREADS exists. Unlike RLIMIT_NPROC, this also applies to root.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*body)(void *), void *argument) {
    if (access(getenv("REFUSE_THREADS"), F_OK) == 0) return EAGAIN;
    __typeof__(pthread_create) *create = dlsym(RTLD_NEXT, "pthread_create");
    return create(thread, attributes, body, argument);
}
