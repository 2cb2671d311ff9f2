#define _GNU_SOURCE
#include "CPlatform.h"

#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>
#include <string.h>
#include <sys/socket.h>

int martlet_query_names(const char *name, int type, unsigned char *response, int capacity, int *error) {
    struct __res_state state;
    memset(&state, 0, sizeof state);
    if (res_ninit(&state) != 0) {
        *error = NO_RECOVERY;
        return -1;
    }
    int length = res_nsearch(&state, name, ns_c_in, type, response, capacity);
    *error = state.res_h_errno;
    res_nclose(&state);
    // If the response was truncated, the returned length exceeds the capacity.
    return length > capacity ? capacity : length;
}

int martlet_resolve_address(const char *address, char *host, int capacity) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST};
    struct addrinfo *found = 0;
    int error = getaddrinfo(address, 0, &hints, &found);
    if (error != 0) return error;
    error = getnameinfo(found->ai_addr, found->ai_addrlen, host, (socklen_t)capacity, 0, 0, NI_NAMEREQD);
    freeaddrinfo(found);
    return error;
}
