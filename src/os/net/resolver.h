/*
 * resolver.h - looks up host names with getaddrinfo(3), without blocking the loop.
 *
 * A lookup can hang for minutes, and can't be canceled. libuv runs only two at once, so two names that no server responds
 * for, such as those of pods that don't exist, would block all others. Here each name gets its own thread, and queries
 * for the same name share it.
 */
#ifndef CORACLE_OS_NET_RESOLVER_H
#define CORACLE_OS_NET_RESOLVER_H

#include <netdb.h>
#include <sys/queue.h>
#include <uv.h>

/* The lookups in progress. Zero-initialize it. */
LIST_HEAD(resolver, name_lookup);

struct name_query {
    /* Called on the loop, with the results of getaddrinfo. `found` is borrowed. */
    void (*done)(void *user, int status, const struct addrinfo *found);
    void *user;
    LIST_ENTRY(name_query) in_lookup;
};

/* `query` is borrowed until it is done or canceled. libuv's pool must be running (os/thread.h): it stands in if no thread
   can be started. */
void resolver_submit(struct resolver *resolver, uv_loop_t *loop, const char *host, struct name_query *query);
void resolver_cancel(struct name_query *query);
/* Leaves the lookups to finish by themselves. All queries must be canceled first. */
void resolver_free(struct resolver *resolver);

#endif
