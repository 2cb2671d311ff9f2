#define _GNU_SOURCE
#include "CPlatform.h"

#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>
#include <string.h>
#include <sys/socket.h>

void martlet_prepare_resolver(bool uses_edns) {
    // `res_init` would regard the option as a part of the file, and the next lookup would drop it when it reloads.
    _res.options &= ~RES_USE_EDNS0;
    if (res_init() == 0) _res.options = uses_edns ? _res.options | RES_USE_EDNS0 : _res.options & ~RES_USE_EDNS0;
    h_errno = 0;
}

bool martlet_may_reject_edns(const char *name) {
    if (h_errno == NO_RECOVERY) return true;
    unsigned char response[NS_PACKETSZ * 4];
    // `res_init` would keep the changed values.
    int timeout = _res.retrans, attempt_count = _res.retry;
    _res.retrans = _res.retry = 1;
    bool may_reject = false;
    for (int count = _res.options & RES_ROTATE ? _res.nscount : 1; count > 0 && !may_reject; count--) {
        // The library reports BADVERS as a name without data.
        bool has_failed = res_query(name, ns_c_in, ns_t_a, response, sizeof(response)) < 0;
        may_reject = has_failed && (h_errno == NO_RECOVERY || h_errno == NO_DATA);
    }
    _res.retrans = timeout;
    _res.retry = attempt_count;
    return may_reject;
}

int martlet_resolver_error(void) { return h_errno; }

int martlet_query_names(const char *name, int type, unsigned char *response, int capacity) {
    int length = res_search(name, ns_c_in, type, response, capacity);
    // If the response was truncated, the returned length exceeds the capacity.
    return length > capacity ? capacity : length;
}

int martlet_list_pointer_records(const unsigned char *response, int length, char *names, int capacity) {
    ns_msg message;
    if (ns_initparse(response, length, &message) != 0) return 0;
    int used = 0;
    for (int index = 0; index < ns_msg_count(message, ns_s_an); index++) {
        ns_rr record;
        if (ns_parserr(&message, ns_s_an, index, &record) != 0) return 0;
        if (ns_rr_type(record) != ns_t_ptr) continue;
        if (capacity - used < NS_MAXDNAME) break;
        if (dn_expand(response, response + length, ns_rr_rdata(record), names + used, NS_MAXDNAME) < 0) return 0;
        used += (int)strlen(names + used) + 1;
    }
    return used;
}
