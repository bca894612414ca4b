/*
 * change_file.h - encodes and validates change files and markers (layout.h). No I/O. Integers are little-endian.
 *
 * A change file:
 *
 *     4    magic "CARC"
 *     4    format version: 2, or 1 if release 0.4 wrote it
 *     …    the integer fields of struct change_header, u64 each
 *     32   SHA-256 of the previous change file
 *     4    number of base backups
 *     …    for each: the integer fields of struct base_backup, and the SHA-256 of its object
 *     …    records, as the fields of ChangeRecords in proto/coracle.proto:
 *              1  times of the events that follow: {1: committed after, 2: observed at}
 *              2  an mvccpb.Event, as received from the watch
 *              3  a lease: {1: id, 2: granted TTL in seconds}
 *              4  a nonce, which readers ignore
 *              5  a struct users_span: {1: version, 2: from, 3: until}. Files of releases up to 0.10 have none
 *     32   SHA-256 of all preceding bytes
 *
 * A file is valid if and only if its checksum matches, its fields are within their limits, and its events cover every
 * revision from revision_before + 1 to position.revision, in order.
 *
 * An object changes-N or merged-N-M is a *pack*: the magic "CARZ", the version, a zstd frame (RFC 8878), and the
 * SHA-256 of those bytes. The frame contains change files, each prefixed by its size as a u32. Release 0.4 stored bare
 * change files, and rejects a pack as a newer format.
 *
 * A marker is the magic "CARM", the version, the fields of struct archive_marker, and the SHA-256 of those bytes.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_CHANGE_FILE_H
#define CORACLE_BACKUP_ARCHIVE_CHANGE_FILE_H

#include "backup/archive/layout.h"
#include "base/bytes.h"

/* The size limit of a change file. Releases up to 0.8 wrote files of nearly this size. Newer files are bounded by
   struct feed_limits. */
#define CHANGE_FILE_BYTES_MAX ((size_t)1280 << 20)

/* The highest valid revision. It is far below INT64_MAX, so that a restore can still bump the revision. */
#define ARCHIVE_REVISION_MAX ((uint64_t)1 << 62)

/* The longest time between two change files on an idle cluster, unless --interval is longer. */
#define ARCHIVE_HEARTBEAT_MS 60000u
#define ARCHIVE_INTERVAL_MS_MAX 3600000u

/* Why the archiver started a new chain, which is a gapless series of change files (layout.h). These values are part of
   the file format. */
enum chain_cause {
    CHAIN_FIRST,
    CHAIN_COMPACTED,
    CHAIN_OTHER_CLUSTER, /* also starts a new timeline */
    CHAIN_CORRUPTION,
    CHAIN_CLOCK,
    CHAIN_DOWNTIME,
    CHAIN_TOO_LARGE, /* since 0.9 */
    CHAIN_CAUSE_COUNT
};

/* The point in a cluster's history up to which the archiver has received all changes. */
struct archive_position {
    uint64_t cluster_id;
    uint64_t revision;
    uint64_t digest; /* CRC-32C of the puts at `revision`, or of its deletions if it has no puts; 0 if unknown */
    uint64_t users;  /* the last archive_users_version that was seen; 0 if unknown */
    uint64_t complete_until_ms; /* every change from before this time has a revision of at most `revision` */
    uint64_t cutoff_ms;         /* revisions above `revision` were observed at or after this time */
};

/* Returns a number that grows with each change of the users, roles or prefix quotas. Turning authentication on doesn't
   change the auth revision, so that flag counts, too. */
static inline uint64_t archive_users_version(bool is_enabled, uint64_t auth_revision, uint64_t quota_revision)
{
    return 2 * (auth_revision + quota_revision) + is_enabled;
}

static inline bool archive_users_are_enabled(uint64_t version)
{
    return version % 2 == 1;
}

/* When an archiver has seen one archive_users_version. The cluster had reached it by from_ms, and had no later one before
   until_ms. After a single request, until_ms is the earlier of the two. */
struct users_span {
    uint64_t version; /* 0 if none was seen */
    uint64_t from_ms, until_ms;
};

struct change_header {
    uint64_t number;
    uint64_t chain;           /* the number of the chain's first file */
    uint64_t cause;           /* enum chain_cause */
    uint64_t is_last;         /* the archiver stopped after this file */
    uint64_t revision_before; /* the revision just before the file's first change */
    struct archive_position position;

