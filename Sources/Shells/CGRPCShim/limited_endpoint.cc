#include <absl/strings/string_view.h>
#include <grpc/grpc_security.h>
#include <grpc/slice.h>
#include <grpc/slice_buffer.h>
#include <poll.h>

#include <algorithm>
#include <atomic>
#include <string>

#include "CGRPCShim.h"
#include "core_types.h"

// Limits the input of client connections before the gRPC core parses it, and divides long writes into chunks.
//
// The core creates the HTTP/2 transport of a connection with `grpc_create_chttp2_transport`. The linker directs these calls to
// the function below (`--wrap` in Package.swift). It wraps the connection's endpoint, which
// is above TLS, and calls the original function. The declarations are those of gRPC 1.51 (`src/core/lib/iomgr/endpoint.h`,
// `src/core/ext/transport/chttp2/transport/chttp2_transport.h`).

struct grpc_endpoint;
struct grpc_transport;

struct EndpointFunctions {
    void (*read)(grpc_endpoint *, grpc_slice_buffer *, CoreClosure *, bool is_urgent, int min_progress);
    void (*write)(grpc_endpoint *, grpc_slice_buffer *, CoreClosure *, void *argument, int max_frame_size);
    void (*add_to_pollset)(grpc_endpoint *, void *pollset);
    void (*add_to_pollset_set)(grpc_endpoint *, void *pollsets);
    void (*delete_from_pollset_set)(grpc_endpoint *, void *pollsets);
    void (*shutdown)(grpc_endpoint *, uintptr_t *error);
    void (*destroy)(grpc_endpoint *);
    absl::string_view (*get_peer)(grpc_endpoint *);
    absl::string_view (*get_local_address)(grpc_endpoint *);
    int (*get_descriptor)(grpc_endpoint *);
    bool (*can_track_errors)(grpc_endpoint *);
};

struct grpc_endpoint {
    const EndpointFunctions *functions;
};

namespace grpc_core {
class ChannelArgs {
public:
    void *GetVoidPointer(absl::string_view name) const;
};
}  // namespace grpc_core

/// An endpoint that forwards input to the core only as far as its limiter admits it.
///
/// The core has at most one outstanding read, and destroys an endpoint only when it has none. A paused endpoint has an
/// outstanding read, so it exists until it is resumed. The same applies to writes.
struct martlet_endpoint : grpc_endpoint {
    grpc_endpoint *inner;
    const martlet_input_limiter *limiter;
    /// The limiter's state for this connection.
    void *connection;
    std::atomic<uint32_t> write_count;
    /// Whether the connection has ended. The held input is then the last.
    bool is_finished;
    /// Input that was received but not admitted yet.
    grpc_slice_buffer held;
    /// The core's outstanding read.
    grpc_slice_buffer *buffer;
    CoreClosure *completion;
    /// Called by the inner endpoint when input has arrived.
    CoreClosure arrival;
    /// The core's outstanding write, if it is long.
    struct {
        grpc_slice_buffer *rest;
        CoreClosure *completion;
        int max_frame_size;
        /// The part that the inner endpoint writes, and the closure that it calls afterwards.
        grpc_slice_buffer chunk;
        CoreClosure written;
    } output;
};

