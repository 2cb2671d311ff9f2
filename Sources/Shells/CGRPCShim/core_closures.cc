#include <assert.h>
#include <grpc/byte_buffer.h>
#include <grpc/grpc.h>
#include <grpc/slice.h>

#include "CGRPCShim.h"
#include "core_types.h"

// Batches that call a function on completion instead of using a completion queue. The core's headers do not declare this
// function; the declaration is that of gRPC 1.51 (`src/core/lib/surface/call.h`). GRPCCore rejects other versions when a server
// is created.

struct grpc_closure;

grpc_call_error grpc_call_start_batch_and_execute(
    grpc_call *call, const grpc_op *operations, size_t count, grpc_closure *closure);

namespace {

static_assert(sizeof(CoreClosure) <= sizeof(martlet_completion::closure), "room for the core's closure");

void completed(void *argument, uintptr_t *error) {
    auto *completion = static_cast<martlet_completion *>(argument);
    take_from_core(completion);
    completion->function(completion->context, completion->tag, *error == 0 ? 1 : 0);
}

}  // namespace

int martlet_execute_batch(void *call, const void *operations, size_t count, martlet_completion *completion) {
    auto *closure = reinterpret_cast<CoreClosure *>(completion->closure);
    *closure = {};
    closure->function = completed;
    closure->argument = completion;
    hand_to_core(completion);
    return static_cast<int>(grpc_call_start_batch_and_execute(
        static_cast<grpc_call *>(call), static_cast<const grpc_op *>(operations), count,
        reinterpret_cast<grpc_closure *>(closure)));
}

namespace {

struct Work {
    void (*body)(void *context);
    void *context;
    bool is_done;
};

void run(void *argument) {
    auto *work = static_cast<Work *>(argument);
    work->body(work->context);
    work->is_done = true;
}

}  // namespace

void martlet_within_core(void (*body)(void *context), void *context) {
    // Batches must start within an "execution context", which collects the core's work until it ends. The core creates one to
    // destroy a message, and calls the owner of the message's bytes within it.
    static char byte;
    Work work = {body, context, false};
    grpc_slice slice = grpc_slice_new_with_user_data(&byte, 1, run, &work);
    grpc_byte_buffer *buffer = grpc_raw_byte_buffer_create(&slice, 1);
    grpc_slice_unref(slice);
    grpc_byte_buffer_destroy(buffer);
    assert(work.is_done);
}
