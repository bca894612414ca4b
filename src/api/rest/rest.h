/*
 * rest.h - functions that the parts of the REST interface for data share. Internal to api/.
 *
 *     rest/put.c      POST /v1/data          rest/text.c       keys and values in JSON
 *     rest/key.c      /v1/data/{key}         rest/request.c    parameters and conditions; short answers
 *     rest/list.c     GET, DELETE /v1/data   rest/write.c      writes with a condition or a TTL
 *     rest/txn.c      POST /v1/txn           rest/watch.c      GET /v1/watch
 *     rest/body.c     objects in JSON        rest/parameters.c refuses unknown parameters
 *     rest/history.c  GET /v1/history, and reads of the past
 */
#ifndef CORACLE_API_REST_REST_H
#define CORACLE_API_REST_REST_H

#include "api/handlers.h"
#include "base/work.h"
#include "codec/json_parse.h"

/* A page of a list ends at the client's limit, when it has these bytes, or after this work to find its items (base/work.h). */
#define REST_LIMIT_MAX 10000
#define REST_PAGE_BYTES_MAX (1024u * 1024)
#define REST_SEARCH_WORK_MAX (4u * WORK_STEP_MAX)

/* Returns ERR_OK if the caller may read all keys with this prefix, else an error from kv/users.h. */
enum error rest_check_read_prefix(const struct api_call *call, struct bytes prefix);

/* ---- parameters and conditions; on errors these functions return false, with a sentence in `why` ---- */

/* Checks that the query has no other parameters than `names`, which ends with NULL. */
bool rest_check_parameters(const struct http1_request *request, const char *const *names, struct buffer *why);
/* Appends "there is no field "vlaue" here; did you mean "value"?", or lists the names that exist. `noun` is "field" or
   "parameter"; `names` ends with NULL. */
void rest_explain_name(const char *noun, struct bytes name, const char *const *names, struct buffer *why);

/* Appends a parameter to `out`, decoded as in a query, where '+' is a space. The parameter may be missing. */
bool rest_read_text(struct bytes query, const char *name, struct buffer *out, struct buffer *why);
/* Reads a number from 1 to `max`. If the parameter is missing, *out is unchanged. */
bool rest_read_number(struct bytes query, const char *name, int64_t max, int64_t *out, struct buffer *why);
/* Reads "true" or "false". If the parameter is missing, *out is unchanged. */
bool rest_read_flag(struct bytes query, const char *name, bool *out, struct buffer *why);
/* Reads "revision" or "at". */
bool rest_parse_read_point(const struct api_call *call, struct bytes query, struct api_read_point *out,
                           struct buffer *why);
/* Finds the revision that was asked for, after the read barrier. Errors: ERR_COMPACTED, ERR_FUTURE_REVISION. */
enum error rest_resolve_read_point(const struct api *api, const struct api_read_point *past, store_revision *out,
                                   struct buffer *why);
/* Ends the beginning of a read of call->past, which call->finish answers. That happens after a read barrier, or at once
   if the query has serializable=true and this member has the revision. */
enum api_wait rest_begin_read(struct api_call *call, struct bytes query);
/* Reads If-Match and If-None-Match. An ETag is the revision of the key's last change. A write may name one ETag, and a
   get any number of them. */
bool rest_read_condition(const struct http1_request *request, struct api_condition *out, struct buffer *why);
/* Reads the conditions and the TTL, which any put may have. The TTL is 0 if there is none. */
bool rest_read_put_options(const struct http1_request *request, struct api_condition *condition, int64_t *ttl_s,
                           struct buffer *why);
static inline bool rest_has_condition(const struct api_condition *condition)
{
    return condition->match.given || condition->none_match.given;
}

/* ---- short answers ---- */

/* Answers a put without a condition: {"revision":…}. */
api_finisher rest_finish_put;
/* Answers with {"deleted":…,"revision":…}. */
enum api_wait rest_reply_deleted(const struct api_call *call, bool deleted, store_revision revision);

/* ---- keys and values in JSON, as api_field (reply.h) writes them ---- */

enum rest_field { REST_K, REST_K_BASE64, REST_V, REST_V_BASE64, REST_FIELD_COUNT };
extern const char *const rest_field_names[REST_FIELD_COUNT + 1]; /* ended by NULL */

/* The texts of the fields, borrowed. The data is NULL if a field is missing. */
struct rest_fields {
    struct bytes texts[REST_FIELD_COUNT];
};
/* Returns REST_FIELD_COUNT for any other name. */
enum rest_field rest_field_of(struct bytes name);
/* Computes the size of the key or value in bytes. Errors: ERR_EMPTY_KEY, ERR_KEY_TOO_LARGE, ERR_TOO_LARGE,
   ERR_BAD_REQUEST. */
enum error rest_key_bytes(const struct rest_fields *fields, size_t *size, struct buffer *why);
enum error rest_value_bytes(const struct api *api, const struct rest_fields *fields, size_t *size, struct buffer *why);
/* Writes the key (REST_K) or value (REST_V) to `to`, which has room for its size. Error: ERR_BAD_REQUEST. */
enum error rest_field_fill(const struct rest_fields *fields, enum rest_field plain, uint8_t *to, struct buffer *why);
/* Checks a value's size. The limits are the configured one, and the room that an entry has beside the largest key.
   Error: ERR_TOO_LARGE. */
enum error rest_check_value(const struct api *api, size_t size, struct buffer *why);

/* Appends {"k":…,"v":…,"revision":…}, or the same with the size of the value instead. */
void rest_write_record(const struct store_record *record, bool without_value, struct buffer *out);

/* ---- the body, which is a JSON object; problems are appended to `why` ---- */

/* Parses the body. *out belongs to `arena`. Error: ERR_BAD_JSON. */
enum error rest_body_parse(struct bytes text, struct arena *arena, json_t **out, struct buffer *why);
/* Returns ERR_BAD_REQUEST if the object has a member that isn't one of `names`, which end with NULL. */
enum error rest_body_check_names(json_t *object, const char *const *names, struct buffer *why);
/* Reports that the value of the member `name` isn't `what`. Returns ERR_BAD_REQUEST. */
enum error rest_body_reject(const char *name, const char *what, struct buffer *why);
/* Reads a whole number of at least 0. 7.0 is the same number as 7. Error: ERR_BAD_REQUEST. */
enum error rest_body_number(const json_t *value, const char *name, int64_t *out, struct buffer *why);

/* An object with a key or a value. The views last as long as the object. */
struct rest_item {
    struct rest_fields fields;
    struct bytes op; /* NULL data if missing */
    bool has_revision;
    store_revision revision;
};
/* `names` are rest_field_names, and possibly "op" and "revision". Error: ERR_BAD_REQUEST. */
enum error rest_body_item(json_t *object, const char *const *names, struct rest_item *out, struct buffer *why);

/* ---- writes that may take more than one awaited request ---- */

/* Puts the call's key if its condition holds. `ttl_s` is 0 for a key without a TTL. `value` is borrowed. */
enum api_wait rest_put_begin(struct api_call *call, struct bytes value, int64_t ttl_s);
/* Deletes the call's key if its condition holds. */
enum api_wait rest_delete_begin(struct api_call *call);
void rest_write_free(struct rest_write *write);                 /* may be NULL */
size_t rest_write_memory_bytes(const struct rest_write *write); /* likewise */

#endif
