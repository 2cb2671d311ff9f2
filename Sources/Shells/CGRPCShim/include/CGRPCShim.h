#pragma once

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// Gives a connected socket to the core's "external" listener, which takes ownership of `descriptor`.
///
/// `handler` is the `grpc_core::TcpServerFdHandler` that the core (gRPC 1.51) stored at the address given by the channel
/// argument. `listener` is the descriptor that accepted the connection.
void martlet_external_connection(void *handler, int listener, int descriptor);

/// The callback of a batch. It is called from any thread when the batch is complete. The structure must not move or be
/// freed until then.
typedef struct martlet_completion {
    /// The core's own closure.
    uintptr_t closure[16];
    void (*function)(void *context, uintptr_t tag, int succeeded);
    void *context;
    uintptr_t tag;
} martlet_completion;

/// Starts a batch (`grpc_op`s of a `grpc_call`) that calls the completion's function. Returns the core's error number.
/// Call this only within `martlet_within_core`.
int martlet_execute_batch(void *call, const void *operations, size_t count, martlet_completion *completion);

/// Calls `body` synchronously on this thread. The core postpones its work until `body` returns, and then writes to each
/// connection once.
void martlet_within_core(void (*body)(void *context), void *context);

/// The core's endpoint of a client connection whose input is limited.
typedef struct martlet_endpoint martlet_endpoint;

/// Functions that decide how much input of a connection the core processes, and when. They are called from any thread, but for
/// one connection never at the same time.
typedef struct martlet_input_limiter {
    void *context;
    /// Returns the state of a new connection. `certificates` are those that a TLS client has presented, in PEM format, its own
    /// first; without any, the text is empty.
    void *(*open)(void *context, int descriptor, const char *certificates);
    /// Returns how many of the next bytes the core may process now, or -1 to close the connection. `write_count` is the number
    /// of writes to the connection since the last call.
    ptrdiff_t (*admit)(void *connection, const uint8_t *bytes, size_t count, uint32_t write_count);
    /// Postpones the remaining input until `martlet_endpoint_resume` is called. Returns 0 to close the connection instead.
    int (*pause)(void *connection, martlet_endpoint *endpoint);
    /// Postpones the rest of a write until `martlet_endpoint_resume_output` is called. Returns 0 to fail the write instead. Unlike
    /// the other functions, it may be called while one of them runs.
    int (*pause_output)(void *connection, martlet_endpoint *endpoint);
    /// Called once when the connection ends, before the core is notified. May call `martlet_endpoint_replace`.
    void (*finish)(void *connection, martlet_endpoint *endpoint);
    /// Frees the state of a connection, before its descriptor is closed.
    void (*close)(void *connection);
} martlet_input_limiter;

/// Name of a server's channel argument whose value is a pointer to a `martlet_input_limiter`.
#define MARTLET_INPUT_LIMITER_ARGUMENT "martlet.input_limiter"

/// Sends the next chunk of a postponed write.
void martlet_endpoint_resume_output(martlet_endpoint *endpoint);

/// Returns 1 if the client has closed the connection, even if not all of its input has been read, otherwise 0.
int martlet_endpoint_has_closed_peer(martlet_endpoint *endpoint);

/// Replaces the input that the core has not received yet.
void martlet_endpoint_replace(martlet_endpoint *endpoint, const uint8_t *bytes, size_t count);

/// Continues with the input of a paused connection.
void martlet_endpoint_resume(martlet_endpoint *endpoint);

/// Sets the protocols that the core accepts with the certificates that it has just requested, on this thread.
/// `cipher_suites` are those of TLS 1.2 in OpenSSL's format, or empty for the core's defaults.
void martlet_set_tls_protocols(int accepts_tls12, int accepts_tls13, const char *cipher_suites);

/// Disables the lock-order checks of the core's mutexes, a debugging aid in Debian's build of abseil that takes 7 % of the
/// server's CPU for unary calls.
void martlet_skip_lock_order_checks(void);

/// Decompresses gzip (`is_gzip`) or zlib data into at most `capacity` bytes. Returns the length, -1 if the data is invalid or
/// truncated, or -2 if it exceeds `capacity`.
ptrdiff_t martlet_inflate(const uint8_t *input, size_t input_length, int is_gzip, uint8_t *output, size_t capacity);

/// Returns the maximum length of the output of `martlet_gzip`.
size_t martlet_gzip_bound(size_t length);

/// Compresses data with gzip at the fastest level. Returns the length, or -1 if memory or `capacity` is insufficient.
ptrdiff_t martlet_gzip(const uint8_t *input, size_t input_length, uint8_t *output, size_t capacity);

// Linux system calls that Swift does not import. They return -1 and set errno on failure.

/// Accepts a connection. The descriptor is non-blocking and closed on exec.
int martlet_accept(int listener);

/// Returns a number for the IPv4 address or the IPv6 network (64 bits) of a connection's client; 0 for a Unix socket.
uint64_t martlet_peer_network(int descriptor);

int martlet_epoll_create(void);

/// Watches a descriptor for input: level-triggered, or edge-triggered if `on_change` is set.
int martlet_epoll_add(int epoll, int descriptor, int on_change);

int martlet_epoll_remove(int epoll, int descriptor);

/// Writes up to `count` descriptors with input to `ready`, and returns their number. If the peer has finished sending,
/// the bitwise complement of the descriptor is written, which is negative.
int martlet_epoll_wait(int epoll, int *ready, int count, int timeout_milliseconds);

/// Creates a descriptor that becomes readable after `martlet_event_signal`.
int martlet_event_create(void);

int martlet_event_signal(int event);

#ifdef __cplusplus
}
#endif
