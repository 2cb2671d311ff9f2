// Process functions that require _GNU_SOURCE.
#pragma once

// Starts a program in a new process group, with default signal handling and only the standard streams. Returns 0 or an error number.
int martlet_spawn(int *process, char *const *arguments);