    uint64_t archive_id; /* 0 in a file of release 0.4 */
    uint64_t timeline;   /* starts at 1 */
    /* The total time that archivers have been running since the archive was created. Retention uses only this time: it
       can lag behind real time, but a wrong clock can't advance it. */
    uint64_t uptime_ms;
    uint64_t interval_ms; /* --interval of the archiver that wrote this file: it stores each change within this time */
    /* The archiver that wrote this file writes the next one within this time, if it can reach the cluster. */
    uint64_t heartbeat_ms;

    uint8_t previous[ARCHIVE_CHECKSUM_BYTES]; /* checksum of the previous change file; zeros if unknown */
    uint8_t checksum[ARCHIVE_CHECKSUM_BYTES]; /* checksum of this file; set by encoding and decoding */
};

/* A decoded change file. The byte ranges point into the input. */
struct change_file {
    struct change_header head;
    struct bytes all, records;
    struct bytes catalog; /* for change_file_read_catalog */
    uint64_t oldest_0_4;  /* in a file of release 0.4, the number of the oldest retained file; otherwise 0 */
};

/* The content of the marker objects archive-id and end-N. */
struct archive_marker {
    uint64_t archive_id;
    uint64_t number;        /* the N of end-N; 0 in archive-id */
    uint64_t has_0_4_files; /* the archive may contain files from release 0.4; set only in archive-id */
};

/* A put or a deletion. `key` and `value` are borrowed. */
struct archive_change {
    struct bytes key, value;
    bool is_deletion;
    uint64_t revision, create_revision, version, lease;
    uint64_t after_ms, seen_ms; /* the change was committed between these times */
};

/* Returns the cause as a static clause for messages, such as "the archive was empty". */
const char *chain_cause_text(enum chain_cause cause);

/* Returns true if the file's chain (layout.h) was started only because of a clock step or downtime. Its revisions then
   continue those of the previous chain without a gap. */
bool change_header_continues_revisions(const struct change_header *head);

/* Decodes an mvccpb.Event into `out`, but doesn't set after_ms or seen_ms. Returns false if the event is malformed. */
bool change_read_event(struct bytes event, struct archive_change *out);

/* These functions append a record to a change file's records. The timestamps from change_append_times apply to the
   events that follow. */
void change_append_times(struct buffer *records, uint64_t after_ms, uint64_t seen_ms);
void change_append_event(struct buffer *records, struct bytes event);
void change_append_lease(struct buffer *records, uint64_t id, uint64_t ttl_s);
void change_append_users(struct buffer *records, struct users_span span);
void change_append_nonce(struct buffer *records, uint64_t nonce);

/*
 * Encoders append to `out`. Decoders return NULL on success, or a static error message. For intact data in a newer
 * format, that message is change_file_unknown_format.
 */
extern const char change_file_unknown_format[];

/* Encodes a change file, appends it to `out` (the uncompressed content of a pack), and sets head->checksum. */
void change_file_encode(struct change_header *head, const struct catalog *catalog, struct bytes records,
                        struct buffer *out);
/* Appends a decoded file to the uncompressed content of a pack. */
void change_file_append(const struct change_file *file, struct buffer *out);
/* Decodes and validates the next change file in the uncompressed content of a pack (a changes-N or merged-N-M
   object). */
const char *change_file_decode(struct reader *content, struct change_file *out);
/* Decodes the file's catalog, replacing the content of `out`. */
void change_file_read_catalog(const struct change_file *file, struct catalog *out);

void change_pack_encode(struct bytes content, struct buffer *out);
/* Verifies and decompresses a pack, replacing `content`. Fails if the content is larger than `bytes_max`. */
const char *change_pack_decode(struct bytes pack, size_t bytes_max, struct buffer *content);

void archive_marker_encode(const struct archive_marker *marker, struct buffer *out);
const char *archive_marker_decode(struct bytes data, struct archive_marker *out);

/* These functions iterate over the changes, leases or users spans of a decoded file. Each loop needs its own reader.
   Pass the same `change` throughout a loop, since it carries the current timestamps. */
bool change_next(struct reader *records, struct archive_change *change);
bool change_next_lease(struct reader *records, uint64_t *id, uint64_t *ttl_s);
bool change_next_users(struct reader *records, struct users_span *span);

#endif
