/*
 * key_requests.h - builds etcd v3 requests from the arguments of get, put, del and watch, for these commands and for
 * the lines of a transaction.
 *
 * A range is given as KEY, as KEY END, or as KEY with --prefix, --range or --from-key. Requests are allocated in the
 * caller's arena, and borrow the arguments. On invalid arguments, the functions append a message to `problem` and
 * return NULL.
 */
#ifndef CORACLE_CLI_KEYS_KEY_REQUESTS_H
#define CORACLE_CLI_KEYS_KEY_REQUESTS_H

#include "base/options.h"
#include "cli/call.h"

struct range_options {
    bool prefix, from_key;
    const char *end;
    bool as_etcdctl; /* an empty END is then no END; otherwise it is an error */
};

#define PREFIX_ROWS(options)                                                                                           \
    OPT_SWITCH("prefix", &(options)->prefix, "All keys that begin with KEY."),                                         \
        OPT_SWITCH("from-key", &(options)->from_key, "All keys from KEY on.")
#define RANGE_ROW(options) OPT_TEXT("range", &(options)->end, "END", "All keys from KEY up to END, excluding END.")
#define RANGE_ROWS(options) PREFIX_ROWS(options), RANGE_ROW(options)

struct get_options {
    struct range_options range;
    uint64_t limit, revision;
    /* Filters on the create and mod revisions; 0 means no bound. */
    uint64_t created_from, created_to, changed_from, changed_to;
    const char *order, *sort_by, *consistency;
    bool keys_only, count_only;
};

#define REVISION_ROW(flag, field, text)                                                                                \
    OPT_NUMBER((flag), (field), "REVISION", (text), .high = INT64_MAX, .is_signed = true)

#define GET_ROWS(options)                                                                                              \
    RANGE_ROWS(&(options)->range), OPT_SWITCH("keys-only", &(options)->keys_only, "Print only the keys."),             \
        OPT_SWITCH("count-only", &(options)->count_only, "Print only the number of keys."),                            \
        OPT_NUMBER("limit", &(options)->limit, "N", "Return at most N keys. 0 means no limit.", .high = INT64_MAX,     \
                   .is_signed = true),                                                                                 \
        REVISION_ROW("rev", &(options)->revision, "Read the state at this revision. 0 means now."),                    \
        REVISION_ROW("min-create-rev", &(options)->created_from,                                                       \
                     "Only keys that were created at this revision or later."),                                        \
        REVISION_ROW("max-create-rev", &(options)->created_to, "Only keys that were created up to this revision."),    \
        REVISION_ROW("min-mod-rev", &(options)->changed_from, "Only keys last modified at this revision or later."),   \
        REVISION_ROW("max-mod-rev", &(options)->changed_to, "Only keys last modified at this revision or earlier."),   \
        OPT_TEXT("order", &(options)->order, "ASCEND|DESCEND", "Sort order."),                                         \
        OPT_TEXT("sort-by", &(options)->sort_by, "FIELD",                                                              \
                 "Sort by KEY, VERSION, CREATE or MODIFY (revisions), or VALUE."),                                     \
        OPT_TEXT("consistency", &(options)->consistency, "l|s",                                                        \
                 "l: linearizable; s: serializable, which needs no quorum but may return stale data.")

/* *has_unknown_value (may be NULL) is set if --order, --sort-by or --consistency has an unknown value. */
Etcdserverpb__RangeRequest *get_request(const struct get_options *options, const char *const *keys, size_t key_count,
                                        struct arena *arena, struct buffer *problem, bool *has_unknown_value);

struct put_options {
    const char *lease;
    bool previous, ignore_value, ignore_lease;
};

#define PUT_ROWS(options)                                                                                              \
    OPT_TEXT("lease", &(options)->lease, "ID", "Attach the key to this lease (see coracle lease grant)."),             \
        OPT_SWITCH("ignore-value", &(options)->ignore_value, "Keep the value and change only the lease."),             \
        OPT_SWITCH("ignore-lease", &(options)->ignore_lease, "Keep the key's lease. By default a put detaches it."),   \
        OPT_SWITCH("prev-kv", &(options)->previous, "Print the previous version.")

/* For etcdctl, to which the lease 0 is no lease. */
void put_drop_zero_lease(struct put_options *options);
/* `value.data` is NULL if no value was given. */
Etcdserverpb__PutRequest *put_request(const struct put_options *options, const char *key, struct bytes value,
                                      struct arena *arena, struct buffer *problem);

struct del_options {
    struct range_options range;
    bool previous;
};

#define DEL_ROWS(options)                                                                                              \
    RANGE_ROWS(&(options)->range), OPT_SWITCH("prev-kv", &(options)->previous, "Print the previous version.")

Etcdserverpb__DeleteRangeRequest *del_request(const struct del_options *options, const char *const *keys,
                                              size_t key_count, struct arena *arena, struct buffer *problem);

struct watch_flag_values {
    struct range_options range;
    uint64_t revision;
    bool previous, progress;
};

#define WATCH_ROWS(options)                                                                                            \
    PREFIX_ROWS(&(options)->range),                                                                                    \
        REVISION_ROW("rev", &(options)->revision, "Start at this revision, which may be in the past. 0 means now."),   \
        OPT_SWITCH("prev-kv", &(options)->previous, "Print the previous version.")

/* Fills `request`, which the caller has initialized. If key_count is 0, the key range comes from the environment
   variables ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END. */
void watch_request(const struct watch_flag_values *options, const char *const *keys, size_t key_count,
                   struct arena *arena, Etcdserverpb__WatchCreateRequest *request, struct buffer *problem);

/* For etcdctl: rejects an empty key locally, with the error that the server would return. */
void range_check_ctl_key(struct call_run *run, const struct range_options *range);

/* Parses a key range from `keys` and the range flags into *key and *end. On failure, appends a message to `problem` and
   returns false. */
bool range_read(const struct range_options *options, const char *const *keys, size_t key_count, struct arena *arena,
                ProtobufCBinaryData *key, ProtobufCBinaryData *end, struct buffer *problem);

/* Parses a lease ID. A text of up to 16 digits is read as hexadecimal, which is how the commands print IDs. A longer
   text is read as decimal, which is how JSON output has them. Returns false if the text is invalid. */
bool lease_id_read(const char *text, int64_t *out);

#endif
