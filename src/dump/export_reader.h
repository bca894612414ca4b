/*
 * export_reader.h - reads what an export consists of: the keys below a prefix, at one revision.
 *
 * Keys are read in pages, so memory doesn't grow with their number. Only the etcd API is used.
 */
#ifndef CORACLE_DUMP_EXPORT_READER_H
#define CORACLE_DUMP_EXPORT_READER_H

#include "client/blocking/key_pages.h"

/* All pointers are borrowed. */
struct export_source {
    struct session *session;
    struct archived_keys *archived; /* if not NULL, it is read instead of the cluster */
    struct bytes prefix;
    bool includes_leased;            /* otherwise keys with a lease are left out */
    store_revision revision;         /* 0 for the cluster's current one */
    const struct observer *observer; /* gets the progress; may be NULL */
};

enum export_outcome {
    EXPORT_OK,
    EXPORT_READ_FAILED,    /* a request has failed, or a signal has arrived; the session has the reason */
    EXPORT_REPLACED,       /* the pages came from different clusters */
    EXPORT_EMPTY,          /* there is no key to export, or none with a lease where one is required */
    EXPORT_BAD_KEYS,       /* some keys can't be paths */
    EXPORT_WRITE_FAILED,   /* the visitor, or another step that writes files, has failed */
    EXPORT_CHECK_FAILED,   /* the user's check has rejected the files */
    EXPORT_CHECK_LITTERED, /* the same, and it has left files of its own, so their directory stays */
};

/* The caller zeroes it before the first use, and frees `problem`. */
struct export_result {
    store_revision revision;
    uint64_t cluster_id;
    uint64_t key_count, leased_count; /* the keys that are exported, and those that are left out */
    bool has_leased;                  /* an exported key has a lease */
    struct buffer problem;            /* the message for each failure but EXPORT_READ_FAILED; may have several lines */
};

/* `name` and `value` are valid during the call. `result` has the revision, and counts the keys before this one. To stop
   the export, append the reason to its `problem`, and return false. */
typedef bool export_visitor(void *user, struct bytes name, struct bytes value, struct export_result *result);

/* Visits each key in ascending order, with the whole key as its name. `phase` labels the progress. */
enum export_outcome export_read_keys(const struct export_source *source, const char *phase, export_visitor *visit,
                                     void *user, struct export_result *result);

/* Like export_read_keys, but the name is the key without the prefix, and is a valid path (key_paths.h). After a key
   that can't be a path, nothing more is visited. The remaining keys are only checked, so that one message names all. */
enum export_outcome export_read_files(const struct export_source *source, const char *phase, export_visitor *visit,
                                      void *user, struct export_result *result);

#endif
