/*
 * change_file.h - the files of an archive that hold changes, and the names of all its files. Pure.
 *
 * These files have consecutive numbers, and each has the checksum of the one before. A
 * *line* is a run of files that has every revision of one cluster, without a gap. Each file has whole revisions only,
 * and the list of all full copies. So the newest file describes the archive.
 *
 *          0  4    magic "CARC"
 *          4  4    format version
 *          8  96   the numbers of struct change_head and its position, u64 each, in their order
 *        104  32   SHA-256 of the file before
 *        136  4    number of full copies
 *        140  …    for each: the ten numbers of struct archive_copy, and the SHA-256 of its file
 *          …  …    records, as the fields of a protobuf message:
 *                      1  times of the events that follow: {1: made after, 2: seen at}
 *                      2  an mvccpb.Event, as the watch has sent it
 *                      3  a lease: {1: id, 2: granted TTL in seconds}
 *          …  32   SHA-256 of all bytes before
 *
 * A file is valid if and only if its checksum matches, its numbers are within their limits, and its events have each
 * revision after revision_before, up to position.revision, in order.
 *
 * A full copy is the unchanged answer of Maintenance.Snapshot. Times are milliseconds since 1970, by the archiver's clock.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_CHANGE_FILE_H
#define CORACLE_BACKUP_ARCHIVE_CHANGE_FILE_H

#include "backup/storage/target.h"
#include "base/protobuf.h"

#define ARCHIVE_CHECKSUM_BYTES 32u
#define ARCHIVE_COPIES_MAX 256u
/* A file holds at most the changes that may wait to be written, plus one message of the largest size. */
#define CHANGE_FILE_BYTES_MAX ((size_t)1280 << 20)

/* The beginnings of names. A number follows. An end mark is an empty file; it says that a file of changes exists. */
#define ARCHIVE_CHANGES "changes-"
#define ARCHIVE_COPY "copy-"
#define ARCHIVE_END "end-"

/* Why a line began. */
enum line_cause { LINE_FIRST, LINE_COMPACTED, LINE_OTHER_CLUSTER, LINE_DAMAGE, LINE_CLOCK, LINE_CAUSE_COUNT };

/* How far the archiver has followed a cluster. */
struct archive_position {
    uint64_t cluster_id;
    uint64_t revision;
    uint64_t digest;  /* CRC-32C of that revision's events; 0 if unknown */
    uint64_t users;   /* changes with each change of users or roles; 0 if unknown */
    uint64_t good_ms; /* each change that was made before this time has `revision` or a lower one */
    uint64_t cut_ms;  /* later revisions were seen at this time or later */
};

struct archive_copy {
    uint64_t id;
    uint64_t line;
    uint64_t first_file; /* no earlier file has changes that the copy lacks */
    uint64_t revision;
    uint64_t users;
    uint64_t size_bytes;
    uint64_t began_ms, made_ms;          /* the copy shows a moment between these times */
    uint64_t listed_ms, listed_revision; /* of the first file that lists the copy */
    uint8_t checksum[ARCHIVE_CHECKSUM_BYTES];
};

struct change_head {
    uint64_t number;
    uint64_t oldest;          /* the files before this one were removed on purpose */
    uint64_t line;            /* the number of the line's first file */
    uint64_t cause;           /* enum line_cause */
    uint64_t is_last;         /* the archiver was stopped after this file */
    uint64_t revision_before; /* the file's changes follow this revision */
    struct archive_position position;
    uint8_t previous[ARCHIVE_CHECKSUM_BYTES]; /* zeros if the file before is unknown */
    uint8_t checksum[ARCHIVE_CHECKSUM_BYTES]; /* of this file; set by encoding and decoding */
    uint32_t copy_count;
    struct archive_copy copies[ARCHIVE_COPIES_MAX]; /* the oldest first */
};

/* A put or a deletion. The views are borrowed. */
struct archive_change {
    struct bytes key, value;
    bool is_deletion;
    uint64_t revision, create_revision, version, lease;
    uint64_t after_ms, seen_ms; /* the change was made between these times */
};

/* Writes the name of a file of changes, or of an end mark. Returns `out`. */
const char *archive_name(const char *kind, uint64_t number, char out[static TARGET_NAME_BYTES]);
const char *archive_copy_name(const struct archive_copy *copy, char out[static TARGET_NAME_BYTES]);
/* Returns the number in a name of this kind, or 0 for any other name. A copy's number is its first_file. */
uint64_t archive_name_number(const char *kind, const char *name);

/* Returns the end of a sentence, such as "the history was compacted while no archiver followed it". */
const char *line_cause_text(enum line_cause cause);

/* Reads an mvccpb.Event, and leaves the times alone. Returns false if it is malformed. */
bool change_read_event(struct bytes event, struct archive_change *out);

/* These append to a file's records. Times apply to the events that follow. */
void change_append_times(struct buffer *records, uint64_t after_ms, uint64_t seen_ms);
void change_append_event(struct buffer *records, struct bytes event);
void change_append_lease(struct buffer *records, uint64_t id, uint64_t ttl_s);

/* Replaces the content of `out`. */
void change_file_encode(struct change_head *head, struct bytes records, struct buffer *out);
/* Checks all of the file. Returns NULL, or what is wrong with it. `records` points into the file. */
const char *change_file_decode(struct bytes file, struct change_head *head, struct bytes *records);
/* The result for a whole file in another format. */
extern const char change_file_unknown[];

/* These walk through records that were decoded, each with a reader of its own. `change` must be the same for all calls,
   since it keeps the times. */
bool change_next(struct protobuf_reader *records, struct archive_change *change);
bool change_next_lease(struct protobuf_reader *records, uint64_t *id, uint64_t *ttl_s);

#endif
