/*
 * wait_for_ready.h - how long a member that can't serve lets a request of the etcd interface wait. It has no state.
 *
 * A quick rejection sends a client to another member. But etcd lets a request wait until it times out, and a client may
 * rely on that: it may give up at the first error, or retry without a pause. So only the clients that are known to
 * retry are rejected at once (known_clients.h). In gRPC's terms, their requests *fail fast*, and those of the others
 * *wait for ready*. These wait as they would during an election: in the replog, or here if the member has no data to
 * start them with. A serializable read needs neither.
 */
#ifndef CORACLE_SERVER_WAIT_FOR_READY_H
#define CORACLE_SERVER_WAIT_FOR_READY_H

#include "api/etcd/etcd.h"
#include "server/known_clients.h"

/* Returns true if the member can't serve now, but will once it is back in touch with the others. */
bool wait_for_ready_applies(const struct api *api);

/* Returns for how long after its arrival a call is held before it starts, as things stand: from 0 to TIME_NS_NEVER.
   `timeout` is the default of requests. A watch has no timeout in etcd, and its client might never open another one,
   so it also waits for as long as the member needs to catch up. */
time_ns wait_for_ready_hold_time(const struct api *api, const struct etcd_method *method, client_traits traits,
                                 time_ns timeout);

#endif
