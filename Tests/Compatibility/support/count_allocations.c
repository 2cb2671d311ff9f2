// Counts the allocations of a program that loads this library with LD_PRELOAD, in the first eight bytes of the file ALLOCATION_COUNT.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>

// The allocator's own function. A successful `dlsym` allocates nothing.
#define NEXT(name) ((__typeof__(name) *)dlsym(RTLD_NEXT, #name))

static _Atomic uint64_t early_count, *count = &early_count;

__attribute__((constructor)) static void map_count(void) {
    count = mmap(NULL, sizeof(*count), PROT_READ | PROT_WRITE, MAP_SHARED, open(getenv("ALLOCATION_COUNT"), O_RDWR), 0);
}

void *malloc(size_t size) { return ++*count, NEXT(malloc)(size); }
void *calloc(size_t number, size_t size) { return ++*count, NEXT(calloc)(number, size); }
void *realloc(void *memory, size_t size) { return ++*count, NEXT(realloc)(memory, size); }
