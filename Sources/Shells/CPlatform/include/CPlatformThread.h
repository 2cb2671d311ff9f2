// Thread functions that require _GNU_SOURCE.
#pragma once

#include <stddef.h>

// Sets the name of the calling thread for debuggers and ps, at most 15 bytes. Returns 0 or an error number.
int martlet_name_thread(const char *name);

// Sets the stack size in bytes of all later threads that choose none. Returns 0 or an error number.
int martlet_set_default_stack_size(size_t size);
