/*
 * cluster_health.h - how the whole cluster is, as far as this member knows: from its own figures, and from what the
 * other members report about themselves.
 */
#ifndef CORACLE_API_CLUSTER_HEALTH_H
#define CORACLE_API_CLUSTER_HEALTH_H

#include "api/api.h"
#include "api/member_report.h"

/* Appends this member's report for the others (member_handler.report). The api must have its store. */
void api_report_member(struct api *api, struct buffer *out);

/* Returns what the last api.refresh_member has found out about another member. Returns NULL if nothing is known, or if
   `id` is this member. */
const struct peer_stats *api_find_peer(const struct api_host *host, member_id id);

struct disk_headroom {
    uint64_t free_bytes;
    uint64_t
        needed_bytes; /* by which the member's files may still grow with its present state; 0 if nothing is known */
};

/* Returns the room on this member's disk. If log and snapshots are on two disks, returns the one with less to spare.
   Call api.refresh_host before. */
struct disk_headroom api_disk_headroom(const struct api *api);

/* Finds the last report of a member, also of this one. Returns false if it is unknown or too old. Call
   api.refresh_host and api.refresh_log before. */
bool api_find_report(const struct api *api, member_id id, struct member_get_stats *out);

/* Finds the leader's view of a member. A follower has it from the leader's last report. Returns false if there is no
   leader, or if it hasn't reported since it was elected. */
bool api_find_progress(const struct api *api, member_id id, struct member_progress *out);

/* Returns false until the cluster's release has the backup registry. No event may be proposed before. */
bool api_has_backup_registry(const struct api *api);
/* Returns the clocks for a report, and the timestamp for an event. Both call api.refresh_member. */
struct backup_clock api_backup_clock(const struct api *api);
uint64_t api_backup_time_s(const struct api *api);
/* *out is valid until the next step of the log. Call api.refresh_member before. */
void api_backup_status(const struct api *api, struct backup_status *out);

/* Tells api->audit what the other data members log. Needs an audit log and a replog. */
void api_compare_audit_levels(struct api *api);

#endif
