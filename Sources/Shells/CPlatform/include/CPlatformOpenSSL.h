// The process-wide settings of OpenSSL.
#pragma once

// Returns the bytes that OpenSSL has allocated on this thread, minus those that it has freed on it.
long martlet_openssl_balance(void);
