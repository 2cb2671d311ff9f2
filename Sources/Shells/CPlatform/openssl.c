#include <openssl/crypto.h>

// By default, OpenSSL frees its state when the process exits, although other threads can still use it. The option has an effect only
// in the first call of the library.
__attribute__((constructor)) static void keep_openssl_at_exit(void) { OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL); }
