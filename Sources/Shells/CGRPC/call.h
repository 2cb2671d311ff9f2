#pragma once

#include <string.h>

#include "shim.h"

// The memory of a call that the core reads and writes while operations are in progress. It must not move, and is reused from
// call to call.
typedef struct martlet_call {
    grpc_call *call;
    // The last received message; NULL if there is none.
    grpc_byte_buffer *received;
    // The next message to send. The core takes its slices when the batch starts.
    grpc_byte_buffer outgoing;
    // Server: the client's metadata. Client: the server's initial metadata. The call owns the elements.
    grpc_metadata_array metadata;
    // Client: the server's trailing metadata.
    grpc_metadata_array trailing_metadata;
    // Client: the metadata to send, valid until the batch has started.
    grpc_metadata *send_metadata;
    size_t send_metadata_count;
    // Server: host and path of a call to an unregistered method.
    grpc_call_details details;
    gpr_timespec deadline;
    // Server: whether the call ended before its status was sent.
    int cancelled;
    // Server: the status to send. Client: the status received.
    grpc_status_code status;
    grpc_slice status_details;
    // Server: a field of the trailing metadata, if the count is 1.
    grpc_metadata trailer;
    size_t trailer_count;
} martlet_call;

// The operations of a batch, as bits.
enum {
    MARTLET_SEND_INITIAL_METADATA = 1 << 0,
    MARTLET_SEND_MESSAGE = 1 << 1,
    MARTLET_SEND_STATUS = 1 << 2,
    MARTLET_RECEIVE_CLOSE = 1 << 3,
    MARTLET_RECEIVE_MESSAGE = 1 << 4,
    MARTLET_SEND_CLOSE = 1 << 5,
    MARTLET_RECEIVE_INITIAL_METADATA = 1 << 6,
    MARTLET_RECEIVE_STATUS = 1 << 7,
    MARTLET_MAX_OPERATIONS = 8,
};

// Number of metadata fields whose memory a `martlet_call` keeps for the next call.
enum { MARTLET_KEPT_METADATA = 64 };

static inline void martlet_call_init(martlet_call *call) {
    memset(call, 0, sizeof(*call));
    call->outgoing.type = GRPC_BB_RAW;
    call->outgoing.data.raw.compression = GRPC_COMPRESS_NONE;
    grpc_slice_buffer_init(&call->outgoing.data.raw.slice_buffer);
    grpc_metadata_array_init(&call->metadata);
    grpc_metadata_array_init(&call->trailing_metadata);
    grpc_call_details_init(&call->details);
    call->status_details = grpc_empty_slice();
}

// Releases the call and its remaining messages, so that the memory can serve another call.
static inline void martlet_call_reset(martlet_call *call) {
    if (call->call) grpc_call_unref(call->call);
    call->call = NULL;
    if (call->received) grpc_byte_buffer_destroy(call->received);
    call->received = NULL;
    grpc_slice_buffer_reset_and_unref(&call->outgoing.data.raw.slice_buffer);
    call->metadata.count = 0;
    if (call->metadata.capacity > MARTLET_KEPT_METADATA) {
        grpc_metadata_array_destroy(&call->metadata);
        grpc_metadata_array_init(&call->metadata);
    }
    call->trailing_metadata.count = 0;
    // Only calls of unknown methods have details, and their destruction creates an execution context.
    if (call->details.method.refcount || call->details.host.refcount) {
        grpc_call_details_destroy(&call->details);
        grpc_call_details_init(&call->details);
    }
    grpc_slice_unref(call->status_details);
    call->status_details = grpc_empty_slice();
    call->status = GRPC_STATUS_OK;
    call->cancelled = 0;
    call->trailer_count = 0;
}

static inline void martlet_call_destroy(martlet_call *call) {
    martlet_call_reset(call);
    grpc_slice_buffer_destroy(&call->outgoing.data.raw.slice_buffer);
    grpc_metadata_array_destroy(&call->metadata);
    grpc_metadata_array_destroy(&call->trailing_metadata);
    grpc_call_details_destroy(&call->details);
}

static inline void martlet_call_discard_received(martlet_call *call) {
    if (call->received) grpc_byte_buffer_destroy(call->received);
    call->received = NULL;
}

// Appends a slice to the next message, and takes ownership of it.
static inline void martlet_call_append(martlet_call *call, grpc_slice slice) {
    grpc_slice_buffer_add(&call->outgoing.data.raw.slice_buffer, slice);
}

// Adds the time after which the client may retry to the status (gRFC A6). The slice contains so few digits itself.
static inline void martlet_call_set_retry_delay(martlet_call *call, const char *milliseconds) {
    call->trailer.key = grpc_slice_from_static_string("grpc-retry-pushback-ms");
    call->trailer.value = grpc_slice_from_copied_string(milliseconds);
    call->trailer_count = 1;
}

