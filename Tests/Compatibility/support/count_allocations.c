// Counts the allocations of a program that loads this library with LD_PRELOAD, in the first eight bytes of the file ALLOCATION_COUNT.
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>

void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t), *__libc_realloc(void *, size_t);

static _Atomic uint64_t early_count, *count = &early_count;

__attribute__((constructor)) static void map_count(void) {
    count = mmap(NULL, sizeof(*count), PROT_READ | PROT_WRITE, MAP_SHARED, open(getenv("ALLOCATION_COUNT"), O_RDWR), 0);
}

void *malloc(size_t size) { return ++*count, __libc_malloc(size); }
void *calloc(size_t number, size_t size) { return ++*count, __libc_calloc(number, size); }
void *realloc(void *memory, size_t size) { return ++*count, __libc_realloc(memory, size); }
