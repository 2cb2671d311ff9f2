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
    if (res_init() == 0) _res.options = uses_edns ? _res.options | RES_USE_EDNS0 : _res.options & ~RES_USE_EDNS0;
    h_errno = 0;
}

static bool next_server_rejects_edns(void) {
    // The query requests no recursion, so that a server responds at once.
    static const unsigned char query[] = {
        0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 1,                       // header with one question and one additional record
        0, 0, ns_t_soa, 0, ns_c_in,                               // the root
        0, 0, ns_t_opt, 1200 >> 8, 1200 & 255, 0, 0, 0, 0, 0, 0,  // version 0 without options
    };
    unsigned char response[1200];
    int length = res_send(query, sizeof(query), response, sizeof(response));
    if (length < NS_HFIXEDSZ) return false;
    if ((response[3] & 15) == ns_r_formerr) return true;
    ns_msg message;
    ns_rr record;
    if (length > (int)sizeof(response) || ns_initparse(response, length, &message) != 0) return false;
    // The upper bits of BADVERS are in the first byte of the OPT record's TTL (RFC 6891, 6.1.3).
    for (int index = 0; ns_parserr(&message, ns_s_ar, index, &record) == 0; index++) {
        if (ns_rr_type(record) == ns_t_opt) return ns_rr_ttl(record) >> 24 != 0;
    }
    return false;
}

bool martlet_name_server_rejects_edns(void) {
    if (h_errno == NO_RECOVERY) return true;
    _res.retrans = _res.retry = 1;
    for (int count = _res.options & RES_ROTATE ? _res.nscount : 1; count > 0; count--) {
        if (next_server_rejects_edns()) return true;
    }
    return false;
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