// Writes the operations whose bits are set to `batch`, and returns their number: at most MARTLET_MAX_OPERATIONS.
static inline size_t martlet_call_operations(martlet_call *call, uint32_t operations, grpc_op *batch) {
    size_t count = 0;
    memset(batch, 0, sizeof(grpc_op) * (size_t)__builtin_popcount(operations));
    if (operations & MARTLET_SEND_INITIAL_METADATA) {
        batch[count].op = GRPC_OP_SEND_INITIAL_METADATA;
        batch[count].data.send_initial_metadata.count = call->send_metadata_count;
        batch[count++].data.send_initial_metadata.metadata = call->send_metadata;
    }
    if (operations & MARTLET_SEND_MESSAGE) {
        batch[count].op = GRPC_OP_SEND_MESSAGE;
        batch[count++].data.send_message.send_message = &call->outgoing;
    }
    if (operations & MARTLET_SEND_CLOSE) batch[count++].op = GRPC_OP_SEND_CLOSE_FROM_CLIENT;
    if (operations & MARTLET_SEND_STATUS) {
        batch[count].op = GRPC_OP_SEND_STATUS_FROM_SERVER;
        batch[count].data.send_status_from_server.status = call->status;
        batch[count].data.send_status_from_server.trailing_metadata = &call->trailer;
        batch[count].data.send_status_from_server.trailing_metadata_count = call->trailer_count;
        // An empty text would cost a field in each successful response.
        batch[count++].data.send_status_from_server.status_details =
            GRPC_SLICE_IS_EMPTY(call->status_details) ? NULL : &call->status_details;
    }
    if (operations & MARTLET_RECEIVE_INITIAL_METADATA) {
        batch[count].op = GRPC_OP_RECV_INITIAL_METADATA;
        batch[count++].data.recv_initial_metadata.recv_initial_metadata = &call->metadata;
    }
    if (operations & MARTLET_RECEIVE_MESSAGE) {
        batch[count].op = GRPC_OP_RECV_MESSAGE;
        batch[count++].data.recv_message.recv_message = &call->received;
    }
    if (operations & MARTLET_RECEIVE_CLOSE) {
        batch[count].op = GRPC_OP_RECV_CLOSE_ON_SERVER;
        batch[count++].data.recv_close_on_server.cancelled = &call->cancelled;
    }
    if (operations & MARTLET_RECEIVE_STATUS) {
        batch[count].op = GRPC_OP_RECV_STATUS_ON_CLIENT;
        batch[count].data.recv_status_on_client.trailing_metadata = &call->trailing_metadata;
        batch[count].data.recv_status_on_client.status = &call->status;
        batch[count++].data.recv_status_on_client.status_details = &call->status_details;
    }
    return count;
}

// Starts a batch of the operations whose bits are set.
static inline grpc_call_error martlet_call_start(martlet_call *call, uint32_t operations, void *tag) {
    grpc_op batch[MARTLET_MAX_OPERATIONS];
    size_t count = martlet_call_operations(call, operations, batch);
    return grpc_call_start_batch(call->call, batch, count, tag, NULL);
}

// In CGRPCShim.
struct martlet_completion;
int martlet_execute_batch(void *call, const void *operations, size_t count, struct martlet_completion *completion);

// Starts a batch of the operations whose bits are set, within `martlet_within_core`.
static inline grpc_call_error martlet_call_execute(martlet_call *call, uint32_t operations, void *completion) {
    grpc_op batch[MARTLET_MAX_OPERATIONS];
    size_t count = martlet_call_operations(call, operations, batch);
    return (grpc_call_error)martlet_execute_batch(call->call, batch, count, (struct martlet_completion *)completion);
}

// Requests the next call of a registered method. `reads_first_message` must match the registration.
static inline grpc_call_error martlet_call_request_registered(
    martlet_call *call, grpc_server *server, void *method, int reads_first_message, grpc_completion_queue *queue, void *tag) {
    return grpc_server_request_registered_call(
        server, method, &call->call, &call->deadline, &call->metadata, reads_first_message ? &call->received : NULL, queue,
        queue, tag);
}

// Requests the next call of an unregistered method.
static inline grpc_call_error martlet_call_request_unregistered(
    martlet_call *call, grpc_server *server, grpc_completion_queue *queue, void *tag) {
    return grpc_server_request_call(server, &call->call, &call->details, &call->metadata, queue, queue, tag);
}

// Returns 1 and sets `start` and `length` if a received message is contiguous and not compressed; otherwise returns 0.
static inline int martlet_received_contiguous(grpc_byte_buffer *buffer, const uint8_t **start, size_t *length) {
    if (buffer->type != GRPC_BB_RAW || buffer->data.raw.compression != GRPC_COMPRESS_NONE) return 0;
    grpc_slice_buffer *slices = &buffer->data.raw.slice_buffer;
    if (slices->count > 1) return 0;
    *length = slices->length;
    *start = slices->count ? GRPC_SLICE_START_PTR(slices->slices[0]) : (const uint8_t *)"";
    return 1;
}

// Returns the compression of a received message.
static inline grpc_compression_algorithm martlet_received_compression(const grpc_byte_buffer *buffer) {
    return buffer->data.raw.compression;
}

// Copies a received message into one slice without decompressing it. Returns 0 if it cannot be read.
static inline int martlet_received_copy(grpc_byte_buffer *buffer, grpc_slice *copy) {
    grpc_byte_buffer_reader reader;
    if (!grpc_byte_buffer_reader_init(&reader, buffer)) return 0;
    *copy = grpc_byte_buffer_reader_readall(&reader);
    grpc_byte_buffer_reader_destroy(&reader);
    return 1;
}
