// The process-wide settings of OpenSSL.
#pragma once

#include <stdbool.h>

// Returns whether `martlet_openssl_balance` works. It does not if a preloaded library has used OpenSSL before this program.
bool martlet_openssl_has_balance(void);

// Returns the bytes that OpenSSL has allocated on this thread, minus those that it has freed on it.
long martlet_openssl_balance(void);
