/*
 * cluster_status.h - this member's view of the whole cluster, from its own stats and from the reports of the other
 * members.
 */
#ifndef CORACLE_API_STATUS_CLUSTER_STATUS_H
#define CORACLE_API_STATUS_CLUSTER_STATUS_H

#include "api/api.h"

/* Appends this member's encoded report for its peers (member_handler.report). api->kv must be set. */
void api_report_member(struct api *api, struct buffer *out);

/* Returns a peer's stats as of the last api.refresh_member. Returns NULL if there are none, or if `id` is this
   member. */
const struct peer_stats *api_find_peer(const struct api_host *host, member_id id);

/* Returns this member's verdict on a member; a learner returns that member's own. The cause is HEALTH_OK unless the
   member is slow. Call api.refresh_host and api.refresh_log first. */
struct slow_member api_slow_member(const struct api *api, member_id id);

struct disk_headroom {
    uint64_t free_bytes;
    uint64_t needed_bytes; /* how much the member's files may still grow if the data keeps its size; 0 if unknown */
};

/* Returns this member's free and needed disk space. If the WAL and the snapshots are on different disks, returns the
   numbers of the disk with less headroom. Call api.refresh_host first. */
struct disk_headroom api_disk_headroom(const struct api *api);

/* api_backup_clock returns this node's clocks, for processing a backup report. api_backup_time_s returns the Unix time,
   for a backup event. Both call api.refresh_member. */
struct backup_clock api_backup_clock(const struct api *api);
uint64_t api_backup_time_s(const struct api *api);
/* Computes the status of the archives and the last backup. *out is valid until the replog is next stepped. Call
   api.refresh_member first. */
void api_backup_status(const struct api *api, struct backup_status *out);

/* Returns true if this member, or a reachable one that has reported it, would enable authentication again if it were
   disabled. Requires a replog. */
bool api_any_member_requires_auth(struct api *api);

/* Returns how many of the data members serve some clients only while authentication is on (api_host.login_need). It
   counts this member, and the reachable ones that have sent a report. Requires a replog. */
enum api_member_share { API_NO_MEMBER, API_SOME_MEMBERS, API_ALL_MEMBERS };
enum api_member_share api_members_that_need_login(struct api *api);

/* Returns true if this member would admit a node at any member's address, without a credential. Requires a replog. */
bool api_trusts_addresses(const struct api *api);

/* Passes the audit levels of the other data members to api->audit. Requires an audit log and a replog. */
void api_compare_audit_levels(struct api *api);

#endif
