#pragma once

// The gRPC C core (1.51), with functions for its macros and unions, which Swift cannot import.

// Must be the first header: the core's headers enable GNU extensions, which would change types that Swift imports separately.
#include <sys/select.h>

#include <grpc/byte_buffer.h>
#include <grpc/byte_buffer_reader.h>
#include <grpc/grpc.h>
#include <grpc/grpc_posix.h>
#include <grpc/grpc_security.h>
#include <grpc/slice.h>
#include <grpc/slice_buffer.h>
#include <grpc/support/alloc.h>
#include <grpc/support/log.h>
#include <grpc/support/string_util.h>
#include <grpc/support/time.h>

// Returns the first byte of a slice. The pointer is valid as long as the slice stays at its address, because a small slice
// contains its bytes.
static inline uint8_t *martlet_slice_start(grpc_slice *slice) { return GRPC_SLICE_START_PTR(*slice); }

static inline size_t martlet_slice_length(const grpc_slice *slice) { return GRPC_SLICE_LENGTH(*slice); }

// Returns a slice of any memory that the owner of another slice keeps valid. Both share a reference count.
static inline grpc_slice martlet_slice_sharing(grpc_slice owner, const void *start, size_t length) {
    grpc_slice slice = grpc_slice_ref(owner);
    slice.data.refcounted.bytes = (uint8_t *)start;
    slice.data.refcounted.length = length;
    return slice;
}

static inline grpc_arg martlet_integer_argument(const char *key, int value) {
    grpc_arg argument = {.type = GRPC_ARG_INTEGER, .key = (char *)key};
    argument.value.integer = value;
    return argument;
}

static inline grpc_arg martlet_text_argument(const char *key, const char *value) {
    grpc_arg argument = {.type = GRPC_ARG_STRING, .key = (char *)key};
    argument.value.string = (char *)value;
    return argument;
}

// Converts a time in nanoseconds on CLOCK_MONOTONIC.
static inline gpr_timespec martlet_monotonic_time(uint64_t nanoseconds) {
    gpr_timespec time = {
        .tv_sec = (int64_t)(nanoseconds / 1000000000u),
        .tv_nsec = (int32_t)(nanoseconds % 1000000000u),
        .clock_type = GPR_CLOCK_MONOTONIC};
    return time;
}

static inline uint64_t martlet_monotonic_now(void) {
    gpr_timespec now = gpr_now(GPR_CLOCK_MONOTONIC);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

// Returns a time in nanoseconds on CLOCK_MONOTONIC: UINT64_MAX for the infinite future, 0 for times before the clock's start.
static inline uint64_t martlet_monotonic_nanoseconds(gpr_timespec time) {
    gpr_timespec converted = gpr_convert_clock_type(time, GPR_CLOCK_MONOTONIC);
    if (converted.tv_sec < 0) return 0;
    if ((uint64_t)converted.tv_sec >= UINT64_MAX / 1000000000u) return UINT64_MAX;
    return (uint64_t)converted.tv_sec * 1000000000u + (uint64_t)converted.tv_nsec;
}
