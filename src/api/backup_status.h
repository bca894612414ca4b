/*
 * backup_status.h - the health of the cluster's archives and last backup, for the diagnostics, the metrics and GET
 * /v1/backups.
 *
 * The source is the replicated registry (kv/backup_registry.h). An archiver reports every two seconds, but a report is
 * written to the log only if it changes the archive's state, or if the record is BACKUP_HEARTBEAT_S old. In between,
 * the member that receives the reports keeps the safe point (the newest restorable time) in memory, and sends its age
 * to the other members (member_report.h). That age is tied to one version of the record, so it can't override a later
 * report in the log.
 *
 * An age from a running member doesn't need synchronized clocks, but a timestamp from the log does. A timestamp in the
 * future has the age BACKUP_AGE_UNKNOWN, which exceeds every limit.
 */
#ifndef CORACLE_API_BACKUP_STATUS_H
#define CORACLE_API_BACKUP_STATUS_H

#include "api/backup_report.h"
#include "api/member_report.h"
#include "kv/backup_registry.h"

/* Half of ARCHIVE_BEHIND_S, so that the log alone shows a healthy archive as healthy. */
#define BACKUP_HEARTBEAT_S 30u
/* The tolerated lag beyond the archiver's interval. It covers a restart of the archiver, or a failover to a standby. */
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

/* The safe points that active archivers have reported to this member. Zero-initialized means empty. */
struct safe_points {
    struct safe_point {
        uint32_t version; /* of the archive_record; 0 if the slot is free */
        uint64_t age_s;   /* at `heard` */
        struct backup_clock heard;
    } items[MEMBER_REPORT_LAGS_MAX];
};

/* Converts a report to a registry event, which points into the report. */
struct backup_event backup_event_of(const struct backup_registry *registry, const struct backup_report *report,
                                    struct backup_clock now);
/* Returns true if the event must be written to the log. */
bool backup_event_is_due(const struct backup_registry *registry, const struct backup_event *event);

/* Records the safe point of a SAFE event, if the registry has the archive as ARCHIVE_SAFE. Ignores all other events. */
void safe_points_note(struct safe_points *points, const struct backup_registry *registry,
                      const struct backup_event *event, struct backup_clock now);
void safe_points_report(const struct safe_points *points, struct backup_clock now, struct member_get_stats *out);

/* ---- computing the status ---- */

struct archive_status {
    const struct archive_record *record;
    uint64_t safe_age_s;  /* only with ARCHIVE_SAFE */
    uint64_t drill_age_s; /* only if a drill has run */
    bool is_silent;       /* no writer has reported for ARCHIVE_BEHIND_S */
    bool is_behind;       /* the safe point is too old, or the first one is overdue */
    const char *problem;  /* the writer's, or else a standby's; "" if there is none */
};

struct backup_status {
    const struct backup_registry *registry;
    uint64_t backup_age_s;                                       /* only if registry->backup_s isn't 0 */
    struct archive_status archives[BACKUP_REGISTRY_TARGETS_MAX]; /* registry->count of them */
};

/* `reports` come from all reachable members, including this one. *out borrows the registry. */
void backup_status_compute(const struct backup_registry *registry, const struct member_get_stats *reports,
                           uint32_t report_count, time_ns wall_clock, struct backup_status *out);

#endif
