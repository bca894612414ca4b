/*
 * answer_error.h - translates the errors in answers of the etcd interface and of REST to rows of base/error.h, so that
 * the same rules for retries apply everywhere.
 *
 * api/etcd/etcd_error.h does the opposite. If a text means different things for etcd and Coracle, the more careful meaning
 * counts.
 */
#ifndef CORACLE_CLIENT_ANSWER_ERROR_H
#define CORACLE_CLIENT_ANSWER_ERROR_H

#include "base/bytes.h"
#include "base/error.h"
#include "http/grpc.h"

/* An unknown text is translated by its status. */
enum error client_call_error(enum grpc_status status, struct bytes text);

/* Returns the error that a REST answer has in its JSON, and appends its message. Returns ERR_INTERNAL if the answer has
   none, since then another program sent it. */
enum error client_rest_error(struct bytes body, struct buffer *message);

/* Returns the text of a watch's cancel_reason, without the status that etcd may have put before it. */
struct bytes client_cancel_reason(const char *cancel_reason);

/* Returns true if the server did nothing because it no longer accepts the call's token, or because the call had
   none. */
bool client_needs_auth_token(struct bytes text);

#endif
