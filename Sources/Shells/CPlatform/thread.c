#define _GNU_SOURCE
#include "CPlatformThread.h"

#include <pthread.h>

int martlet_name_thread(const char *name) {
    return pthread_setname_np(pthread_self(), name);
}

int martlet_set_default_stack_size(size_t size) {
    pthread_attr_t attributes;
    int error = pthread_getattr_default_np(&attributes);
    if (error != 0) return error;
    error = pthread_attr_setstacksize(&attributes, size);
    if (error == 0) error = pthread_setattr_default_np(&attributes);
    pthread_attr_destroy(&attributes);
    return error;
}
