// Settings of jemalloc, the allocator of the server's release build.
#pragma once

// Starts the thread that returns free pages to the system. If that fails, the threads that allocate return them.
void martlet_start_returning_memory(void);
