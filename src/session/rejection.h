/*
 * rejection.h - explains errors about users, roles, permissions and changes of members. The sentences name the user and
 * the keys, and say what to do.
 */
#ifndef CORACLE_SESSION_REJECTION_H
#define CORACLE_SESSION_REJECTION_H

#include "base/error.h"
#include "client/methods.h"
#include "session/session_options.h"

/*
 * Appends a sentence for `error`, with which a server rejected the `request` of `who`. `request` is NULL if it isn't
 * known, and must then be about something other than keys. Returns false if the error is about something else.
 */
bool rejection_explain(enum error error, const struct credentials *who, enum client_method method,
                       const ProtobufCMessage *request, struct buffer *out);

/* Appends a range in words, such as "keys that begin with "config/"". `end` is as in requests. Control characters are
   written as \x0a. */
void rejection_append_range(struct bytes key, struct bytes end, struct buffer *out);

#endif
