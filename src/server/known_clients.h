/*
 * known_clients.h - all that the server knows about particular client libraries and programs.
 *
 * The rule: an unknown client gets etcd's behavior. Coracle departs from it only for a client whose retry code has been
 * read and tested, because no list of the clients that would break can be complete. For example, a member that is cut off
 * ends the watches of etcd's Go client, which resumes them at another member. It keeps the watch of a C++ program open,
 * since that might never reopen it.
 *
 * A client is recognized by its request's headers. They prove nothing, so a trait must never grant a permission.
 */
#ifndef CORACLE_SERVER_KNOWN_CLIENTS_H
#define CORACLE_SERVER_KNOWN_CLIENTS_H

#include "http/http1.h"
#include "kv/permissions.h"

enum client_trait {
    /* A member that can't serve rejects the client's requests at once, and ends its watches and keep-alive streams. The
       client tries again, perhaps at another member, or it has asked for the error. All others wait for ready: they get
       no error until their request times out, and their streams stay open (wait_for_ready.h). */
    CLIENT_RETRIES = 1 << 0,
    /* A member that can't serve holds each of its requests until the timeout, even one that it could serve. */
    CLIENT_EXPECTS_TIMEOUT = 1 << 1,
    /* Before its watch is ended, it gets a progress notification that it hasn't asked for, and resumes from there. */
    CLIENT_TAKES_PROGRESS = 1 << 2,
    /* It parses each HTTP chunk as one message, so a member that is short of memory mustn't use smaller chunks. */
    CLIENT_NEEDS_WHOLE_CHUNKS = 1 << 3,
    /* etcd's Go client. It repeats a call after certain errors, elsewhere if it can (failover_check.h). */
    CLIENT_IS_GO = 1 << 4,
    /* Coracle's own client. It understands the error "a witness serves no clients". */
    CLIENT_IS_OWN = 1 << 5,
    /* It has said that it has another endpoint, so a slow member may send it there. */
    CLIENT_HAS_ALTERNATIVE = 1 << 6,
};

/* A mask of enum client_trait. It is 0 for an unknown client. */
typedef unsigned client_traits;

client_traits known_client_traits(const struct http1_header *headers, size_t count);
/* Sets the fields of the caller that tell the API how to treat the client. */
void known_client_describe(client_traits traits, struct caller *caller);

#endif
