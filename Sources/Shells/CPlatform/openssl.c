#include "CPlatformOpenSSL.h"

#include <malloc.h>
#include <openssl/core_dispatch.h>
#include <openssl/crypto.h>
#include <openssl/provider.h>
#include <stdlib.h>
#include <string.h>

static _Thread_local long balance;
static bool has_balance;

bool martlet_openssl_has_balance(void) { return has_balance; }

long martlet_openssl_balance(void) { return balance; }

static void release(void *memory, const char *file, int line) {
    balance -= (long)malloc_usable_size(memory);
    free(memory);
}

static void *reallocate(void *memory, size_t count, const char *file, int line) {
    if (count == 0) {
        release(memory, file, line);
        return NULL;
    }
    long previous = (long)malloc_usable_size(memory);
    void *result = realloc(memory, count);
    if (result) balance += (long)malloc_usable_size(result) - previous;
    return result;
}

static void *allocate(size_t count, const char *file, int line) { return reallocate(NULL, count, file, line); }

// These settings have an effect only before any other use of the library. By default, OpenSSL frees its state when the process exits,
// although other threads can still use it. It would also read the host's openssl.cnf, which can remove algorithms that etcd uses.
__attribute__((constructor)) static void configure_openssl(void) {
    has_balance = CRYPTO_set_mem_functions(allocate, reallocate, release);
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT | OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
}

// MARK: A provider without decoders (provider-base(7))

// The default provider, in a context of its own.
static OSSL_PROVIDER *complete;

// OpenSSL 3.0 copies the list of all algorithms for each certificate that it parses, and most of them are ciphers.
static const char *const cipher_names[] = {
    "AES-128-GCM", "AES-256-GCM", "ChaCha20-Poly1305", "AES-128-CBC", "AES-256-CBC"};
enum { cipher_count = sizeof(cipher_names) / sizeof(*cipher_names) };
static OSSL_ALGORITHM ciphers[cipher_count + 1];

static void select_ciphers(void) {
    int is_uncacheable, count = 0;
    const OSSL_ALGORITHM *cipher = OSSL_PROVIDER_query_operation(complete, OSSL_OP_CIPHER, &is_uncacheable);
    for (; cipher && cipher->algorithm_names; cipher++) {
        size_t length = strcspn(cipher->algorithm_names, ":");
        for (int index = 0; index < cipher_count && count < cipher_count; index++) {
            const char *name = cipher_names[index];
            if (strlen(name) == length && memcmp(name, cipher->algorithm_names, length) == 0) ciphers[count++] = *cipher;
        }
    }
}

static const OSSL_ALGORITHM *query_operation(void *context, int operation, int *is_uncacheable) {
    *is_uncacheable = 0;
    if (operation == OSSL_OP_DECODER) return NULL;
    return operation == OSSL_OP_CIPHER ? ciphers : OSSL_PROVIDER_query_operation(complete, operation, is_uncacheable);
}

static int get_capabilities(void *context, const char *name, OSSL_CALLBACK *callback, void *argument) {
    return OSSL_PROVIDER_get_capabilities(complete, name, callback, argument);
}

static int start_provider(
    const OSSL_CORE_HANDLE *handle, const OSSL_DISPATCH *core, const OSSL_DISPATCH **functions, void **context) {
    static const OSSL_DISPATCH own[] = {
        {OSSL_FUNC_PROVIDER_QUERY_OPERATION, (void (*)(void))query_operation},
        {OSSL_FUNC_PROVIDER_GET_CAPABILITIES, (void (*)(void))get_capabilities},
        {0, NULL},
    };
    select_ciphers();
    *functions = own;
    *context = OSSL_PROVIDER_get0_provider_ctx(complete);
    return 1;
}

OSSL_LIB_CTX *martlet_openssl_new_context_without_decoders(void) {
    OSSL_LIB_CTX *inner = OSSL_LIB_CTX_new(), *outer = OSSL_LIB_CTX_new();
    complete = inner && outer ? OSSL_PROVIDER_load(inner, "default") : NULL;
    bool is_loaded =
        complete && OSSL_PROVIDER_add_builtin(outer, "martlet", start_provider) && OSSL_PROVIDER_load(outer, "martlet");
    return is_loaded ? outer : NULL;
}
