/*
 * response_error.h - maps errors in etcd API and REST responses to base/error.h, so that the same retry rules apply to
 * both.
 *
 * api/etcd/etcd_error.h is the inverse mapping. If a message means different things in etcd and Coracle, the more
 * conservative meaning is used.
 */
#ifndef CORACLE_CLIENT_RESPONSE_ERROR_H
#define CORACLE_CLIENT_RESPONSE_ERROR_H

#include "base/bytes.h"
#include "base/error.h"
#include "http/grpc.h"

/* Maps a gRPC error by its message, or by its status if the message is unknown. */
enum error client_call_error(enum grpc_status status, struct bytes text);

/* Returns the error in a REST response body, and appends its message. Returns ERR_INTERNAL if the body has no known
   error code, which suggests that the server isn't Coracle. */
enum error client_rest_error(struct bytes body, struct buffer *message);

/* Returns a watch's cancel_reason without the gRPC status prefix that etcd may add. */
struct bytes client_cancel_reason(const char *cancel_reason);

/* Returns true if the error message means that the call was rejected for a missing, invalid or stale auth token. */
bool client_needs_auth_token(struct bytes text);

#endif
