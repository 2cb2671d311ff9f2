// Functions of the system's DNS resolver.
#pragma once

#include <stdbool.h>

// Reads resolv.conf for the next lookup of this thread, including `getaddrinfo`, and overrides its option `edns0`.
void martlet_prepare_resolver(bool uses_edns);

// Returns whether this thread's lookup of a name may have failed because a server rejects EDNS(0). Unless its error
// shows this, the name is queried without the search list, with a timeout of a second; with the option `rotate`, once
// for each server. `martlet_prepare_resolver` must precede the next lookup.
bool martlet_may_reject_edns(const char *name);

// Returns the error of this thread's failed lookup: HOST_NOT_FOUND, TRY_AGAIN, NO_RECOVERY or NO_DATA.
int martlet_resolver_error(void);

// Looks up the records of a type, with the search list of resolv.conf. Returns the length of the response, which is at
// most `capacity`, or -1.
int martlet_query_names(const char *name, int type, unsigned char *response, int capacity);

// Writes the names in the PTR records of a DNS response to `names`, each followed by a zero byte. Returns the number of
// bytes written, which is 0 if the response is malformed.
int martlet_list_pointer_records(const unsigned char *response, int length, char *names, int capacity);
