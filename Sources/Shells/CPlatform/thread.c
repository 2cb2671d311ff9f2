#define _GNU_SOURCE
#include "CPlatformThread.h"

#include <pthread.h>
#include <sched.h>

int martlet_name_thread(const char *name) {
    return pthread_setname_np(pthread_self(), name);
}

int martlet_core_count(void) {
    cpu_set_t cores;
    // The call fails if the machine has more cores than fit into the set.
    return sched_getaffinity(0, sizeof(cores), &cores) == 0 ? CPU_COUNT(&cores) : CPU_SETSIZE;
}