namespace {

constexpr uintptr_t success = 0;
constexpr uintptr_t unavailable = 14 << 2;
/// Maximum length of a write in bytes. Encrypting and sending it takes about a quarter of a millisecond.
constexpr size_t chunk_length = 384 << 10;

/// Returns the endpoint in a call from the core.
martlet_endpoint *limited(void *endpoint) {
    take_from_core(endpoint);
    return static_cast<martlet_endpoint *>(endpoint);
}

/// Returns the wrapped endpoint for a call, after which another thread may continue with this one.
grpc_endpoint *leave(martlet_endpoint *endpoint) {
    grpc_endpoint *inner = endpoint->inner;
    hand_to_core(endpoint);
    return inner;
}

/// Completes a read or write of the core. The endpoint may have been destroyed when this function returns.
void complete(martlet_endpoint *endpoint, CoreClosure *completion, uintptr_t status) {
    auto *function = completion->function;
    void *argument = completion->argument;
    hand_to_core(endpoint);
    function(argument, &status);
}

void complete_read(martlet_endpoint *endpoint, uintptr_t status) { complete(endpoint, endpoint->completion, status); }

/// Returns how many bytes of the input may be forwarded, or -1 if the connection must be closed.
ptrdiff_t admitted_count(martlet_endpoint *endpoint, const grpc_slice_buffer *input) {
    size_t total = 0;
    uint32_t write_count = endpoint->write_count.exchange(0, std::memory_order_relaxed);
    for (size_t index = 0; index < input->count; index++) {
        const grpc_slice &slice = input->slices[index];
        size_t length = GRPC_SLICE_LENGTH(slice);
        ptrdiff_t count =
            endpoint->limiter->admit(endpoint->connection, GRPC_SLICE_START_PTR(slice), length, write_count);
        if (count < 0) return -1;
        total += static_cast<size_t>(count);
        if (static_cast<size_t>(count) < length) break;
        write_count = 0;
    }
    return static_cast<ptrdiff_t>(total);
}

void forward_held(martlet_endpoint *endpoint);

/// Ends the connection. The limiter may end its streams first.
void finish(martlet_endpoint *endpoint) {
    if (!endpoint->is_finished) {
        endpoint->is_finished = true;
        grpc_slice_buffer_reset_and_unref(&endpoint->held);
        endpoint->limiter->finish(endpoint->connection, endpoint);
        if (endpoint->held.length > 0) {
            forward_held(endpoint);
            return;
        }
    }
    // The socket's own error has a status and several texts, which the core would encode and decode for each stream.
    complete_read(endpoint, unavailable);
}

/// Forwards the admitted part of the held input, or pauses the connection if there is none.
void forward_held(martlet_endpoint *endpoint) {
    ptrdiff_t count = admitted_count(endpoint, &endpoint->held);
    if (count == 0) {
        if (!endpoint->limiter->pause(endpoint->connection, endpoint)) finish(endpoint);
        return;
    }
    if (count < 0) {
        complete_read(endpoint, unavailable);
        return;
    }
    grpc_slice_buffer_move_first(&endpoint->held, static_cast<size_t>(count), endpoint->buffer);
    complete_read(endpoint, success);
}

void input_arrived(void *argument, uintptr_t *error) {
    martlet_endpoint *endpoint = limited(argument);
    if (*error != success) {
        finish(endpoint);
        return;
    }
    ptrdiff_t count = admitted_count(endpoint, endpoint->buffer);
    if (count >= 0 && static_cast<size_t>(count) == endpoint->buffer->length) {
        complete_read(endpoint, success);
        return;
    }
    grpc_slice_buffer_swap(endpoint->buffer, &endpoint->held);
    if (count > 0) grpc_slice_buffer_move_first(&endpoint->held, static_cast<size_t>(count), endpoint->buffer);
    if (count != 0) {
        complete_read(endpoint, count > 0 ? success : unavailable);
    } else if (!endpoint->limiter->pause(endpoint->connection, endpoint)) {
        finish(endpoint);
    }
}

void read(
    grpc_endpoint *self, grpc_slice_buffer *buffer, CoreClosure *completion, bool is_urgent, int min_progress) {
    martlet_endpoint *endpoint = limited(self);
    endpoint->buffer = buffer;
    endpoint->completion = completion;
    if (endpoint->held.length > 0) {
        forward_held(endpoint);
        return;
    }
    if (endpoint->is_finished) {
        complete_read(endpoint, unavailable);
        return;
    }
    endpoint->arrival = {};
    endpoint->arrival.function = input_arrived;
    endpoint->arrival.argument = endpoint;
    grpc_endpoint *inner = leave(endpoint);
    inner->functions->read(inner, buffer, &endpoint->arrival, is_urgent, min_progress);
}

void chunk_written(void *argument, uintptr_t *error) {
    martlet_endpoint *endpoint = limited(argument);
    auto &output = endpoint->output;
    grpc_slice_buffer_reset_and_unref(&output.chunk);
    bool is_complete = output.rest->length == 0;
    if (*error == success && !is_complete && endpoint->limiter->pause_output(endpoint->connection, endpoint)) return;
    complete(endpoint, output.completion, *error == success && is_complete ? success : unavailable);
}

void write_chunk(void *argument) {
    martlet_endpoint *endpoint = limited(argument);
    auto &output = endpoint->output;
    endpoint->write_count.fetch_add(1, std::memory_order_relaxed);
    grpc_slice_buffer_move_first(output.rest, std::min(chunk_length, output.rest->length), &output.chunk);
    output.written = {};
    output.written.function = chunk_written;
    output.written.argument = endpoint;
    int max_frame_size = output.max_frame_size;
    grpc_endpoint *inner = leave(endpoint);
    inner->functions->write(inner, &output.chunk, &output.written, nullptr, max_frame_size);
}

void write(grpc_endpoint *self, grpc_slice_buffer *buffer, CoreClosure *completion, void *argument, int max_frame_size) {
    martlet_endpoint *endpoint = limited(self);
    // An argument requests timestamps for the whole write.
    if (buffer->length <= chunk_length || argument) {
        endpoint->write_count.fetch_add(1, std::memory_order_relaxed);
        grpc_endpoint *inner = leave(endpoint);
        inner->functions->write(inner, buffer, completion, argument, max_frame_size);
        return;
    }
    endpoint->output.rest = buffer;
    endpoint->output.completion = completion;
    endpoint->output.max_frame_size = max_frame_size;
    write_chunk(endpoint);
}

void destroy(grpc_endpoint *self) {
    martlet_endpoint *endpoint = limited(self);
    endpoint->limiter->close(endpoint->connection);
    endpoint->inner->functions->destroy(endpoint->inner);
    grpc_slice_buffer_destroy(&endpoint->held);
    grpc_slice_buffer_destroy(&endpoint->output.chunk);
    delete endpoint;
}

template <auto Function, typename... Arguments>
auto forward(grpc_endpoint *self, Arguments... arguments) {
    grpc_endpoint *inner = leave(limited(self));
    return (inner->functions->*Function)(inner, arguments...);
}

const EndpointFunctions limited_functions = {
    read,
    write,
    forward<&EndpointFunctions::add_to_pollset, void *>,
    forward<&EndpointFunctions::add_to_pollset_set, void *>,
    forward<&EndpointFunctions::delete_from_pollset_set, void *>,
    forward<&EndpointFunctions::shutdown, uintptr_t *>,
    destroy,
    forward<&EndpointFunctions::get_peer>,
    forward<&EndpointFunctions::get_local_address>,
    forward<&EndpointFunctions::get_descriptor>,
    forward<&EndpointFunctions::can_track_errors>,
};

/// Returns the certificates that a TLS client has presented. The argument's name is that of `GRPC_AUTH_CONTEXT_ARG` in gRPC 1.51.
std::string client_certificates(const grpc_core::ChannelArgs &arguments) {
    std::string certificates;
    auto *context = static_cast<const grpc_auth_context *>(arguments.GetVoidPointer("grpc.auth_context"));
    if (!context) return certificates;
    // On a server, OpenSSL's chain does not contain the client's own certificate.
    for (const char *name : {GRPC_X509_PEM_CERT_PROPERTY_NAME, GRPC_X509_PEM_CERT_CHAIN_PROPERTY_NAME}) {
        grpc_auth_property_iterator properties = grpc_auth_context_find_properties_by_name(context, name);
        while (const grpc_auth_property *property = grpc_auth_property_iterator_next(&properties))
            certificates.append(property->value, property->value_length);
    }
    return certificates;
}

grpc_endpoint *limit(
    grpc_endpoint *inner, const martlet_input_limiter *limiter, const grpc_core::ChannelArgs &arguments) {
    auto *endpoint = new martlet_endpoint{};
    endpoint->functions = &limited_functions;
    endpoint->inner = inner;
    endpoint->limiter = limiter;
    endpoint->connection = limiter->open(
        limiter->context, inner->functions->get_descriptor(inner), client_certificates(arguments).c_str());
    grpc_slice_buffer_init(&endpoint->held);
    grpc_slice_buffer_init(&endpoint->output.chunk);
    hand_to_core(endpoint);
    return endpoint;
}

}  // namespace

