/*
 * member_report.h - the stats that each member sends to its peers in Status messages, twice a second. They let any
 * member show the state of the whole cluster.
 *
 * Encoded as MemberReport of proto/coracle.proto. Unknown fields are skipped, and missing ones are 0.
 */
#ifndef CORACLE_API_STATUS_MEMBER_REPORT_H
#define CORACLE_API_STATUS_MEMBER_REPORT_H

#include "api/status/load_summary.h"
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
    uint32_t version; /* the version of the archive's record in the backup registry; 0 if the slot is unused */
    uint32_t age_s;   /* the age of the newest point in time that can be restored */
};
#define MEMBER_REPORT_LAGS_MAX 5u

/* A client that `doctor` should name. Witnesses get reports too, so there is no user name, and no key. */
enum reported_role { REPORTED_HEAVY, REPORTED_REJECTED, REPORTED_ROLE_COUNT };
struct reported_client {
    uint64_t amount; /* its percentage of the work, or the number of rejections; 0 if there is no such client */
    uint32_t cause;  /* an enum load_shape, or an enum limit; possibly of a later release */
    uint64_t user_id;
    char host[LOAD_NAME_BYTES], program[LOAD_NAME_BYTES]; /* printable ASCII */
};

struct member_report {
    uint64_t clock_ms;          /* the member's Unix time */
    uint64_t machine;           /* identifies the computer that the member runs on; 0 if unknown */
    uint64_t log_sync_us;       /* the mean time to write and sync the WAL in the last minutes; 0 without any writes */
    uint64_t data_bytes;        /* the uncompressed size of keys, values and history */
    uint64_t quota_bytes;       /* 0 means no limit */
    uint64_t quota_used_bytes;  /* how much of quota_bytes is used */
    uint64_t disk_free_bytes;   /* see struct disk_headroom */
    uint64_t disk_needed_bytes; /* 0 if the free space is unknown */
    uint64_t open_files;        /* the process's open file descriptors */
    uint64_t open_files_max;    /* the limit on open file descriptors */
    /* The number of threads that the process may still start, plus 1; 0 if there is no limit. */
    uint64_t thread_headroom;
    /* Days until the node's earliest certificate expiration, plus 1; 0 if there is no certificate. */
    uint64_t certificate_days;
    uint64_t exposed_ports; /* ports reachable without TLS: bit 0 for clients, bit 1 for peers */
    /* Ports reachable without a client certificate or the cluster secret; same bits as exposed_ports. */
    uint64_t unguarded_ports;
    /* Compactions since startup that the member's limit for history has forced, and the enum history_bound of the last. */
    uint64_t early_compactions, early_bound;
    uint64_t durable_index; /* the last log index that is on disk */
    uint64_t is_recovering; /* the member may have lost data, and doesn't count toward a quorum */
    uint64_t is_disk_full;
    uint64_t lacks_inodes; /* see struct disk_space */
    uint64_t is_in_memory; /* files of the member are on tmpfs or ramfs */
    uint64_t lacks_files;
    uint64_t memory_limit_bytes, memory_used_bytes, memory_overflow_bytes, is_memory_full; /* see struct kv_status */
    uint64_t snapshot_estimate_bytes; /* see kv_snapshot_estimate_bytes; 0 for a witness */
    uint64_t has_other_secret; /* the member's configured cluster secret differs from the one in the replicated state */
    uint64_t priority;
    uint64_t serves_as_learner;
    uint64_t requires_auth;       /* the member has a root password */
    uint64_t login_need;          /* enum api_login_need */
    uint64_t audit_lines_missing; /* audit log lines lost since startup */
    uint64_t audit_gap_count;     /* gaps of unknown size in the audit log, since startup */
    uint64_t audit_level;         /* enum audit_level */
    uint64_t is_unavailable;      /* the member has served since it started, but now rejects requests */
    uint64_t write_age_ns;        /* of the WAL write in flight; 0 if there is none */
    /* The member's verdict on itself (struct slow_member), for learners, which have no verdicts of their own. */
    uint64_t slow_cause, slow_time_ns, slow_reference_ns, hanging_ns, lost_leadership, sheds, slow_hold;
    uint64_t staying_returned, staying_unchecked, staying_other; /* struct staying_clients */
    uint64_t missing_links; /* the member_set that it has had no connection to for a while */
    struct reported_client clients[REPORTED_ROLE_COUNT]; /* omitted if they don't fit into PEER_REPORT_BYTES_MAX */
    struct archive_lag lags[MEMBER_REPORT_LAGS_MAX];
    struct member_progress progress[MEMBERS_MAX]; /* each member's replication progress; only a leader fills it in */
};

void member_report_encode(const struct member_report *from, struct buffer *out);
/* Returns false if the report is malformed. */
bool member_report_decode(struct bytes data, struct member_report *out);

#endif
