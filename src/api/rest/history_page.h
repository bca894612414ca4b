/*
 * history_page.h - the two forms of a page of GET /v1/history, for the node and for `coracle history`.
 *
 * A page is JSON, unless the request accepts exactly HISTORY_PAGE_PROTOBUF. The command asks for protobuf, because
 * parsing a long history as JSON costs several times as much as producing it. The command uses the JSON form only for
 * the pages that it builds from an archive or a snapshot.
 */
#ifndef CORACLE_API_REST_HISTORY_PAGE_H
#define CORACLE_API_REST_HISTORY_PAGE_H

#include "codec/json.h"
#include "proto/binary.h"
#include "proto/coracle.pb-c.h"

#define HISTORY_PAGE_PROTOBUF "application/x-protobuf"

/* Returns "create", "change" or "delete". */
const char *history_change_op_name(const Coracle__HistoryChange *change);

/* Appends the members of the change's JSON object that follow its key. */
void history_change_append_json(const Coracle__HistoryChange *change, struct buffer *out);
/* Appends `,"NAME":"TIME"`. */
void history_append_json_time(struct buffer *out, const char *name, int64_t time_s);

/* Converts the JSON form. A member that is missing or invalid counts as 0 or empty. The result belongs to `arena`, and
   borrows from `object`. */
Coracle__HistoryPage *history_page_of_json(const json_t *object, struct arena *arena);

/* Reads the protobuf form into `arena`. Returns NULL if it is malformed, or has a time that the calendar lacks. */
Coracle__HistoryPage *history_page_unpack(struct bytes message, struct arena *arena);

#endif
