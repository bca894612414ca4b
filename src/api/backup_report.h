/*
 * Backup reports: the status that an archiver, a restore drill or a backup sends to the cluster.
 *
 * A report is an extra field of AuthStatusRequest (proto/coracle.proto), which etcd ignores. It carries ages rather
 * than timestamps, so the sender's clock doesn't matter.
 */
#ifndef CORACLE_API_BACKUP_REPORT_H
#define CORACLE_API_BACKUP_REPORT_H

#include "base/bytes.h"
#include "base/error.h"

#define BACKUP_TARGET_BYTES 256u
#define BACKUP_PROBLEM_BYTES 256u

enum backup_report_kind {
    BACKUP_REPORT_VERIFYING = 1, /* the archiver hasn't verified yet what the archive can restore */
    BACKUP_REPORT_SAFE,          /* the archive is verified; safe_age_ms and safe_revision are set */
    BACKUP_REPORT_UNRESTORABLE,  /* a restore would lack the cluster's recent state; overrides earlier reports */
    BACKUP_REPORT_DRILL_PASSED,  /* `coracle archive check --restore`; safe_revision is the one that it compared */
    BACKUP_REPORT_DRILL_FAILED,
    BACKUP_REPORT_BACKUP_SAVED, /* `coracle backup` has stored its file; nothing else is set */
};

struct backup_report {
    enum backup_report_kind kind;
    char target[BACKUP_TARGET_BYTES];   /* from backup_target_name; empty only for BACKUP_SAVED */
    char problem[BACKUP_PROBLEM_BYTES]; /* a message for the operator, or ""; possible even with SAFE */
    bool is_writer;                     /* false for a standby archiver */
    uint64_t safe_age_ms;               /* of the newest point in time that can be restored */
    uint64_t safe_revision;
    uint64_t interval_ms; /* --interval: the maximum lag of a healthy archive */
    uint64_t size_bytes;  /* 0 if unknown */
    uint64_t error_count; /* since the archiver's start */
};

/* Appends the report to an encoded AuthStatusRequest. */
void backup_report_encode(const struct backup_report *report, struct buffer *request);

/*
 * Decodes the report in an AuthStatusRequest, and escapes its strings. A report from release 0.4 gets the target
 * BACKUP_UNNAMED_TARGET (kv/backup_registry.h). Errors: ERR_NOT_FOUND if there is no report or its kind is unknown;
 * ERR_BAD_REQUEST if it is malformed.
 */
enum error backup_report_decode(struct bytes request, struct backup_report *out);

/* Copies as much of a text as fits, with %XX for each byte that isn't printable ASCII. */
void backup_report_escape(struct bytes text, char out[static BACKUP_TARGET_BYTES]);

#endif
