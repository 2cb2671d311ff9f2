// The C library's sources of host names.
#pragma once

// Makes `getaddrinfo` use these sources instead of those in nsswitch.conf. Returns 0, or -1 for an invalid list.
int martlet_select_host_modules(const char *modules);
