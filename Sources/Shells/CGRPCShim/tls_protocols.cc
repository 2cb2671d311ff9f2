#include <openssl/ssl.h>
#include <stddef.h>
#include <stdint.h>

#include <string>

#include "CGRPCShim.h"

// Limits the TLS versions and cipher suites that the gRPC core accepts.
//
// The core has no settings for them. It creates OpenSSL's context with `tsi_create_ssl_server_handshaker_factory_with_options`,
// whose calls the linker directs to the function below (`--wrap` in Package.swift). The core calls
// it directly after it has requested the certificates, on the same thread. The declarations are those of gRPC 1.51
// (`src/core/tsi/ssl_transport_security.h`).

struct tsi_ssl_server_handshaker_factory;

/// The first members of the core's options.
struct tsi_ssl_server_handshaker_options {
    const void *identities;
    size_t identity_count;
    const char *client_authorities;
    int client_certificate_request;
    const char *cipher_suites;
    const char **application_protocols;
    uint16_t application_protocol_count;
    const char *session_ticket_key;
    size_t session_ticket_key_size;
    /// 0 is TLS 1.2, 1 is TLS 1.3.
    int oldest_version;
    int newest_version;
};

namespace {

struct Protocols {
    int oldest_version = 0;
    int newest_version = 1;
    /// Empty for the core's defaults.
    std::string cipher_suites;
};

thread_local Protocols next_protocols;

}  // namespace

void martlet_set_tls_protocols(int accepts_tls12, int accepts_tls13, const char *cipher_suites) {
    next_protocols = {accepts_tls12 ? 0 : 1, accepts_tls13 ? 1 : 0, cipher_suites};
}

#define FACTORY_FUNCTION \
    "_Z53tsi_create_ssl_server_handshaker_factory_with_optionsPK33tsi_ssl_server_handshaker_options" \
    "PP33tsi_ssl_server_handshaker_factory"
using FactoryFunction = int(const tsi_ssl_server_handshaker_options *, tsi_ssl_server_handshaker_factory **);
FactoryFunction create_factory __asm__("__real_" FACTORY_FUNCTION);
FactoryFunction create_limited_factory __asm__("__wrap_" FACTORY_FUNCTION);

int create_limited_factory(const tsi_ssl_server_handshaker_options *options, tsi_ssl_server_handshaker_factory **factory) {
    // The core's caller owns the options, which are not constant.
    auto *limited = const_cast<tsi_ssl_server_handshaker_options *>(options);
    limited->oldest_version = next_protocols.oldest_version;
    limited->newest_version = next_protocols.newest_version;
    if (!next_protocols.cipher_suites.empty()) limited->cipher_suites = next_protocols.cipher_suites.c_str();
    return create_factory(limited, factory);
}

extern "C" SSL_CTX *__real_SSL_CTX_new(const SSL_METHOD *method);

/// Wraps OpenSSL's function, so that idle connections of the core release their two buffers of 17 KiB, and so that no
/// session is resumed. A resumed session has no chain of certificates, and its certificate is not verified again.
extern "C" SSL_CTX *__wrap_SSL_CTX_new(const SSL_METHOD *method) {
    SSL_CTX *context = __real_SSL_CTX_new(method);
    if (!context) return nullptr;
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_options(context, SSL_OP_NO_TICKET);
    SSL_CTX_set_num_tickets(context, 0);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    return context;
}
