/*
 * member_report.h - the stats that each member sends to its peers in Status messages, twice a second. They let any
 * member show the state of the whole cluster.
 *
 * Encoded as MemberReport of proto/coracle.proto. Unknown fields are skipped, and missing ones are 0.
 */
#ifndef CORACLE_API_MEMBER_REPORT_H
#define CORACLE_API_MEMBER_REPORT_H

#include "base/bytes.h"
#include "base/types.h"

/* The leader's view of one member, which may be the leader itself. */
struct member_progress {
    member_id id;            /* 0 if the slot is unused */
    uint64_t entries_behind; /* committed entries that aren't known to be on the member's disk */
    uint64_t round_trip_us;  /* measured by the leader; 0 if unknown */
};

/* An archive's lag, as its archiver reported it to the member (backup_status.h). */
struct archive_lag {
    uint32_t version; /* of the archive's record in the backup registry; 0 if the slot is unused */
    uint32_t age_s;   /* of the newest point in time that can be restored */
};
#define MEMBER_REPORT_LAGS_MAX 5u

struct member_report {
    uint64_t clock_ms;          /* the member's Unix time */
    uint64_t machine;           /* identifies the host; 0 if unknown */
    uint64_t log_sync_us;       /* mean WAL write and sync time in the last minutes; 0 if there was none */
    uint64_t data_bytes;        /* of keys, values and history, in memory */
    uint64_t quota_bytes;       /* 0 means no limit */
    uint64_t quota_used_bytes;  /* of quota_bytes */
    uint64_t disk_free_bytes;   /* see struct disk_headroom */
    uint64_t disk_needed_bytes; /* 0 if the free space is unknown */
    uint64_t open_files;        /* of the process */
    uint64_t open_files_max;    /* its limit */
    uint64_t thread_headroom;   /* the threads that it may still start, plus 1; 0 if there is no limit */
    uint64_t certificate_days;  /* until the node's first certificate expires, plus 1; 0 if there is none */
    uint64_t exposed_ports;     /* ports reachable without TLS: bit 0 for clients, bit 1 for peers */
    uint64_t unguarded_ports;   /* ports that need neither a certificate nor the secret; same bits */
    uint64_t early_compactions; /* how often the history was compacted early, since the start */
    uint64_t durable_index;     /* the last log index that is on disk */
    uint64_t is_recovering;     /* doesn't count toward a quorum */
    uint64_t is_disk_full;
    uint64_t has_other_secret; /* its configured cluster secret differs from the replicated one */
    uint64_t priority;
    uint64_t serves_as_learner;
    uint64_t audit_lines_missing; /* since the start */
    uint64_t audit_gap_count;     /* gaps of unknown size, since the start */
    uint64_t audit_level;         /* enum audit_level */
    struct archive_lag lags[MEMBER_REPORT_LAGS_MAX];
    struct member_progress progress[MEMBERS_MAX]; /* only a leader fills it in */
};

void member_report_encode(const struct member_report *from, struct buffer *out);
/* Returns false if the report is malformed. */
bool member_report_decode(struct bytes data, struct member_report *out);

#endif