#define TRANSPORT_FUNCTION "_Z28grpc_create_chttp2_transportRKN9grpc_core11ChannelArgsEP13grpc_endpointb"
using TransportFunction = grpc_transport *(const grpc_core::ChannelArgs &, grpc_endpoint *, bool);
TransportFunction create_transport __asm__("__real_" TRANSPORT_FUNCTION);
TransportFunction create_limited_transport __asm__("__wrap_" TRANSPORT_FUNCTION);

grpc_transport *create_limited_transport(
    const grpc_core::ChannelArgs &arguments, grpc_endpoint *endpoint, bool is_client) {
    if (!is_client) {
        void *limiter = arguments.GetVoidPointer(MARTLET_INPUT_LIMITER_ARGUMENT);
        if (limiter) endpoint = limit(endpoint, static_cast<const martlet_input_limiter *>(limiter), arguments);
    }
    return create_transport(arguments, endpoint, is_client);
}

int martlet_endpoint_has_closed_peer(martlet_endpoint *endpoint) {
    pollfd descriptor = {endpoint->inner->functions->get_descriptor(endpoint->inner), POLLRDHUP, 0};
    return poll(&descriptor, 1, 0) > 0;
}

void martlet_endpoint_replace(martlet_endpoint *endpoint, const uint8_t *bytes, size_t count) {
    grpc_slice_buffer_reset_and_unref(&endpoint->held);
    if (count == 0) return;
    const char *start = reinterpret_cast<const char *>(bytes);
    grpc_slice_buffer_add(&endpoint->held, grpc_slice_from_copied_buffer(start, count));
}

void martlet_endpoint_resume(martlet_endpoint *endpoint) {
    martlet_within_core([](void *context) { forward_held(static_cast<martlet_endpoint *>(context)); }, endpoint);
}

void martlet_endpoint_resume_output(martlet_endpoint *endpoint) { martlet_within_core(write_chunk, endpoint); }
