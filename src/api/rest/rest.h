/*
 * rest.h - helpers that the REST handlers share. Internal to api/. query_parameters.c parses parameters and conditional
 * headers, json_body.c parses and writes JSON, and rest_history.c resolves times to revisions.
 */
#ifndef CORACLE_API_REST_REST_H
#define CORACLE_API_REST_REST_H

#include "api/handlers.h"
#include "api/rest/lease_id.h"
#include "base/work.h"
#include "codec/json.h"

/* A page of results ends at the first of three limits: the client's `limit` parameter (at most REST_LIMIT_MAX items),
   REST_PAGE_BYTES_MAX, or a search cost of REST_SEARCH_WORK_MAX (base/work.h). */
#define REST_LIMIT_MAX 10000
#define REST_PAGE_BYTES_MAX (1024u * 1024)
#define REST_SEARCH_WORK_MAX (4u * WORK_STEP_MAX)

/* Returns ERR_OK if the caller may read all keys with this prefix, else an error from kv/users.h. */
enum error rest_check_read_prefix(const struct api_call *call, struct bytes prefix);

/* ---- parameters and conditions; on error, these functions return false and append a message to `why` ---- */

/* Checks that the query has only parameters from the NULL-terminated list `names`, and no duplicates. */
bool rest_check_parameters(const struct http1_request *request, const char *const *names, struct buffer *why);
/* Appends the message for an unknown name, with a spelling suggestion or the list of valid names. `noun` is "field" or
   "parameter"; `names` is NULL-terminated. */
void rest_explain_name(const char *noun, struct bytes name, const char *const *names, struct buffer *why);

/* Appends a percent-decoded parameter to `out`; '+' is a space. A missing parameter appends nothing. */
bool rest_read_text(struct bytes query, const char *name, struct buffer *out, struct buffer *why);

/* Reads a number from 1 to `max`. If the parameter is missing, *out is unchanged. */
bool rest_read_number(struct bytes query, const char *name, int64_t max, int64_t *out, struct buffer *why);
/* Reads "true" or "false". If the parameter is missing, *out is unchanged. */
bool rest_read_flag(struct bytes query, const char *name, bool *out, struct buffer *why);
/* Reads the query parameter "lease". If it is missing, *out is unchanged. */
bool rest_read_lease(struct bytes query, uint64_t *out, struct buffer *why);
/* Reads the query parameter "revision" or "at", which selects the point in history to read. */
bool rest_parse_read_point(const struct api_call *call, struct bytes query, struct api_read_point *out,
                           struct buffer *why);
/* Resolves the requested time or revision. Call it after the read barrier. Errors: ERR_COMPACTED,
   ERR_FUTURE_REVISION. */
enum error rest_resolve_read_point(const struct api *api, const struct api_read_point *past, store_revision *out,
                                   struct buffer *why);
/* Starts a read at the revision or time in call->past. call->finish is called after a read barrier, or immediately if
   the query has serializable=true and this member has applied the revision. */
enum api_wait rest_begin_read(struct api_call *call, struct bytes query);
/* Parses If-Match and If-None-Match. An ETag is the key's modification revision. In a put or delete, each header may
   have only one ETag. In a get, it may have any number. */
bool rest_read_condition(const struct http1_request *request, struct api_condition *out, struct buffer *why);
/* Reads the options of a put: the If-Match and If-None-Match headers, and the parameters `lease` and `ttl`, which
   exclude each other. A field of *lease is 0 if its parameter is missing. */
bool rest_read_put_options(const struct http1_request *request, struct api_condition *condition,
                           struct api_lease *lease, struct buffer *why);
static inline bool rest_has_condition(const struct api_condition *condition)
{
    return condition->match.given || condition->none_match.given;
}

/* ---- leases that a request attaches a key to (rest_lease.c); lease_id.h has the format of an ID ---- */

/*
 * Checks that the lease isn't one that `ttl` has made for a single key. Such a lease is revoked with its last key, which
 * another user of the lease wouldn't expect. Errors:
 *
 *    ERR_BAD_REQUEST       it is such a lease; the message is appended to `why`
 *    ERR_LEASE_NOT_FOUND   this member doesn't have the lease. It may just not have applied the grant yet, so wait for
 *                          API_READ, and check again. Only after that barrier does the error mean that there is none.
 */
enum error rest_check_shareable_lease(const struct api *api, uint64_t id, struct buffer *why);

