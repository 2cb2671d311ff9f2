// Settings of jemalloc, the allocator of the server's release build.
#pragma once

// Installs the hooks for mappings and locked pages, and starts the thread that returns free pages to the system.
// Without that thread, pages return only during later allocations, and much more slowly.
void martlet_start_returning_memory(void);
