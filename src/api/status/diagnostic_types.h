/* diagnostic_types.h - what the rules of diagnostics.h and client_diagnostics.h read, and what they produce. */
#ifndef CORACLE_API_STATUS_DIAGNOSTIC_TYPES_H
#define CORACLE_API_STATUS_DIAGNOSTIC_TYPES_H

#include "api/api.h"
#include "api/status/backup_status.h"
#include "api/status/member_report.h"
#include "kv/prefix_quota.h"

enum diagnostic_level {
    DIAGNOSTIC_NOTE,    /* informational; no action needed */
    DIAGNOSTIC_WARNING, /* will cause trouble, or the cluster can't lose another member */
    DIAGNOSTIC_BAD,     /* requests fail, or data is at risk */
};

/* Holds the longest names of all members, each with a number. */
#define DIAGNOSTIC_WHAT_BYTES (160 + MEMBERS_MAX * (NODE_ID_BYTES_MAX + 48))

struct diagnostic {
    enum diagnostic_level level;
    char what[DIAGNOSTIC_WHAT_BYTES]; /* a sentence without the final period */
    char why[640];                    /* what it means, and what to do */
    char command[704];                /* the command that helps; "" if there is none */

    /* The members that have the problem, worst first; none if it concerns the cluster. */
    uint32_t member_count;
    struct affected_member {
        const struct member_state *state; /* points into the struct cluster_state */
        uint64_t value;                   /* the measure of the problem, if it has one */
    } members[MEMBERS_MAX];
    const struct symptom *symptom; /* private: identifies the problem */
};

#define DIAGNOSTICS_MAX 64u

struct diagnostics {
    char sentence[160]; /* a summary of the cluster's state */
    enum diagnostic_level level;
    uint32_t count;
    struct diagnostic items[DIAGNOSTICS_MAX]; /* most severe first */
};

/* What this node knows about one member of the cluster. */
struct member_state {
    const struct configured_member *member;
    bool is_reachable;
    bool is_unresolved;                 /* it is unreachable, and DNS has no address for its name */
    bool is_empty;                      /* the member's node is running, but has no log yet */
    const char *copy_host;              /* where a copy of the member was recently kept out; NULL if none was */
    uint64_t entries_behind;            /* UINT64_MAX if unknown */
    const char *version;                /* "" if unknown */
    const struct member_report *report; /* NULL if there is no recent report */
    struct slow_member slow;            /* its cause is HEALTH_OK unless the member is slow */
};

struct cluster_state {
    struct member_state members[MEMBERS_MAX];
    uint32_t member_count;           /* 0 if this node isn't a member; only its obstacle is then reported */
    const char *node_id;             /* this member's name */
    const struct obstacle *obstacle; /* why this node doesn't take part; NULL if it does */
    struct platform platform;
    bool has_leader;
    bool is_over_quota, is_corrupt; /* the cluster's NOSPACE and CORRUPT alarms */
    bool has_authentication;
    bool trusts_addresses; /* see api_trusts_addresses */
    /* The time between member reports; the clock value in a report may be this much out of date. */
    uint64_t report_interval_ms;
    int64_t now_ms; /* this member's Unix time */
    struct backup_status backups;

    struct prefix_survey fullest; /* the prefixes that are nearest to their quotas */
    struct prefix_use dominant;   /* see prefix_find_dominant */
    struct key_totals live;       /* all keys */
    uint64_t quota_bytes;         /* this member's storage quota; 0 if it has none */
    bool names_prefixes;          /* diagnostics may name prefixes, which reveal parts of keys */
    const struct users *users;    /* NULL unless diagnostics may name clients */
};

#endif
