/*
 * routes.h - maps an HTTP request to its handler, by path and method.
 *
 * The table in routes.c lists the routes. Below /v3/ are etcd's methods as JSON (api/etcd/json_gateway.h).
 *
 * docs/openapi.yaml is the full reference. An unknown parameter is rejected with 400. A key's ETag is its modification
 * revision; If-Match and If-None-Match work for every single-key request. If a get accepts only
 * application/octet-stream, the response is the raw value.
 *
 * A key in a path may contain slashes, raw or encoded. A key or value that isn't UTF-8 is returned as "k_base64" or
 * "v_base64", and may be sent in this form. HEAD works wherever GET does. An error is
 * {"error":{"code":"…","message":"…"}} with the status from base/error.h; 405 has Allow, and 503 and 429 have
 * Retry-After.
 *
 * While authentication is on, api_begin rejects a caller without valid credentials before the route's handler runs,
 * except for health checks, metrics and static pages. A handler checks the user's permissions before it reads a key.
 *
 * CSRF protection: any website can make a browser send requests, even to a node that only the browser's host can reach.
 * So a cross-origin request other than GET, HEAD or OPTIONS is rejected with 403. So is a read below /v1/, since a page
 * can see whether it failed, and thus whether a key exists. Browsers indicate the origin in
 * Sec-Fetch-Site, or else by an Origin that differs from Host. Other clients send neither header.
 * server/host_header_check.c prevents DNS rebinding.
 */
#ifndef CORACLE_API_ROUTES_H
#define CORACLE_API_ROUTES_H

#include "api/api.h"

/* Returns the path of a row of the route table, or NULL past the last row. A test uses it to try every route. */
const char *api_route_path_at(size_t number);

/* Returns true if the path is a health check or /metrics. These paths need no credentials. */
bool api_is_check(struct bytes path);

/* Returns true if the request is for the cluster status, which must work without a quorum. */
bool api_is_status(const struct http1_request *request);

/* Returns the node state that the request's route or method needs (api_check_state). An unknown path needs nothing. */
enum api_needs api_needs_of(const struct http1_request *request);
/* Returns true if api_begin would reject the request only because the node has no replog yet, or hasn't caught up. The
   server then defers the request for a limited time. */
bool api_should_wait(const struct api *api, const struct http1_request *request);

/*
 * Starts handling an HTTP request. Returns what the call waits for, or API_DONE if the response is complete. `request`
 * is borrowed until the function returns.
 *
 * `request` may be only a head (pending_body_bytes). The function then either responds with an error, as it would with the
 * body, or returns API_RECEIVE_BODY. In that case, call it again with the complete request.
 */
enum api_wait api_begin(struct api *api, struct api_call *call, const struct http1_request *request,
                        struct buffer *out);

/* Called instead of api_begin if the request's Host header isn't allowed. Responds with 421, and returns API_DONE. */
enum api_wait api_reject_host(struct api *api, struct api_call *call, const struct http1_request *request,
                              struct buffer *out);

/*
 * Continues a call with the result that it waited for, which may be a server error such as ERR_TIMEOUT or
 * ERR_SHUTTING_DOWN. If the call's log entry was never submitted, frees it. Returns the same values as api_begin.
 */
enum api_wait api_finish(struct api_call *call, const struct kv_result *result, struct buffer *out);

/* Responds with an error to a request that can't be parsed or completed. The connection closes after the response. */
void api_reject(struct api_call *call, enum error error, struct buffer *out);

void api_call_free(struct api_call *call);

#endif
