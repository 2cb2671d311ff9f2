#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// The callback of an operation. It is called from any thread when the operation is complete. The structure must not move or be
/// freed until then.
typedef struct martlet_completion {
    /// The core's own closure or functor.
    uintptr_t storage[10];
    void (*function)(void *context, uintptr_t tag, bool succeeded);
    void *context;
    uintptr_t tag;
} martlet_completion;

void martlet_complete(martlet_completion *completion, bool succeeded);

/// Creates a `grpc_completion_queue` that calls the completions of its operations.
void *martlet_create_callback_queue(void);

/// Returns the tag of an operation on such a queue.
void *martlet_queue_tag(martlet_completion *completion);

/// Calls `body` synchronously within an execution context of the core, which the next four functions require.
///
/// `idle_call` is NULL or any `grpc_call` with a callback queue. With a call, the callbacks of queues run on this thread.
void martlet_within_core(void *idle_call, void (*body)(void *context), void *context);

/// Starts a batch (`grpc_op`s of a `grpc_call`) without a queue. Returns the core's error number.
int martlet_execute_batch(void *call, const void *operations, size_t count, martlet_completion *completion);

/// The owner of a connection in memory. The core calls the functions from any thread. `slices` is a `grpc_slice_buffer`, and `done`
/// the argument for `martlet_complete_transfer`.
typedef struct martlet_endpoint {
    void *context;
    void (*read)(void *context, void *slices, void *done);
    void (*write)(void *context, void *slices, void *done);
    /// Requests that all transfers fail.
    void (*shutdown)(void *context);
    /// Reports that the core no longer uses the endpoint.
    void (*destroy)(void *context);
} martlet_endpoint;

/// Converts `grpc_channel_args` to the core's own immutable format, after the creation of a server. The result is never freed.
const void *martlet_prepare_arguments(const void *arguments);

/// Lets a `grpc_server` serve HTTP/2 on an endpoint, with prepared arguments. `grpc_call_get_peer` returns `peer` for its calls.
bool martlet_attach_endpoint(void *server, const void *arguments, martlet_endpoint endpoint, const char *peer);

/// Completes a read or a write of an endpoint.
void martlet_complete_transfer(void *done, bool succeeded);

/// Disables the lock-order checks of the core's mutexes, a debugging aid in Debian's build of abseil that takes 7 % of the
/// server's CPU for unary calls.
void martlet_skip_lock_order_checks(void);

/// Decompresses gzip (`is_gzip`) or zlib data into at most `capacity` bytes. Returns the length, -1 if the data is invalid,
/// truncated or consists of tiny blocks, or -2 if it exceeds `capacity`.
ptrdiff_t martlet_inflate(const uint8_t *input, size_t input_length, int is_gzip, uint8_t *output, size_t capacity);

/// Returns the maximum length of the output of `martlet_gzip`.
size_t martlet_gzip_bound(size_t length);

/// Compresses data with gzip at the fastest level. Returns the length, or -1 if memory or `capacity` is insufficient.
ptrdiff_t martlet_gzip(const uint8_t *input, size_t input_length, uint8_t *output, size_t capacity);

#ifdef __cplusplus
}
#endif
