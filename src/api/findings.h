/*
 * findings.h - what is wrong with a cluster, what it means, and which command helps. The console, `coracle doctor` and
 * GET /v1/findings show the same list.
 *
 * The rules look at what the members report about themselves (member_report.h), and at what this member knows of the
 * others. They remember nothing themselves; what is known about backups comes from backup_status.h.
 */
#ifndef CORACLE_API_FINDINGS_H
#define CORACLE_API_FINDINGS_H

#include "api/backup_status.h"
#include "api/member_report.h"
#include "base/bytes.h"
#include "replog/running_member.h"

enum diagnostic_level {
    DIAGNOSTIC_NOTE,    /* good to know; nobody has to do anything */
    DIAGNOSTIC_WARNING, /* will cause trouble, or the cluster can't lose another member */
    DIAGNOSTIC_BAD,     /* requests fail, or data are in danger */
};

struct diagnostic {
    enum diagnostic_level level;
    char what[160];    /* a sentence without its full stop */
    char why[480];     /* what it means, and what to do */
    char command[160]; /* the command that helps; "" if there is none */
};

#define DIAGNOSTICS_MAX 64u

struct diagnostics {
    char sentence[160]; /* the state in one or two sentences */
    enum diagnostic_level level;
    uint32_t count;
    struct diagnostic items[DIAGNOSTICS_MAX]; /* the worst first */
};

/* One member, as the member that makes the list sees it. */
struct member_state {
    const struct configured_member *member;
    bool is_reachable;
    bool is_empty;                         /* its node runs, but has no log yet */
    uint64_t entries_behind;               /* UINT64_MAX if unknown */
    const char *version;                   /* "" if unknown */
    const struct member_get_stats *report; /* NULL if none came lately */
};

struct cluster_state {
    struct member_state members[MEMBERS_MAX];
    uint32_t member_count;
    bool has_leader;
    bool is_over_quota, is_corrupt; /* the alarms of the cluster */
    bool has_authentication;
    bool trusts_addresses;       /* the admission policy is ADMISSION_ADDRESSES */
    uint64_t report_interval_ms; /* a clock in a report seems behind by up to this time */
    int64_t now_ms;              /* this member's clock, in milliseconds since 1970 */
    struct backup_status backups;
};

void diagnostics_evaluate(const struct cluster_state *state, struct diagnostics *out);

/* Returns "good", "note", "warning" or "bad". */
const char *diagnostic_level_name(enum diagnostic_level level);

#endif
