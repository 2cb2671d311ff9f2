// Linux system calls for sockets that Swift does not import. They return -1 and set errno on failure.
#pragma once

#include <stdbool.h>

// Accepts a connection. The descriptor is non-blocking and closed on exec.
int martlet_accept(int listener);

// Returns the number of written bytes that the other side has not acknowledged.
int martlet_unacknowledged_count(int socket);

// A change of a descriptor's state.
typedef struct martlet_readiness {
    int descriptor;
    bool has_input;
    bool accepts_output;
    // Whether the other side has ended its output, or the connection has failed.
    bool has_hung_up;
    // Whether both directions have ended, for example after a reset or `shutdown`.
    bool is_broken;
} martlet_readiness;

enum { MARTLET_MAX_READY = 256 };

int martlet_epoll_create(void);

// Watches a descriptor. Only changes are reported (edge-triggered).
int martlet_epoll_add(int epoll, int descriptor, bool watches_output);

// Also watches the output of a descriptor that was added without it.
int martlet_epoll_watch_output(int epoll, int descriptor);

int martlet_epoll_remove(int epoll, int descriptor);

// Writes up to MARTLET_MAX_READY changes to `ready`, and returns their number.
int martlet_epoll_wait(int epoll, martlet_readiness *ready, int timeout_milliseconds);

// Creates a descriptor that has new input after each `martlet_event_signal`.
int martlet_event_create(void);

int martlet_event_signal(int event);
