#include "CPlatformOpenSSL.h"

#include <malloc.h>
#include <openssl/crypto.h>
#include <stdlib.h>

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

// Both settings have an effect only before any other use of the library. By default, OpenSSL frees its state when the process exits,
// although other threads can still use it.
__attribute__((constructor)) static void configure_openssl(void) {
    has_balance = CRYPTO_set_mem_functions(allocate, reallocate, release);
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
}
