/*
 * response_check.h - validates a server's responses before a CLI command uses them.
 *
 * The server may be buggy, another product, or hostile. Every response of a session passes through here, so commands
 * can rely on these rules without checking them again:
 *
 *     headers    Responses to Range, Txn, HashKV and Watch (unless canceled) have a header.
 *                call_try_request handles a missing header in other responses.
 *     revisions  Adding 1 to a revision doesn't overflow.
 *     keys       A returned key is nonempty, and within the requested range. Keys are ascending if that order was
 *                requested, and a page with `more` set is nonempty, so pagination makes progress.
 *     events     Each event is a put or a deletion, and has its key-value pair.
 *     TTLs       Each TTL fits into time_ns, and a granted TTL is positive.
 *     text       Member names, URLs, versions and reasons have no control characters; see utf8_sanitize.
 *
 * Keys, values, users and roles are data, and aren't modified.
 */
#ifndef CORACLE_CLIENT_BLOCKING_RESPONSE_CHECK_H
#define CORACLE_CLIENT_BLOCKING_RESPONSE_CHECK_H

#include "client/methods.h"
#include "codec/json.h"

/* Returns NULL if the response is valid, or a static description of the problem. Sanitizes the text fields of
   `response` in place. `request` is the request that was sent; for a stream, it is the first request. */
const char *response_check(const ProtobufCMessage *request, ProtobufCMessage *response);

/* Parses the body of a REST response, and sanitizes its strings except for keys and values. The tree belongs to
   `arena`. Returns NULL unless the body is a JSON object. */
const json_t *response_parse_json(const char *body, struct arena *arena);

#endif
