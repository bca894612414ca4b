/*
 * response_check.h - validates what a server sends, before a command sees it.
 *
 * The server may be buggy, another product, or hostile. Every response of a session passes through here, so commands
 * can rely on these rules without checking them again:
 *
 *     headers    Responses to Range, Txn, HashKV and Watch (unless canceled) have one. call_try_request covers the others.
 *     revisions  Adding 1 to a revision doesn't overflow.
 *     keys       A returned key isn't empty, and lies in the requested range. Keys that were requested in ascending
 *                order are, and a page that announces more isn't empty, so paging makes progress.
 *     events     Each one is a put or a deletion, and has its key-value pair.
 *     TTLs       They fit into time_ns, and a granted one is positive.
 *     text       Names of members, URLs, versions and reasons have no control characters; see utf8_sanitize.
 *
 * Keys, values, users and roles are data, and aren't changed.
 */
#ifndef CORACLE_SESSION_RESPONSE_CHECK_H
#define CORACLE_SESSION_RESPONSE_CHECK_H

#include "client/methods.h"
#include "codec/json_parse.h"

/* Returns NULL if the response follows the rules, or else a static text that says what is wrong. Sanitizes the text
   fields of `response` in place. `request` is the call's request, or the first one of a stream. */
const char *response_check(const ProtobufCMessage *request, ProtobufCMessage *response);

/* Parses the body of a REST response, and sanitizes its strings except for keys and values. The tree belongs to
   `arena`. Returns NULL unless the body is a JSON object. */
const json_t *response_parse_json(const char *body, struct arena *arena);

#endif
