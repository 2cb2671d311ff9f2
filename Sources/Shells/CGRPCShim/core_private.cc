// All that Martlet uses of the gRPC core's private interface, as declared in gRPC 1.51 below `src/core`. These functions are only
// called, never replaced. `GRPCServer` rejects other versions, and tests the declarations when it starts.

#include <absl/status/status.h>
#include <absl/strings/string_view.h>
#include <absl/synchronization/mutex.h>
#include <grpc/grpc.h>

#include <atomic>
#include <string>

#include "CGRPCShim.h"

struct grpc_pollset;

// lib/transport/transport_impl.h
struct grpc_transport {
    struct Functions {
        size_t stream_size;
        const char *name;
        void *pointers[9];
    } const *functions;
};

// lib/iomgr/closure.h
struct grpc_closure {
    void *next;
    void (*function)(void *argument, absl::Status);
    void *argument;
    uintptr_t error, debugging[5];
};

// lib/iomgr/endpoint.h. The core knows only the first member.
struct grpc_endpoint {
    struct Functions {
        void (*read)(grpc_endpoint *, grpc_slice_buffer *, grpc_closure *, bool is_urgent, int min_progress);
        void (*write)(grpc_endpoint *, grpc_slice_buffer *, grpc_closure *, void *argument, int max_frame_size);
        void (*change_pollsets[3])(grpc_endpoint *, void *);
        void (*shutdown)(grpc_endpoint *, absl::Status);
        void (*destroy)(grpc_endpoint *);
        absl::string_view (*peer)(grpc_endpoint *), (*local_address)(grpc_endpoint *);
        int (*descriptor)(grpc_endpoint *);
        bool (*can_track_errors)(grpc_endpoint *);
    } const *functions;
    martlet_endpoint owner;
    std::string peer;
};

// lib/channel, lib/config/core_configuration.h, lib/surface/server.h
namespace grpc_core {
struct ChannelArgs {
    void *tree[2];
    ~ChannelArgs();
};
struct ChannelArgsPreconditioning {
    ChannelArgs PreconditionChannelArgs(const grpc_channel_args *) const;
};
struct CoreConfiguration {
    static std::atomic<CoreConfiguration *> config_;  // set by `grpc_server_create`
    ChannelArgsPreconditioning first_member;
};
namespace channelz { class SocketNode; }
template <class T> struct RefCountedPtr { T *pointer = nullptr; };
struct Server {
    absl::Status SetupTransport(grpc_transport *, grpc_pollset *, const ChannelArgs &, const RefCountedPtr<channelz::SocketNode> &);
};
}  // namespace grpc_core

// ext/transport/chttp2/transport/chttp2_transport.h, lib/surface/call.h
grpc_transport *grpc_create_chttp2_transport(const grpc_core::ChannelArgs &, grpc_endpoint *, bool is_client);
void grpc_chttp2_transport_start_reading(grpc_transport *, grpc_slice_buffer *, grpc_closure *, grpc_closure *);
grpc_call_error grpc_call_start_batch_and_execute(grpc_call *, const grpc_op *, size_t count, grpc_closure *);

static void ignore(grpc_endpoint *, void *) {}

static const grpc_endpoint::Functions endpoint_functions = {
    [](grpc_endpoint *e, grpc_slice_buffer *slices, grpc_closure *done, bool, int) { e->owner.read(e->owner.context, slices, done); },
    [](grpc_endpoint *e, grpc_slice_buffer *slices, grpc_closure *done, void *, int) { e->owner.write(e->owner.context, slices, done); },
    {ignore, ignore, ignore},
    [](grpc_endpoint *e, absl::Status) { e->owner.shutdown(e->owner.context); },
    [](grpc_endpoint *e) { e->owner.destroy(e->owner.context), delete e; },
    [](grpc_endpoint *e) { return absl::string_view(e->peer); },
    [](grpc_endpoint *) { return absl::string_view(""); },
    [](grpc_endpoint *) { return -1; },
    [](grpc_endpoint *) { return false; }};

const void *martlet_prepare_arguments(const void *arguments) {
    return new auto(grpc_core::CoreConfiguration::config_.load()->first_member.PreconditionChannelArgs(
        static_cast<const grpc_channel_args *>(arguments)));
}

bool martlet_attach_endpoint(void *server, const void *arguments, martlet_endpoint owner, const char *peer) {
    const auto &prepared = *static_cast<const grpc_core::ChannelArgs *>(arguments);
    grpc_transport *transport = grpc_create_chttp2_transport(prepared, new grpc_endpoint{&endpoint_functions, owner, peer}, false);
    // If the name contains "http", the core checks and adds the HTTP fields of each call again, for a tenth of a small call's cost.
    static const auto renamed = [copy = *transport->functions]() mutable { return copy.name = "filtered", copy; }();
    transport->functions = &renamed;
    if (!static_cast<grpc_core::Server *>(server)->SetupTransport(transport, nullptr, prepared, {}).ok()) return false;
    grpc_chttp2_transport_start_reading(transport, nullptr, nullptr, nullptr);
    return true;
}

void martlet_complete_transfer(void *done, bool succeeded) {
    auto *closure = static_cast<grpc_closure *>(done);
    closure->function(closure->argument, succeeded ? absl::OkStatus() : absl::Status(absl::StatusCode::kUnavailable, ""));
}

int martlet_execute_batch(void *call, const void *operations, size_t count, martlet_completion *completion) {
    static_assert(sizeof(grpc_closure) <= sizeof(completion->storage), "room for the closure");
    auto completed = [](void *argument, absl::Status status) { martlet_complete(static_cast<martlet_completion *>(argument), status.ok()); };
    auto *closure = new (completion->storage) grpc_closure{nullptr, completed, completion};
    return grpc_call_start_batch_and_execute(static_cast<grpc_call *>(call), static_cast<const grpc_op *>(operations), count, closure);
}

void martlet_skip_lock_order_checks(void) { absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore); }
