// Callbacks and execution contexts of the gRPC core, with its public interface only.

#include "CGRPCShim.h"

#include <grpc/byte_buffer.h>
#include <grpc/grpc.h>
#include <grpc/slice.h>
#include <stdlib.h>

void martlet_complete(martlet_completion *completion, bool succeeded) {
    completion->function(completion->context, completion->tag, succeeded);
}

static void functor_ran(grpc_completion_queue_functor *functor, int succeeded) {
    martlet_complete((martlet_completion *)functor, succeeded);
}

void *martlet_queue_tag(martlet_completion *completion) {
    _Static_assert(sizeof(grpc_completion_queue_functor) <= sizeof(completion->storage), "room for the functor");
    *(grpc_completion_queue_functor *)completion = (grpc_completion_queue_functor){.functor_run = functor_ran, .inlineable = 1};
    return completion;
}

static void release(grpc_completion_queue_functor *functor, int succeeded) {
    (void)succeeded;
    free(functor);
}

void *martlet_create_callback_queue(void) {
    // The core links the functor into a list, so each queue needs its own. It frees itself.
    grpc_completion_queue_functor *end = calloc(1, sizeof(*end));
    if (!end) abort();
    *end = (grpc_completion_queue_functor){.functor_run = release, .inlineable = 1};
    return grpc_completion_queue_create_for_callback(end, NULL);
}

typedef struct work {
    grpc_completion_queue_functor functor;
    void (*body)(void *context);
    void *context;
    bool is_done;
} work;

static void run(void *argument) {
    work *pending = argument;
    pending->body(pending->context);
    pending->is_done = true;
}

// The core creates an execution context to destroy a message, and calls the owner of the message's bytes within it.
static void run_within_core(grpc_completion_queue_functor *functor, int succeeded) {
    (void)succeeded;
    static char byte;
    grpc_slice slice = grpc_slice_new_with_user_data(&byte, 1, run, functor);
    grpc_byte_buffer *buffer = grpc_raw_byte_buffer_create(&slice, 1);
    grpc_slice_unref(slice);
    grpc_byte_buffer_destroy(buffer);
}

void martlet_within_core(void *idle_call, void (*body)(void *context), void *context) {
    work pending = {.functor = {.functor_run = run_within_core, .inlineable = 1}, .body = body, .context = context};
    if (idle_call) {
        // The core completes an empty batch at once, within the context in which it runs the callbacks of queues.
        grpc_call_start_batch(idle_call, NULL, 0, &pending.functor, NULL);
    } else {
        run_within_core(&pending.functor, 1);
    }
    if (!pending.is_done) abort();
}
