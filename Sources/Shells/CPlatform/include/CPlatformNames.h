// Functions of the system's DNS resolver.
#pragma once

// Looks up the records of a type, with the search list of resolv.conf. Returns the length of the response, which is at
// most `capacity`, or -1 with the resolver's error number (HOST_NOT_FOUND, TRY_AGAIN, NO_RECOVERY, NO_DATA).
int martlet_query_names(const char *name, int type, unsigned char *response, int capacity, int *error);

// Writes the names in the PTR records of a DNS response to `names`, each followed by a zero byte. Returns the number of
// bytes written, which is 0 if the response is malformed.
int martlet_list_pointer_records(const unsigned char *response, int length, char *names, int capacity);
