#pragma once
#include <openssl/ssl.h>

// OpenSSL 3.2 and later would decompress certificates, which Go does not support. A program that is built with 3.0 can run with them.
#ifndef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION
#define SSL_OP_NO_RX_CERTIFICATE_COMPRESSION SSL_OP_BIT(33)
#endif

// Swift cannot import these macros.
static const uint64_t martlet_tls_options = SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION
    | SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA | SSL_OP_ENABLE_MIDDLEBOX_COMPAT
    | SSL_OP_LEGACY_SERVER_CONNECT | SSL_OP_NO_RX_CERTIFICATE_COMPRESSION;
static const int martlet_bio_retry_read = BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY;
