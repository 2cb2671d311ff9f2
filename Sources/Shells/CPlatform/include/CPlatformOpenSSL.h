// The process-wide settings of OpenSSL.
#pragma once

#include <stdbool.h>

// Returns whether `martlet_openssl_balance` works. It does not if a preloaded library has used OpenSSL before this program.
bool martlet_openssl_has_balance(void);

// Returns the bytes that OpenSSL has allocated on this thread, minus those that it has freed on it.
long martlet_openssl_balance(void);

// Returns a library context with the algorithms of OpenSSL's default provider, or null. It has only those of `TLSConfiguration`, and no
// decoders: a certificate that is parsed in this context has no public key. Must be called at most once.
struct ossl_lib_ctx_st *martlet_openssl_new_context_without_decoders(void);
