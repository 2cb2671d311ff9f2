#pragma once

#include <stdint.h>

// Types of the gRPC core that its headers do not show, as in gRPC 1.51 (`src/core/lib/iomgr/closure.h`). GRPCCore rejects
// other versions when a server is created.

/// The core's `grpc_closure`: a callback with its argument. The core writes to the first and the fourth member, and in debug
/// builds to some of the others.
struct CoreClosure {
    void *next;
    /// `error` is an `absl::Status`, which is passed by address and may be changed by the callee. 0 is success, `code << 2` an
    /// error without text.
    void (*function)(void *argument, uintptr_t *error);
    void *argument;
    uintptr_t error;
    /// Debian's build uses five.
    uintptr_t others[12];
};

// The core orders the calls of an object across threads, but ThreadSanitizer cannot see its synchronization. These functions
// mark where an object passes to the core, and where it comes back.
#if __has_feature(thread_sanitizer)
#include <sanitizer/tsan_interface.h>
inline void hand_to_core(void *object) { __tsan_release(object); }
inline void take_from_core(void *object) { __tsan_acquire(object); }
#else
inline void hand_to_core(void *) {}
inline void take_from_core(void *) {}
#endif
