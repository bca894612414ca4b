/*
 * patience.h - how a member that can't serve treats each client of the etcd interface. It has no state.
 *
 * A quick rejection sends a client to another member. But etcd holds a request instead, and some retry code relies on
 * that. A member can't know whether a majority exists elsewhere, so it goes by what the client is known to do.
 */
#ifndef CORACLE_SERVER_PATIENCE_H
#define CORACLE_SERVER_PATIENCE_H

#include "api/api.h"

/* Returns true if the headers are those of a library that never reopens a stream (caller.never_resumes). */
bool patience_never_resumes(const struct http1_header *headers, size_t count);
/* Returns true if the new watches of such a library must wait, however long, until the member has its data. */
bool patience_holds_watches(const struct api *api);

/* Returns for how long after its arrival a request to the JSON gateway is held instead of being rejected, as things
   stand: from 0 to TIME_NS_NEVER. It is 0 for other paths. `timeout` is the default of requests. */
time_ns patience_hold_time(const struct api *api, const struct http1_request *request, time_ns timeout);

#endif