/* ---- short responses ---- */

/* Responds to an unconditional put with {"revision":…}. */
api_finisher rest_finish_put;
/* Responds to the unconditional delete of one key, with rest_reply_deleted. */
api_finisher rest_finish_delete;
/* Responds with {"deleted":…,"revision":…}. */
enum api_wait rest_reply_deleted(const struct api_call *call, bool deleted, store_revision revision);

/* ---- keys and values in JSON, in the format of json_append_data ---- */

enum rest_field { REST_K, REST_K_BASE64, REST_V, REST_V_BASE64, REST_PREFIX, REST_PREFIX_BASE64, REST_FIELD_COUNT };

/* The texts of the fields, borrowed. The data is NULL if a field is missing. */
struct rest_fields {
    struct bytes texts[REST_FIELD_COUNT];
};
/* Computes the size of the key or value in bytes. Errors: ERR_EMPTY_KEY, ERR_KEY_TOO_LARGE, ERR_TOO_LARGE,
   ERR_BAD_REQUEST. */
enum error rest_key_bytes(const struct rest_fields *fields, size_t *size, struct buffer *why);
enum error rest_value_bytes(const struct api *api, const struct rest_fields *fields, size_t *size, struct buffer *why);
/* The same for a prefix to delete. Errors: those of rest_check_deleted_prefix. */
enum error rest_prefix_bytes(const struct rest_fields *fields, size_t *size, struct buffer *why);
/* Checks the size of a prefix to delete. Errors: ERR_BAD_REQUEST if it is empty, ERR_KEY_TOO_LARGE. */
enum error rest_check_deleted_prefix(size_t size, struct buffer *why);
/* Decodes REST_K, REST_V or REST_PREFIX into `to`, which must be large enough. Error: ERR_BAD_REQUEST. */
enum error rest_field_fill(const struct rest_fields *fields, enum rest_field plain, uint8_t *to, struct buffer *why);
/* Checks that a value is within the configured size limit, and that it fits into a log entry together with a key of the
   maximum size. Error: ERR_TOO_LARGE. */
enum error rest_check_value(const struct api *api, size_t size, struct buffer *why);

/* Appends the field ,"lease":"…" if the record has a lease. */
void rest_write_lease(const struct store_record *record, struct buffer *out);
/* Appends {"k":…,"v":…,"revision":…}, with the lease if there is one. If `without_value` is set, "v" is replaced by
   "v_bytes", the value's size. */
void rest_write_record(const struct store_record *record, bool without_value, struct buffer *out);

/* Appends the field ,"quota":{"keys":…,"bytes":…} with the limits that aren't 0. */
void rest_write_limit(struct key_totals limit, struct buffer *out);

/* ---- JSON request bodies; error messages are appended to `why` ---- */

/* Parses the body. *out belongs to `arena`. Error: ERR_BAD_JSON. */
enum error rest_body_parse(const struct api_call *call, struct bytes text, struct arena *arena, json_t **out,
                           struct buffer *why);
/* Returns ERR_BAD_REQUEST if the object has a field that isn't in the NULL-terminated list `names`. */
enum error rest_body_check_names(json_t *object, const char *const *names, struct buffer *why);
/* Appends a message to `why`, and returns `error`. */
enum error rest_reject(struct buffer *why, enum error error, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Reports that the field `name` must be `what`. Returns ERR_BAD_REQUEST. */
enum error rest_body_reject(const char *name, const char *what, struct buffer *why);
/* Reads a nonnegative integer; 7.0 is accepted as 7. Error: ERR_BAD_REQUEST. */
enum error rest_body_number(const json_t *value, const char *name, int64_t *out, struct buffer *why);

/* The fields of a JSON object that has a key or a value. The strings are borrowed from that JSON object. */
struct rest_item {
    struct rest_fields fields;
    struct bytes op; /* the field "op"; its data is NULL if the field is missing */
    bool has_revision, has_create_revision;
    store_revision revision, create_revision;
    uint64_t lease; /* 0 if the field is missing */
};
/* Parses a JSON object into *out. `names` lists the allowed fields, among those of struct rest_item.
   Error: ERR_BAD_REQUEST. */
enum error rest_body_item(json_t *object, const char *const *names, struct rest_item *out, struct buffer *why);

/* ---- writes with a condition, a TTL or a lease, which may need several proposals ---- */

void rest_write_free(struct rest_write *write); /* `write` may be NULL */

#endif
