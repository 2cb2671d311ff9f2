// Thread functions that require _GNU_SOURCE.
#pragma once

// Sets the name of the calling thread for debuggers and ps, at most 15 bytes. Returns 0 or an error number.
int martlet_name_thread(const char *name);
