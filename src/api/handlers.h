/*
 * handlers.h - the handlers of HTTP routes, and the helpers that write their responses. Internal to api/.
 */
#ifndef CORACLE_API_HANDLERS_H
#define CORACLE_API_HANDLERS_H

#include "api/api.h"

/* etcd's clients select features by this version and ETCD_VERSION. /version and /v1/cluster also show Coracle's own
   version. */
#define API_ETCD_CLUSTER_VERSION "3.7"
#define API_ETCD_STORAGE_VERSION API_ETCD_CLUSTER_VERSION ".0"

/* Returns the replog's current status. Valid until the next call. */
const struct replog_status *api_log(const struct api *api);
/* Sets *out to the replicated alarms, plus local ones if this member's disk is full or its state has diverged. A local
   alarm clears when its cause does. */
void api_alarms(const struct api *api, struct alarms *out);

/* Starts handling a request for one route (api/routes.c). Returns the same values as api_begin. */
typedef enum api_wait api_handler(struct api_call *call, const struct http1_request *request);

api_handler api_put;                                  /* rest/put.c: POST /v1/data */
api_handler api_list, api_delete_prefix;              /* rest/list.c: /v1/data */
api_handler api_get_key, api_put_key, api_delete_key; /* rest/key.c: /v1/data/{key} */
api_handler api_history;                              /* rest/history.c */
api_handler api_txn;                                  /* rest/txn.c */
api_handler api_audit;                                /* rest/audit.c */
api_handler api_watch;                                /* rest/watch.c */
api_handler api_cluster, api_version;                 /* cluster.c */
api_handler api_members, api_member_add;              /* rest/members.c: /v1/cluster/members */
api_handler api_member_change;                        /* rest/members.c: /v1/cluster/members/{member} */
api_handler api_upgrade;                              /* rest/members.c: /v1/cluster/upgrade */
api_handler api_snapshot;                             /* rest/snapshot.c */
api_handler api_backups, api_backups_forget;          /* rest/backups.c */
api_handler api_health, api_livez, api_readyz;        /* health.c */
api_handler api_diagnostics;                          /* cluster_health.c */
api_handler api_usage;                                /* usage.c */
api_handler api_console, api_root;                    /* console.c: /console/ and / */
api_handler api_metrics;                              /* metrics.c */

/* Returns the rest of the request's path after `root`. The path must start with `root`. */
static inline struct bytes api_path_below(const struct http1_request *request, const char *root)
{
    return bytes_of(request->path.data + strlen(root), request->path.size - strlen(root));
}

/* Appends the fields "admission" and "members" to a JSON object that has other fields already. */
void api_write_members(const struct api *api, struct buffer *out);

/* Returns the client URLs that the member has advertised since this node started, or else those in the configuration.
   Call api.refresh_member and api.refresh_log first. */
const struct member_urls *api_client_urls(const struct api_host *host, const struct configured_member *member);

/* A browser's EventSource stops after an error status, but reconnects when a stream closes. So if the request accepts
   an event stream and `error` is transient, responds with an empty stream that names the error, and returns true. */
bool api_watch_ask_to_reconnect(const struct api_call *call, const struct http1_request *request, enum error error);

#endif
