// Functions of the system's DNS resolver.
#pragma once

// Looks up the records of a type, with the search list of resolv.conf. Returns the length of the response, which is at
// most `capacity`, or -1 with the resolver's error number (HOST_NOT_FOUND, TRY_AGAIN, NO_RECOVERY, NO_DATA).
int martlet_query_names(const char *name, int type, unsigned char *response, int capacity, int *error);

// Looks up the host name of a numeric address. Returns 0, or the error number of getaddrinfo.
int martlet_resolve_address(const char *address, char *host, int capacity);
