/*
 * handlers.h - the handlers of HTTP routes, and the helpers that write their responses. Internal to api/.
 */
#ifndef CORACLE_API_HANDLERS_H
#define CORACLE_API_HANDLERS_H

#include "api/api.h"

/* Returns the replog's current status. The result is valid until the status is next refreshed, for example by this
   function. */
const struct replog_status *api_log(const struct api *api);
/* Returns the replicated alarms, plus local ones: this member's disk or memory is full, its state has diverged, or the
   memory of others blocks writes. A local alarm clears when its cause does. */
struct alarms api_alarms(const struct api *api);

/* Starts handling a request for one route (api/routes.c). Returns the same values as api_begin. */
typedef enum api_wait api_handler(struct api_call *call, const struct http1_request *request);

api_handler api_put;                                           /* rest/rest_key.c: POST /v1/data */
api_handler api_list, api_delete_prefix;                       /* rest/rest_list.c: /v1/data */
api_handler api_get_key, api_put_key, api_delete_key;          /* rest/rest_key.c: /v1/data/{key} */
api_handler api_history;                                       /* rest/rest_history.c */
api_handler api_txn;                                           /* rest/rest_txn.c */
api_handler api_lease_grant;                                   /* rest/rest_lease.c: /v1/leases */
api_handler api_lease_request;                                 /* rest/rest_lease.c: /v1/leases/{id} */
api_handler api_lock_acquire, api_lock_show, api_lock_release; /* rest/rest_lock.c */
api_handler api_audit;                                         /* rest/rest_history.c */
api_handler api_watch;                                         /* rest/rest_watch.c */
api_handler api_cluster, api_version;                          /* cluster_status.c */
api_handler api_members, api_member_add;                       /* rest/rest_members.c: /v1/cluster/members */
api_handler api_member_change;                                 /* rest/rest_members.c: /v1/cluster/members/{member} */
api_handler api_upgrade;                                       /* rest/rest_members.c: /v1/cluster/upgrade */
api_handler api_snapshot;                                      /* rest/rest_backups.c */
api_handler api_backups, api_backups_forget;                   /* rest/rest_backups.c */
api_handler api_quotas, api_quota_change;                      /* rest/rest_quotas.c */
api_handler api_openapi, api_console, api_root;                /* embedded_files.c */
api_handler api_health, api_livez, api_readyz;                 /* health.c */
/* Returns the name of a check below API_HEALTH_CHECK_COUNT, or NULL if /livez (`live`) or /readyz doesn't have it. */
const char *api_health_check_name(uint32_t check, bool live);
api_handler api_diagnostics; /* cluster_status.c */
api_handler api_load;        /* load_report.c */
api_handler api_usage;       /* usage_report.c */
api_handler api_metrics;     /* metrics.c */

/* Returns the rest of the request's path after `root`. The path must start with `root`. */
static inline struct bytes api_path_below(const struct http1_request *request, const char *root)
{
    return bytes_of(request->path.data + strlen(root), request->path.size - strlen(root));
}

/* Appends the fields "runs_as_etcd", "admission" and "members" to a JSON object that has other fields already. */
void api_write_members(const struct api *api, struct buffer *out);

/* Returns the client URLs that `member` has advertised since this node started. If it has advertised none, returns its
   URLs from the replicated configuration. Call api.refresh_member and api.refresh_log first. */
const struct member_urls *api_client_urls(const struct api_host *host, const struct configured_member *member);

/* If the request accepts an event stream and `error` is transient, responds with status 200 and a stream that only
   names the error, and returns true. This makes a browser's EventSource retry: it gives up after an error status, but
   reconnects when a stream closes. */
bool api_watch_ask_to_reconnect(const struct api_call *call, const struct http1_request *request, enum error error);

/*
 * ---- writing responses: JSON, plain text and errors ----
 */

#define API_JSON "application/json"
#define API_TEXT "text/plain; charset=utf-8"

/* Appends only the response header, marked to close the connection unless keep-alive is on. The caller appends the body
   to call->out. */
void api_reply_head(const struct api_call *call, const struct http_response *response);
/* Appends a complete response: the header and the body. The header is written as by api_reply_head, with the length of
   `body`. Returns API_DONE. */
enum api_wait api_reply(const struct api_call *call, const struct http_response *response, struct bytes body);
/* Like api_reply, but frees `body`. */
enum api_wait api_reply_buffer(const struct api_call *call, const struct http_response *response, struct buffer *body);
/* Responds with the JSON in `body`, plus a newline for readability in a terminal. Frees `body`, and returns
   API_DONE. */
enum api_wait api_reply_json(const struct api_call *call, struct buffer *body);
/* Sets call->link to what precedes a route's path in a link: the path below which a reverse proxy serves this node, if the
   request names a valid one in X-Forwarded-Prefix, and otherwise nothing. The header needs no trust, because it changes
   only the response to its own request, and never the link's host. */
void api_begin_link(struct api_call *call, const struct http1_request *request);

/* Responds with an error whose message is `why`. If `why` is NULL or empty, uses error_text and generic advice. Frees
   `why`, and returns API_DONE. The first function also counts a request or key that is too large as a rejection. */
enum api_wait api_fail(const struct api_call *call, enum error error, struct buffer *why);
enum api_wait api_fail_uncounted(const struct api_call *call, enum error error, struct buffer *why);
/* The parts of api_fail_uncounted, for a streamed response. The first counts the error and appends the body. The second
   only appends a body. */
void api_describe_error(const struct api_call *call, enum error error, struct buffer *why, struct buffer *body);
void api_append_error(enum error error, struct bytes message, struct buffer *body);
/* Responds with the error of a put or a transaction, and with the message that the result may carry. */
enum api_wait api_fail_write(const struct api_call *call, const struct kv_result *result);
/* Responds with ERR_BAD_METHOD. `allow` lists the methods that the path supports. */
enum api_wait api_fail_method(const struct api_call *call, const char *allow);

/* Begins the next object of a list with its key, in responses that the CLI parses. The CLI can't parse strings with a
   NUL byte, so such a key is written as base64, too. */
void api_begin_key_object(struct buffer *out, struct bytes key);

#endif
