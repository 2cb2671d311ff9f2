#include "CPlatformMemory.h"

#include <stdbool.h>
#include <stddef.h>

// jemalloc reads these options before the first allocation (jemalloc(3)). `MALLOC_CONF` overrides them.
const char *malloc_conf =
    // Free pages are reused for half a second, by any thread. New pages cost more than filling them.
    "dirty_decay_ms:500,narenas:1,max_background_threads:1,"
    // A small block keeps at most one page, instead of up to seven. `MemoryCeiling` relies on this.
    "slab_sizes:1-1024:1,"
    // The cache of a thread holds the blocks of a hundred calls, at most 11 MB. This saves 3 % of their CPU time.
    "lg_tcache_nslots_mul:6,tcache_gc_incr_bytes:1048576,"
    // The kernel would fill the gaps of a huge page.
    "thp:never";

// Null in a program without jemalloc.
__attribute__((weak)) int mallctl(const char *name, void *old, size_t *old_size, void *value, size_t size);

void martlet_start_returning_memory(void) {
    bool is_enabled = true;
    if (mallctl) mallctl("background_thread", NULL, NULL, &is_enabled, sizeof(is_enabled));
}
