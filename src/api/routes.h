/*
 * routes.h - which function answers a client's request, by path and method.
 *
 *     POST   /v1/data            {"k":"a","v":"1"} (or "v_base64"); ?ttl=  -> {"revision":2} (200)
 *     GET    /v1/data            ?prefix=&after=&limit=&keys_only=&separator=&revision=
 *                                -> {"revision":2,"data":[…],"next":"/v1/data?…"}
 *     DELETE /v1/data            ?prefix=                                  -> {"deleted":true,"count":2,"revision":3}
 *     GET    /v1/data/{key}      ?revision= ?serializable=true             -> {"k":"a","v":"1"} or 404
 *     PUT    /v1/data/{key}      the body is the value; ?ttl= in seconds   -> {"revision":2}
 *     DELETE /v1/data/{key}                                                -> {"deleted":true,"revision":3} (200)
 *     GET    /v1/watch           changes as they come: server-sent events (?prefix=p or ?key=a, ?from_revision=7)
 *     POST   /v1/txn             {"if":[…],"then":[…],"else":[…]}
 *                                -> {"succeeded":true,"revision":4,"results":[…]}
 *     GET    /v1/usage           ?prefix=&separator=&limit=                -> {"keys":9,"bytes":80,…,"largest":[…]}
 *     GET    /v1/audit           who made the newest revisions through this node; ?from_revision=&to_revision=
 *     POST   /v1/snapshot        makes a snapshot on this node now; once it is complete -> {"index":9,"revision":7}
 *     GET    /v1/cluster         members, leader, term, indexes, who is reachable
 *     /v1/cluster/members        GET, POST; /{member}: PUT, DELETE; /{member}/promote: POST
 *     /v1/backups                GET: the archives and the last backup; DELETE: forgets one (?target, ?last_backup)
 *     /v1/cluster/upgrade        POST: the cluster's release becomes this member's
 *     GET    /health             linearizable (?serializable=true: local) -> {"health":"true","reason":""} or 503
 *     GET    /livez, /readyz     (?verbose, ?exclude=NAME; /livez/NAME)
 *     GET    /version, /metrics
 *     POST   /v3/…               etcd's methods as JSON (api/etcd/json.h)
 *
 * docs/openapi.yaml describes everything in full. A parameter that a path doesn't have is refused with 400. The ETag of
 * a key is the revision of its last change; If-Match and If-None-Match work for every request that reads or changes one
 * key. If a get accepts only application/octet-stream, the answer is the bare value.
 *
 * A key in a path may hold slashes, raw or encoded. A key or value that isn't UTF-8 is returned as "k_base64" or
 * "v_base64", and may be sent in this form. HEAD is answered wherever GET is. An error is
 * {"error":{"code":"…","message":"…"}} with the status of base/error.h; 405 names the methods in Allow, 503 and 429
 * have Retry-After.
 *
 * A page of any website can make a browser send requests, even to a node that only the browser's user can reach. So a
 * request other than GET, HEAD or OPTIONS is refused with 403 if it comes from a page of another origin. Browsers tell
 * this in Sec-Fetch-Site, or else in an Origin that differs from Host. Other clients send neither header. This check
 * doesn't stop DNS rebinding; server/client_host_check.c does.
 */
#ifndef CORACLE_API_ROUTES_H
#define CORACLE_API_ROUTES_H

#include "api/api.h"

/* Returns true if the path is for probes and monitoring, which need no credentials. */
bool api_is_check(struct bytes path);

/* Returns true if the request asks for the node's view of the cluster, which operators need most when there is no quorum. */
bool api_is_status(const struct http1_request *request);

/* Returns what the request's route or method needs (api_check_state). An unknown path needs nothing to be rejected. */
enum api_needs api_needs_of(const struct http1_request *request);
/* Returns true if api_begin would reject the request only because the node has no replog yet, or hasn't caught up. The
   host then holds the request for a while. */
bool api_should_wait(const struct api *api, const struct http1_request *request);

/* Begins a call. `request` is borrowed until the function returns. */
enum api_wait api_begin(struct api *api, struct api_call *call, const struct http1_request *request,
                        struct buffer *out);

/* Called instead of api_begin if the request's Host header isn't allowed. Responds with 421, and returns API_DONE. */
enum api_wait api_reject_host(struct api *api, struct api_call *call, const struct http1_request *request,
                              struct buffer *out);

/*
 * Continues a call that waited, with the replog's result or with an error of the host (ERR_TIMEOUT, ERR_SHUTTING_DOWN,
 * …). If the host refused the call's command, the command is freed. Like api_begin, this function may return something
 * else to wait for, or answer in pieces.
 */
enum api_wait api_finish(struct api_call *call, const struct kv_result *result, struct buffer *out);

/* Answers something that isn't a valid request (a parser's error), or a request that can't be answered as it was begun.
   The connection closes after the answer. */
void api_reject(struct api_call *call, enum error error, struct buffer *out);

void api_call_free(struct api_call *call);
/* Returns the memory that the call holds. O(1). */
size_t api_call_memory_bytes(const struct api_call *call);

#endif
