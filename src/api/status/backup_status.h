/*
 * backup_status.h - the health of the cluster's archives and last backup, for the diagnostics, the metrics and GET
 * /v1/backups.
 *
 * The source is the replicated registry (kv/backup_registry.h), which has one record per archive. An archiver reports
 * every two seconds, but a report is written to the replicated log only if it changes the archive's state, or if the
 * record is BACKUP_HEARTBEAT_S old. In between, the member that receives the reports keeps the safe point (the newest
 * restorable time) in memory, and sends the safe point's age to the other members (member_report.h). That age is tied
 * to one version of the record, so it can't override a later report in the log.
 *
 * An age that a running member sends doesn't depend on synchronized clocks, but a timestamp from the log does. A
 * timestamp in the future has the age BACKUP_AGE_UNKNOWN, which exceeds every limit.
 */
#ifndef CORACLE_API_STATUS_BACKUP_STATUS_H
#define CORACLE_API_STATUS_BACKUP_STATUS_H

#include "api/status/member_report.h"
#include "base/bytes.h"
#include "base/error.h"
#include "kv/backup_registry.h"

/*
 * Backup reports: the status that an archiver, a restore drill or a backup sends to the cluster.
 *
 * A report is an extra field of AuthStatusRequest (proto/coracle.proto). It carries ages rather than timestamps, so
 * the sender's clock doesn't matter.
 *
 * The request goes to Coracle's own method /coracle.Backups/Report, which etcd rejects as unimplemented. It must never
 * go to AuthStatus: etcd writes each such call into its Raft log, and a member of etcd 3.4 panics when it applies that
 * entry, also after a restart. During a rolling upgrade to 3.5, one call would thus stop all members that remain.
 */

#define BACKUP_TARGET_BYTES 256u
#define BACKUP_PROBLEM_BYTES 256u

enum backup_report_kind {
    BACKUP_REPORT_VERIFYING = 1, /* the archiver hasn't verified yet what the archive can restore */
    BACKUP_REPORT_SAFE,          /* the archive is verified; safe_age_ms and safe_revision are set */
    BACKUP_REPORT_UNRESTORABLE,  /* a restore would lack the cluster's recent state; overrides earlier SAFE reports */
    /* `coracle archive check --restore` passed; safe_revision is the revision that it compared */
    BACKUP_REPORT_DRILL_PASSED,
    BACKUP_REPORT_DRILL_FAILED,
    BACKUP_REPORT_BACKUP_SAVED, /* `coracle backup` has stored its file; nothing else is set */
};

struct backup_report {
    enum backup_report_kind kind;
    /* The archive's name, from backup_target_name; empty only for BACKUP_REPORT_BACKUP_SAVED. */
    char target[BACKUP_TARGET_BYTES];
    /* A message for the operator, or ""; even a BACKUP_REPORT_SAFE report may have one. */
    char problem[BACKUP_PROBLEM_BYTES];
    bool is_writer;       /* true for the archiver that writes the archive, false for a standby archiver */
    uint64_t safe_age_ms; /* the age of the newest point in time that can be restored */
    uint64_t safe_revision;
    uint64_t interval_ms; /* --interval: the maximum lag of a healthy archive */
    uint64_t size_bytes;  /* 0 if unknown */
    uint64_t error_count; /* the number of errors since the archiver started */
};

/* Appends the report to an encoded AuthStatusRequest. */
void backup_report_encode(const struct backup_report *report, struct buffer *request);

/*
 * Decodes the report in an AuthStatusRequest, and escapes its strings. Errors: ERR_NOT_FOUND if there is no report or
 * its kind is unknown; ERR_BAD_REQUEST if it is malformed.
 */
enum error backup_report_decode(struct bytes request, struct backup_report *out);

/* What an AuthStatusResponse tells an archiver in addition to etcd's fields. */
struct backup_response {
    uint64_t quota_revision; /* prefix_quotas.revision, so that an archiver notices changes of quotas */
    bool has_archive;        /* see backup_registry_has_archive; false unless the request had a report */
};

