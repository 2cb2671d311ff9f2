// A source for nsswitch.conf(5) in which every name has the address 127.0.0.7.
#include <arpa/inet.h>
#include <netdb.h>
#include <nss.h>

enum nss_status _nss_sample_gethostbyname4_r(
    const char *name, struct gaih_addrtuple **result, char *buffer, size_t size, int *error, int *host_error, int32_t *ttl) {
    static struct gaih_addrtuple tuple;
    tuple = (struct gaih_addrtuple){.family = AF_INET, .addr = {htonl(0x7f000007)}};
    *result = &tuple;
    return NSS_STATUS_SUCCESS;
}
