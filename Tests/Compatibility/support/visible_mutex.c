// Shows ThreadSanitizer how a contended `Mutex` of Swift changes its owner, which happens in the kernel. Scripts/test-sanitizers links
// these functions into the server, where they replace and call those of the Synchronization library.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <sanitizer/tsan_interface.h>

#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"
#define METHOD __attribute__((swiftcall))
#define SELF __attribute__((swift_context))

METHOD void lock(unsigned thread, SELF void *mutex) __asm__(LOCK);
METHOD void unlock(SELF void *mutex) __asm__(UNLOCK);

METHOD void lock(unsigned thread, SELF void *mutex) {
    ((__typeof__(&lock))dlsym(RTLD_NEXT, LOCK))(thread, mutex);
    __tsan_acquire(mutex);
}

METHOD void unlock(SELF void *mutex) {
    __tsan_release(mutex);
    ((__typeof__(&unlock))dlsym(RTLD_NEXT, UNLOCK))(mutex);
}
