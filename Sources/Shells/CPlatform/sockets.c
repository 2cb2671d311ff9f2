#define _GNU_SOURCE

#include "CPlatformSockets.h"

#include <linux/sockios.h>
#include <stddef.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

int martlet_accept(int listener) { return accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC); }

int martlet_unacknowledged_count(int socket) {
    int count;
    return ioctl(socket, SIOCOUTQ, &count) == 0 ? count : -1;
}

int martlet_epoll_create(void) { return epoll_create1(EPOLL_CLOEXEC); }

static int watch(int epoll, int operation, int descriptor, bool watches_output) {
    uint32_t events = EPOLLIN | EPOLLRDHUP | EPOLLET | (watches_output ? EPOLLOUT : 0);
    struct epoll_event event = {.events = events, .data.fd = descriptor};
    return epoll_ctl(epoll, operation, descriptor, &event);
}

int martlet_epoll_add(int epoll, int descriptor, bool watches_output) { return watch(epoll, EPOLL_CTL_ADD, descriptor, watches_output); }

int martlet_epoll_watch_output(int epoll, int descriptor) { return watch(epoll, EPOLL_CTL_MOD, descriptor, true); }

int martlet_epoll_remove(int epoll, int descriptor) { return epoll_ctl(epoll, EPOLL_CTL_DEL, descriptor, NULL); }

int martlet_epoll_wait(int epoll, martlet_readiness *ready, int timeout_milliseconds) {
    struct epoll_event events[MARTLET_MAX_READY];
    int count = epoll_wait(epoll, events, MARTLET_MAX_READY, timeout_milliseconds);
    for (int index = 0; index < count; index++) {
        uint32_t found = events[index].events;
        ready[index] = (martlet_readiness){
            .descriptor = events[index].data.fd,
            .has_input = found & EPOLLIN,
            .accepts_output = found & (EPOLLOUT | EPOLLHUP | EPOLLERR),
            .has_hung_up = found & (EPOLLRDHUP | EPOLLHUP | EPOLLERR),
            .is_broken = found & (EPOLLHUP | EPOLLERR)};
    }
    return count;
}

int martlet_event_create(void) { return eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK); }

int martlet_event_signal(int event) { return eventfd_write(event, 1); }
