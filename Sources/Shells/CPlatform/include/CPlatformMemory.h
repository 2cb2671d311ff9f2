// Settings of the C library's allocator.
#pragma once

#include <stddef.h>

// Allocates blocks of up to `byte_count` bytes from previously freed memory, and keeps up to `byte_count` free bytes at
// the end of each heap instead of returning them to the system. Returns 0, or -1 if the C library rejects the setting.
int martlet_keep_freed_memory(size_t byte_count);

// Merges small free blocks with their neighbors at once, unless they fit into the cache of their thread.
void martlet_disable_fast_bins(void);

// Returns the free pages of all heaps to the system. Each heap is locked in turn.
void martlet_return_freed_memory(void);
