/*
 * backup_registry.h - the cluster's record of its archives, their restore drills, and its last backup.
 *
 * The registry is replicated state, so reported problems survive restarts and the replacement of members. It changes no
 * key and no revision. It only records events; api/backup_status.h decides which reports become events, and evaluates
 * the records. A *target* is the name of an archive, and its *writer* is the archiver that currently writes to it.
 *
 * - Log order, not the timestamp, decides which event is the newest. A timestamp comes from the proposing member's
 *   clock, and may be wrong.
 * - A target stays until an operator forgets it. A full registry evicts nothing, and sets has_overflowed.
 * - Only the writer's SAFE event makes an archive healthy again, and only a passed drill clears a failed one.
 * - A restored cluster starts with an empty registry.
 *
 * An event in a command: u64 time_s, safe_s, revision, interval_s, size_bytes, error_count; then the problem.
 *
 * The payload of KV_CHUNK_BACKUPS: u64 backup_s, u32 last_version, u8 has_overflowed. Then for each target: u8 state,
 * u8 drill_failed, u32 version, the u64 fields of struct archive_record in order, and its four strings, each prefixed
 * by a u8 length. The chunk is omitted if the registry has never changed.
 */
#ifndef CORACLE_KV_BACKUP_REGISTRY_H
#define CORACLE_KV_BACKUP_REGISTRY_H

#include "base/bytes.h"
#include "base/error.h"

/* The first release (base/release.h) that supports COMMAND_BACKUP_EVENT and KV_CHUNK_BACKUPS. */
#define BACKUP_REGISTRY_RELEASE 5u
#define BACKUP_REGISTRY_TARGETS_MAX 16u
/* Names and problems are printable ASCII. The size includes the terminating zero. */
#define BACKUP_TEXT_BYTES 256u
/* The target name recorded for archivers of release 0.4, which send no name. This record is dropped when a named
   archiver starts, because that is probably the same archiver after an upgrade. If the 0.4 archiver is in fact still
   running, its next report recreates the record. */
#define BACKUP_UNNAMED_TARGET "unnamed"
/* A problem reported by a standby archiver (one that isn't writing to the archive) is cleared by a SAFE event, once the
   problem hasn't been reported for this many seconds. */
#define BACKUP_STANDBY_PROBLEM_S 20u

/* These values are part of the log format. */
enum backup_event_kind {
    BACKUP_EVENT_VERIFYING = 1, /* VERIFYING, SAFE and UNRESTORABLE come from the archiver that writes to the archive */
    BACKUP_EVENT_SAFE,
    BACKUP_EVENT_UNRESTORABLE,
    BACKUP_EVENT_STANDBY, /* from a standby archiver; only its problem is recorded */
    BACKUP_EVENT_DRILL_PASSED,
    BACKUP_EVENT_DRILL_FAILED,
    BACKUP_EVENT_FORGET_TARGET,
    BACKUP_EVENT_BACKUP_MADE, /* BACKUP_MADE and FORGET_BACKUP name no archive */
    BACKUP_EVENT_FORGET_BACKUP,
};

/* All timestamps are seconds since 1970. The views are borrowed. */
struct backup_event {
    enum backup_event_kind kind;
    struct bytes target, problem;
    uint64_t time_s;   /* above 0 */
    uint64_t safe_s;   /* SAFE: the newest point in time that can be restored */
    uint64_t revision; /* set only for SAFE and DRILL_PASSED */
    uint64_t interval_s, size_bytes, error_count;
};

/* These values are part of the snapshot format. */
enum archive_record_state {
    ARCHIVE_ONLY_DRILLED, /* only a restore drill has reported on this archive; no archiver has */
    ARCHIVE_UNVERIFIED,   /* no archiver has verified the archive yet */
    ARCHIVE_SAFE,
    ARCHIVE_UNRESTORABLE,
};

struct archive_record {
    enum archive_record_state state;
    bool drill_failed;
    /* Sequence number of the writing archiver's last event, unique across all archives; 0 if there is none. */
    uint32_t version;
    uint64_t first_s;    /* when an archiver first reported */
    uint64_t reported_s; /* when the writing archiver last reported; first_s if it never has */
    uint64_t safe_s;     /* valid only in ARCHIVE_SAFE, like safe_revision */
    uint64_t safe_revision, interval_s, size_bytes, error_count;
    uint64_t standby_s; /* when standby_problem was last reported */
    uint64_t drill_s;   /* 0 if no drill has run */
    char target[BACKUP_TEXT_BYTES];
    char problem[BACKUP_TEXT_BYTES], standby_problem[BACKUP_TEXT_BYTES], drill_problem[BACKUP_TEXT_BYTES];
};

/* A zeroed struct is an empty registry. */
struct backup_registry {
    uint64_t backup_s; /* when a client last fetched a complete snapshot; 0 if never */
    uint32_t last_version;
    /* A new archive was rejected because the registry was full; cleared when an archive is forgotten. */
    bool has_overflowed;
    uint32_t count;
    struct archive_record records[BACKUP_REGISTRY_TARGETS_MAX]; /* the oldest first */
};

/* Returns NULL if the target is unknown. */
const struct archive_record *backup_registry_find(const struct backup_registry *registry, struct bytes target);
/* Applies an event that backup_event_decode accepts. Errors: ERR_NOT_FOUND if there is nothing to forget, ERR_QUOTA if
   the target is new and the registry is full. */
enum error backup_registry_apply(struct backup_registry *registry, const struct backup_event *event);

void backup_registry_encode(const struct backup_registry *registry, struct buffer *out);
/* Replaces the registry. Returns ERR_CORRUPT_FILE if the payload is malformed. */
enum error backup_registry_decode(struct backup_registry *registry, struct bytes payload);

/* Appends the event without its kind and target. The enclosing log command stores those in its argument and key
   fields. */
void backup_event_encode(const struct backup_event *event, struct buffer *out);
/* The event's views point into `target` and `value`. Returns ERR_CORRUPT_FILE if the event is malformed. */
enum error backup_event_decode(uint64_t kind, struct bytes target, struct bytes value, struct backup_event *out);

static inline bool backup_event_forgets(const struct backup_event *event)
{
    return event->kind == BACKUP_EVENT_FORGET_TARGET || event->kind == BACKUP_EVENT_FORGET_BACKUP;
}

/* Returns the absolute difference of two timestamps. Either may be later, because they can come from different
   clocks. */
static inline uint64_t backup_seconds_between(uint64_t a_s, uint64_t b_s)
{
    return a_s > b_s ? a_s - b_s : b_s - a_s;
}

#endif