/* Appends the fields to an encoded AuthStatusResponse. Zeros add no bytes. */
void backup_response_encode(struct backup_response fields, struct buffer *response);
/* Returns zeros if the response has no such fields, as with etcd, or if it is malformed. */
struct backup_response backup_response_decode(struct bytes response);

/* Returns true if an archiver has reported files in `target`, and the record hasn't been forgotten since. A record alone
   doesn't show that: each archiver creates one as soon as it starts. */
bool backup_registry_has_archive(const struct backup_registry *registry, const char *target);

/* Copies as much of a text as fits, with %XX for each byte that isn't printable ASCII. */
void backup_report_escape(struct bytes text, char out[static BACKUP_TARGET_BYTES]);

/* An archive's record is refreshed through the replicated log at least this often. The value is half of
   ARCHIVE_BEHIND_S. So a healthy archive never appears to lag, even to a member that knows only the replicated
   record. */
#define BACKUP_HEARTBEAT_S 30u
/* An archive counts as behind once its lag exceeds the archiver's --interval by this much. The margin covers a restart
   of the archiver, or a failover to a standby archiver. */
#define ARCHIVE_BEHIND_S 60u
#define ARCHIVE_FIRST_BASE_BACKUP_S 3600u
#define ARCHIVE_DRILL_OVERDUE_S (15 * 86400u)
#define BACKUP_OVERDUE_S (2 * 86400u)
#define BACKUP_AGE_UNKNOWN UINT64_MAX

/* This member's clocks. */
struct backup_clock {
    time_ns wall, monotonic;
};

/* ---- receiving reports ---- */

/* The safe points (newest restorable times) that active archivers have reported to this member. Zero-initialized means
   empty. */
struct safe_points {
    struct safe_point {
        uint32_t version; /* the version of the archive's record in the registry; 0 if the slot is free */
        uint64_t age_s;   /* the age that the safe point had when its report arrived, at time `heard` */
        struct backup_clock heard;
    } items[MEMBER_REPORT_LAGS_MAX];
};

/* Converts a report to a registry event, which points into the report. */
struct backup_event backup_event_of(const struct backup_registry *registry, const struct backup_report *report,
                                    struct backup_clock now);
/* Returns true if the event must be written to the replicated log. */
bool backup_event_is_due(const struct backup_registry *registry, const struct backup_event *event);

/* Records the safe point (the newest restorable time) of a SAFE event, if the archive's state in the registry is
   ARCHIVE_SAFE. Ignores all other events. */
void safe_points_note(struct safe_points *points, const struct backup_registry *registry,
                      const struct backup_event *event, struct backup_clock now);
void safe_points_report(const struct safe_points *points, struct backup_clock now, struct member_report *out);

/* ---- computing the status ---- */

struct archive_status {
    const struct archive_record *record;
    uint64_t safe_age_s;  /* valid only if the record's state is ARCHIVE_SAFE */
    uint64_t drill_age_s; /* valid only if a restore drill has run */
    bool is_silent;       /* the active archiver hasn't reported for ARCHIVE_BEHIND_S */
    bool is_behind;       /* the newest restorable time is too old, or the first base backup is overdue */
    /* The problem that the active archiver reports, or else that a standby archiver reports; "" if there is none. */
    const char *problem;
};

struct backup_status {
    const struct backup_registry *registry;
    uint64_t backup_age_s;                                       /* valid only if registry->backup_s isn't 0 */
    struct archive_status archives[BACKUP_REGISTRY_TARGETS_MAX]; /* the first registry->count elements are valid */
};

/* Computes the status of all archives and of the last backup. `reports` come from all reachable members, including this
   one. *out borrows the registry. */
void backup_status_compute(const struct backup_registry *registry, const struct member_report *reports,
                           uint32_t report_count, time_ns wall_clock, struct backup_status *out);

#endif
