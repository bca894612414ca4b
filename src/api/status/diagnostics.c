#include "api/status/diagnostics.h"
#include "api/status/backup_diagnostics.h"
#include "api/status/client_diagnostics.h"
#include "api/status/diagnostic_builder.h"
#include "base/setting_names.h"
#include "base/types.h"
#include "kv/memory_policy.h"

#include <inttypes.h>
#include <sys/param.h>

/* Warn if a certificate expires within this many days. The warnings in the node's log use the same threshold. */
#define CERTIFICATE_DAYS 30u
/* Warn about a member that is this many entries behind. With a smaller lag, it catches up within a second. */
#define ENTRIES_BEHIND 10000u
/* Above this WAL sync time, every write is noticeably slow. */
#define SLOW_SYNC_US 100000u
/* A WAL write of this age hangs. Both limits also apply if all disks are alike, so that health.h finds no member slow. */
#define HANGING_WRITE_S 2u
/* Warn if a node can start fewer than this many more threads. It may need them later, because it starts some threads on
   demand. */
#define THREADS_NEEDED 8u
/* Warn if two members' clocks differ by this much, because leases and certificates depend on clocks that agree. */
#define CLOCK_DIFFERENCE_MS 5000
/* Warn about prefixes that have used this fraction of their quotas, but about no more than this many. */
#define PREFIX_QUOTA_WARNING_RATIO 0.8
#define PREFIX_QUOTA_WARNINGS_MAX 5u
/* Suggest a quota for a prefix with most of the data if it has this size or a quarter of the storage quota, and if
   there are enough other keys for the quota to protect. */
#define DOMINANT_PREFIX_BYTES (256ull * 1024 * 1024)
#define DOMINANT_PREFIX_OTHER_KEYS 10u
/* A longer prefix wouldn't fit into a diagnostic. */
#define PREFIX_LABEL_BYTES 96u

static const char *plural_suffix(uint64_t count)
{
    return count == 1 ? "" : "s";
}

/* `whole` must not be 0. Both numbers come from another member, so the multiplication must be guarded against
   overflow. */
static uint64_t percent_of(uint64_t part, uint64_t whole)
{
    return part <= UINT64_MAX / 100 ? 100 * part / whole : part / (whole / 100 + 100);
}

static bool state_is_voter(const struct member_state *state)
{
    return state->member->role == MEMBER_VOTER;
}

/* Returns true if the member is recovering from data loss. A wiped node sends no report until it has rejoined, so an
   empty node counts as recovering. */
static bool is_recovering(const struct member_state *state)
{
    return state->report != NULL ? state->report->is_recovering != 0 : state->is_empty;
}

/* ---- rules for one member ---- */

static void check_reachability(const struct cluster_state *cluster, const struct member_state *state,
                               struct diagnostics *out)
{
    static const struct symptom unreachable = {DIAGNOSTIC_WARNING, "", .after = " are unreachable"};
    if (state->is_reachable) return;

    struct diagnostic *diagnostic = symptom_add(out, &unreachable, state, 0, "%s is unreachable", member_label(state));
    /* Without a leader, this node may be the one that is cut off, and an empty member couldn't get the data back. */
    if (is_kubernetes(cluster)) {
        WHY(diagnostic, "A member catches up automatically once its pod runs. The pod's events say why it doesn't.%s",
            cluster->has_leader ? " If its volume is lost, delete its PersistentVolumeClaim and then the pod." : "");
    } else {
        WHY(diagnostic, "An unreachable node is down, or cut off. Start it, or fix its network, and it catches up.%s%s",
            cluster->has_leader ? " If its disk is lost, see 'A node is wiped' in docs/guides/troubleshooting.md. If "
                                  "its machine is gone, use `coracle member replace`."
                                : "",
            is_systemd(cluster) ? " Run this command on its host:" : "");
    }
    diagnostic_suggest_starting(cluster, diagnostic);
    if (!state->is_unresolved) return;

    static const struct symptom unresolved = {DIAGNOSTIC_NOTE, "DNS doesn't resolve the host names of ", .after = ""};
    diagnostic =
        symptom_add(out, &unresolved, state, 0, "DNS doesn't resolve the host name of %s", member_label(state));
    WHY(diagnostic, "%s Then the members reconnect by themselves.",
        is_kubernetes(cluster)
            ? "That is normal while a pod doesn't run. If it runs, repair the cluster's DNS, or allow "
              "the pods to reach it, instead of scaling or recovering."
            : "Repair the DNS record, or this host's resolver.");
    if (is_kubernetes(cluster)) diagnostic_suggest_kubectl(cluster, diagnostic, "get pods -o wide");
}

static bool reports_missing_link(const struct member_state *from, uint32_t to)
{
    return state_is_voter(from) && from->report != NULL && (from->report->missing_links >> to & 1);
}

/* Both ends must say so, because one of them may have just started, or may have another configuration. */
static void check_links(const struct cluster_state *cluster, uint32_t slot, struct diagnostics *out)
{
    const struct member_state *members = cluster->members;
    for (uint32_t i = slot + 1; i < cluster->member_count; i++) {
        if (!reports_missing_link(&members[slot], i) || !reports_missing_link(&members[i], slot)) continue;
        struct diagnostic *diagnostic =
            diagnostic_add(out, DIAGNOSTIC_WARNING, "%s and %s have no connection to each other",
                           member_label(&members[slot]), member_label(&members[i]));
        WHY(diagnostic, "Both run, but the cluster may stop if another member fails or restarts. Their logs say why. "
                        "Check DNS and the peer port, in both directions.");
    }
}

static void check_copy(const struct member_state *state, struct diagnostics *out)
{
    if (state->copy_host == NULL) return;
    struct diagnostic *diagnostic =
        diagnostic_add(out, DIAGNOSTIC_WARNING, "A copy of %s was kept out; it connects from %s", member_label(state),
                       state->copy_host);
    WHY(diagnostic, "That process has the member's key, but can't be reached at the member's address. It can't disturb "
                    "the cluster, but it has all data. It is a clone, the member has moved, or its peer port is "
                    "blocked. See 'A node has moved' in docs/guides/troubleshooting.md.");
}

void diagnostics_slow_action(const struct configured_member *member, const struct slow_member *slow, struct buffer *out)
{
    if (member->witness) {
        buffer_append_string(out, "It is a witness, so there is no leadership or client to move away from it.");
        return;
    }
    if (slow->lost_leadership) buffer_append_string(out, "Leadership has moved away from it. ");
    if (slow->sheds) { /* only while the others are a majority */
        buffer_append_string(
            out, "The other members don't wait for it, and clients that know their addresses move to them.");
    } else {
        buffer_append_format(out, "%s, because %s.",
                             slow->lost_leadership ? "It still serves all its clients" : "Nothing is done about it",
                             health_hold_text(slow->hold));
    }
}

static void check_staying_clients(const struct member_state *state, struct diagnostics *out)
{
    const struct member_report *report = state->report;
    if (report == NULL || report->staying_returned + report->staying_unchecked + report->staying_other == 0) return;
    struct diagnostic *diagnostic =
        diagnostic_add(out, DIAGNOSTIC_NOTE, "Some clients stay on the slow %s", member_label(state));
    diagnostic->members[diagnostic->member_count++].state = state;
    WHY(diagnostic,
        "A slow member rejects calls so that etcd's Go client retries them elsewhere. Go clients that return after "
        "each rejection: %llu; give them all endpoints, and give their calls a deadline. Go clients with too few calls "
        "to tell whether they could leave: %llu. Clients that can't be sent away, such as other libraries, proxies, "
        "and commands that address this member: %llu.",
        (unsigned long long)report->staying_returned, (unsigned long long)report->staying_unchecked,
        (unsigned long long)report->staying_other);
}

/* Each slow member has a diagnostic of its own, because the causes and the actions differ. */
static void check_slowness(const struct member_state *state, struct diagnostics *out)
{
    const struct slow_member *slow = &state->slow;
    bool is_disk_full = state->report != NULL && state->report->is_disk_full != 0; /* check_disk says so */
    if (slow->verdict.cause == HEALTH_OK || (slow->verdict.cause == HEALTH_DISK && is_disk_full)) return;

    struct buffer what = {0};
    health_describe(member_label(state), &slow->verdict, slow->hanging, &what);
    struct diagnostic *diagnostic = diagnostic_add(out, DIAGNOSTIC_WARNING, "%s", buffer_string(&what));
    diagnostic->members[diagnostic->member_count++].state = state;
    buffer_clear(&what);
    diagnostics_slow_action(state->member, slow, &what);
    WHY(diagnostic, "%s %s", buffer_string(&what), health_cause_advice(slow->verdict.cause));
    buffer_free(&what);
    check_staying_clients(state, out);
}

/* Without a leader, no member serves, and the summary says why. */
static bool rejects_requests(const struct cluster_state *cluster, const struct member_state *state)
{
    return cluster->has_leader && state->report != NULL && state->report->is_unavailable != 0 &&
           !state->member->witness;
}

static void check_availability(const struct cluster_state *cluster, const struct member_state *state,
                               struct diagnostics *out)
{
    static const struct symptom unavailable = {DIAGNOSTIC_WARNING, "", .after = " can't serve, and reject requests"};
    if (!rejects_requests(cluster, state)) return;
    struct diagnostic *diagnostic =
        symptom_add(out, &unavailable, state, 0, "%s can't serve, and rejects requests", member_label(state));
    WHY(diagnostic, "A member can't serve while it is cut off from the leader, or too far behind it; its /readyz says "
                    "which. Clients that have other endpoints use those.");
}

static void check_progress(const struct member_state *state, struct diagnostics *out)
{
    static const struct symptom recovering = {DIAGNOSTIC_WARNING, "", .after = " are recovering and don't vote"};
    static const struct symptom behind = {DIAGNOSTIC_WARNING, "", " are behind", .unit = "entries"};
    struct diagnostic *diagnostic;
    if (state->report != NULL && state->report->is_recovering != 0) {
        diagnostic = symptom_add(out, &recovering, state, 0, "%s is recovering and doesn't vote", member_label(state));
        WHY(diagnostic, "A recovering member may have lost data, and will vote again once it has caught up. Keep the "
                        "other members running.");
    }
    if (state->is_reachable && state->entries_behind != UINT64_MAX && state->entries_behind >= ENTRIES_BEHIND) {
        diagnostic = symptom_add(out, &behind, state, state->entries_behind, "%s is %" PRIu64 " entries behind",
                                 member_label(state), state->entries_behind);
        WHY(diagnostic, "If the lag doesn't shrink, the member's disk or network is too slow.");
    }
}

static void check_role(const struct member_state *state, struct diagnostics *out)
{
    static const struct symptom joining = {DIAGNOSTIC_NOTE, "", .after = " are not voters yet"};
    static const struct symptom learner = {DIAGNOSTIC_NOTE, "", .after = " are not voters"};
    /* A learner that serves clients is meant to remain a learner. */
    bool stays_learner =
        state->member->role == MEMBER_LEARNER && state->report != NULL && state->report->serves_as_learner != 0;
    if (state_is_voter(state) || stays_learner) return;

    bool is_joining = state->member->role == MEMBER_JOINING;
    struct diagnostic *diagnostic =
        symptom_add(out, is_joining ? &joining : &learner, state, 0, "%s is not a voter", member_label(state));
    if (is_joining) {
        WHY(diagnostic, "A joining member is promoted automatically once it has caught up.");
        return;
    }
    WHY(diagnostic, "A learner remains a learner until you promote it.");
    const char *name = diagnostic_worst_name(diagnostic);
    COMMAND(diagnostic, "coracle member promote %016" PRIx64, diagnostic->members[0].state->member->id);
    if (name != NULL) COMMAND(diagnostic, "coracle member promote %s", name);
}

static void check_deleted_files(const struct cluster_state *cluster, const struct member_state *state,
                                struct diagnostics *out)
{
    static const struct symptom deleted = {DIAGNOSTIC_BAD, "Files of ", .after = " were deleted or replaced"};
    if (state->report->lacks_files == 0) return;
    struct diagnostic *diagnostic =
        symptom_add(out, &deleted, state, 0, "Files of %s were deleted or replaced", member_label(state));
    WHY(diagnostic,
        "The data is still in memory, so make a backup before any node stops; you may have to restore it. Then read "
        "'Files were deleted' in docs/guides/troubleshooting.md.");
    diagnostic_suggest_backup(cluster, diagnostic);
}

static void check_tmpfs(const struct member_state *state, struct diagnostics *out)
{
    static const struct symptom in_memory = {DIAGNOSTIC_WARNING, "The data of ", .after = " is on tmpfs or ramfs"};
    if (state->report->is_in_memory == 0) return;
    struct diagnostic *diagnostic =
        symptom_add(out, &in_memory, state, 0, "The data of %s is on tmpfs or ramfs", member_label(state));
    WHY(diagnostic, "A reboot wipes such a member, so acknowledged writes can be lost. One member at a time, stop it, "
                    "move its data directory to a disk, and start it with the new path.");
}

#define DISKS_OF_A_MAJORITY "Writes wait for a slow disk only if the other members aren't a majority. "

static void check_disk(const struct cluster_state *cluster, const struct member_state *state, struct diagnostics *out)
{
    static const struct symptom full = {DIAGNOSTIC_BAD, "The disks of ", .after = " are full"};
    static const struct symptom no_inodes = {DIAGNOSTIC_BAD, "The file systems of ",
                                             .after = " have run out of inodes"};
    static const struct symptom small = {DIAGNOSTIC_WARNING, "The disks of ", " have too little free space",
                                         .unit = "MB short"};
    static const struct symptom small_witness = {DIAGNOSTIC_WARNING, "The disks of the witnesses ",
                                                 " have too little free space", .unit = "MB short"};
    static const struct symptom slow = {DIAGNOSTIC_WARNING, "The disks of ", " are slow", .unit = "ms per fsync"};
    static const struct symptom hanging = {DIAGNOSTIC_WARNING, "Writes hang on the disks of ", "", .unit = "s"};
    const struct member_report *report = state->report;
    struct diagnostic *diagnostic;
    if (report->lacks_inodes != 0) {
        diagnostic =
            symptom_add(out, &no_inodes, state, 0, "The file system of %s has run out of inodes", member_label(state));
        WHY(diagnostic, "The member can't create files, however many bytes are free. It saves no snapshots, and stops "
                        "storing writes once its log needs another file. Remove files outside of the data directory.");
        COMMAND(diagnostic, "df -i");
        if (is_kubernetes(cluster)) diagnostic_suggest_kubectl(cluster, diagnostic, "get pvc");
    } else if (report->is_disk_full != 0) {
        diagnostic = symptom_add(out, &full, state, 0, "The disk of %s is full", member_label(state));
        WHY(diagnostic,
            "Puts are rejected unless a majority has free space. A member needs space for a new snapshot of up to "
            "%" PRIu64 " MB beside its files. Enlarge the disk, or remove files outside of the data directory. Before "
            "you delete keys instead, see 'A disk is full' in docs/guides/troubleshooting.md.",
            report->snapshot_estimate_bytes / 1000000 + 1);
        COMMAND(diagnostic, "df -h");
        if (is_kubernetes(cluster)) diagnostic_suggest_kubectl(cluster, diagnostic, "get pvc");
    } else if (report->disk_free_bytes < report->disk_needed_bytes) {
        uint64_t free_mb = report->disk_free_bytes / 1000000, needed_mb = report->disk_needed_bytes / 1000000 + 1;
        diagnostic = symptom_add(out, state->member->witness ? &small_witness : &small, state, needed_mb - free_mb,
                                 "The disk of %s has %" PRIu64 " MB free, and the member needs %" PRIu64 " MB",
                                 member_label(state), free_mb, needed_mb);
        WHY(diagnostic, "%s Enlarge the disk, remove files outside of the data directory, or delete keys.",
            state->member->witness
                ? "While another member is down, the witness keeps a long log and two snapshots of "
                  "the cluster's data. If they don't fit, writes stop."
                : "A member's log and two snapshots must fit on its disk, or it stops storing writes.");
        COMMAND(diagnostic, "df -h");
        if (is_kubernetes(cluster)) diagnostic_suggest_kubectl(cluster, diagnostic, "get pvc");
    }
    if (report->is_disk_full != 0) return;                /* its writes wait for space, not for the device */
    if (state->slow.verdict.cause == HEALTH_DISK) return; /* check_slowness says more */
    uint64_t age_s = report->write_age_ns / TIME_NS_PER_S;
    if (age_s >= HANGING_WRITE_S) {
        diagnostic =
            symptom_add(out, &hanging, state, age_s, "The disk of %s hasn't finished a write for %" PRIu64 " s",
                        member_label(state), age_s);
        WHY(diagnostic, DISKS_OF_A_MAJORITY "Check the storage and the kernel's log.");
    } else if (report->log_sync_us >= SLOW_SYNC_US) {
        uint64_t sync_ms = report->log_sync_us / 1000;
        diagnostic = symptom_add(out, &slow, state, sync_ms, "The disk of %s is slow: an fsync takes %" PRIu64 " ms",
                                 member_label(state), sync_ms);
        WHY(diagnostic, "That is the mean of the last minutes. " DISKS_OF_A_MAJORITY "%s",
            health_cause_advice(HEALTH_DISK));
    }
}

static void check_audit_losses(const struct cluster_state *cluster, const struct member_state *state,
                               struct diagnostics *out)
{
    static const struct symptom lines = {DIAGNOSTIC_WARNING, "The audit logs of ", " are missing lines",
                                         .unit = "lost"};
    static const struct symptom gaps = {DIAGNOSTIC_WARNING, "The audit logs of ", " have gaps", .unit = "so far"};
    uint64_t line_count = state->report->audit_lines_missing, gap_count = state->report->audit_gap_count;
    struct diagnostic *diagnostic;
    if (line_count > 0) {
        diagnostic = symptom_add(out, &lines, state, line_count, "The audit log of %s is missing %" PRIu64 " line%s",
                                 member_label(state), line_count, plural_suffix(line_count));
        WHY(diagnostic, "The audit log's disk was full or too slow; the node's own log has the cause. The action "
                        "lines_missing marks each gap in the audit log. This warning remains until a restart.");
        diagnostic_suggest_audit_warnings(cluster, diagnostic);
    }
    if (gap_count > 0) {
        diagnostic = symptom_add(out, &gaps, state, gap_count, "The audit log of %s has %" PRIu64 " gap%s",
                                 member_label(state), gap_count, plural_suffix(gap_count));
        WHY(diagnostic,
            "The file was deleted, moved or truncated, or the node crashed or ran without an audit log. Lines with the "
            "action lines_missing give the reason. This warning remains until the node is restarted.");
        diagnostic_suggest_audit_warnings(cluster, diagnostic);
    }
}

static const char *name_of(const struct cluster_state *cluster, enum named_setting setting)
{
    return setting_name(setting, cluster->platform.runs_as_etcd);
}

static void check_audit_level(const struct cluster_state *cluster, const struct member_state *state,
                              struct diagnostics *out)
{
    static const struct symptom no_log = {DIAGNOSTIC_WARNING, "", .after = " run without an audit log"};
    static const struct symptom no_reads = {DIAGNOSTIC_WARNING, "", .after = " run without auditing reads"};
    uint64_t level = state->report->audit_level;
    for (uint32_t i = 0; i < cluster->member_count && !state->member->witness; i++) {
        const struct member_state *other = &cluster->members[i];
        if (other->report == NULL || other->report->audit_level <= level) continue;
        const char *flag = name_of(cluster, level == 0 ? NAME_OF_AUDIT_LOG : NAME_OF_AUDIT_READS);
        struct diagnostic *diagnostic =
            symptom_add(out, level == 0 ? &no_log : &no_reads, state, 0, "%s runs without %s, unlike %s",
                        member_label(state), flag, member_label(other));
        WHY(diagnostic,
            "Each node audits only the requests that it receives, so a client can bypass the audit log by using such a "
            "node. Restart it with %s.",
            flag);
        return;
    }
}

static void check_memory(const struct cluster_state *cluster, const struct member_state *state, struct diagnostics *out)
{
    static const struct symptom full = {DIAGNOSTIC_BAD, "The memory of ", " is full", .unit = "MiB"};
    static const struct symptom high = {DIAGNOSTIC_WARNING, "", " have used much of their memory", .unit = "%"};
    const struct member_report *report = state->report;
    if (report->is_memory_full != 0) {
        uint64_t used_mib = report->memory_used_bytes >> 20;
        struct diagnostic *diagnostic =
            symptom_add(out, &full, state, used_mib, "The memory of %s is full", member_label(state));
        uint64_t limit_mib = report->memory_limit_bytes >> 20;
        WHY(diagnostic,
            "%s uses %" PRIu64 " of %" PRIu64
            " MiB, and counts as full at 75 %%. Unless a majority has free memory, new keys are rejected. At 100 %%, "
            "updates are rejected, too. Delete keys until less than %" PRIu64
            " MiB remain, or raise the limit of its container, "
            "and %s if that is set, to at least %" PRIu64 " MiB.",
            member_label(state), used_mib, limit_mib, limit_mib * MEMORY_RESUME_PERCENT / 100,
            name_of(cluster, NAME_OF_MEMORY_LIMIT), (used_mib + 1) * 100 / MEMORY_RESUME_PERCENT + 1);
        COMMAND(diagnostic, "coracle usage");
    } else if (report->memory_limit_bytes > 0 && report->memory_used_bytes > report->memory_limit_bytes / 5 * 3) {
        uint64_t percent = percent_of(report->memory_used_bytes, report->memory_limit_bytes);
        struct diagnostic *diagnostic = symptom_add(
            out, &high, state, percent, "%s has used %" PRIu64 " %% of its memory", member_label(state), percent);
        WHY(diagnostic, "Hardly any history is kept at 65 %%, and new keys are rejected at 75 %%. Delete keys, compact "
                        "more often, or give the member more memory.");
        COMMAND(diagnostic, "coracle usage");
    }
}

static void check_memory_fit(const struct member_state *state, struct diagnostics *out)
{
    static const struct symptom overflow = {DIAGNOSTIC_WARNING, "The memory of ", " overflows to the disk",
                                            .unit = "MiB"};
    static const struct symptom compressed = {DIAGNOSTIC_WARNING, "The data fits into the memory of ",
                                              " only because it compresses", .unit = "MiB uncompressed"};
    const struct member_report *report = state->report;
    struct diagnostic *diagnostic;
    if (report->memory_overflow_bytes > 0) {
        uint64_t mib = report->memory_overflow_bytes >> 20;
        diagnostic =
            symptom_add(out, &overflow, state, mib, "%" PRIu64 " MiB of %s's memory have overflowed to the disk", mib,
                        member_label(state));
        WHY(diagnostic, "Nothing is lost, but requests for that data are much slower. Restart the member once its data "
                        "fits. Until then, give it more memory, delete keys, or stop other processes beside it.");
        COMMAND(diagnostic, "coracle usage");
    }

    uint64_t full_bytes = report->memory_limit_bytes / 100 * MEMORY_FULL_PERCENT;
    if (full_bytes > 0 && report->is_memory_full == 0 &&
        report->quota_used_bytes > full_bytes + KV_COMPRESSED_UNIT_BYTES && report->memory_used_bytes < full_bytes) {
        uint64_t mib = report->quota_used_bytes >> 20;
        diagnostic = symptom_add(out, &compressed, state, mib,
                                 "The data fits into the memory of %s only because it compresses", member_label(state));
        WHY(diagnostic,
            "Encrypted values don't compress. Before you encrypt them, give each member %" PRIu64 " MiB of memory.",
            roundup(2 * mib, 128));
    }
}

#define EARLY_COMPACTION "Writes aren't affected, but clients that read old revisions may find them compacted. "

static void explain_early_compaction(const struct cluster_state *cluster, uint64_t bound, struct diagnostic *diagnostic)
{
    switch (bound) {
    case HISTORY_BOUND_SETTINGS:
        WHY(diagnostic, EARLY_COMPACTION "The history exceeded its configured size. To keep more, raise %s or %s.",
            name_of(cluster, NAME_OF_HISTORY), name_of(cluster, NAME_OF_QUOTA));
        break;
    case HISTORY_BOUND_MEMORY:
        WHY(diagnostic,
            EARLY_COMPACTION "The member's memory can't hold more history. To keep more, give it more memory.");
        break;
    case HISTORY_BOUND_DISK:
        WHY(diagnostic, EARLY_COMPACTION
            "The member's disk can't hold more history. To keep more, enlarge it, or remove other files.");
        break;
    default: /* another release */
        WHY(diagnostic, EARLY_COMPACTION "The member's log says why.");
    }
}

static void check_store_limits(const struct cluster_state *cluster, const struct member_state *state,
                               struct diagnostics *out)
{
    static const struct symptom quota = {DIAGNOSTIC_WARNING, "", " have used most of their quota", .unit = "%"};
    static const struct symptom compacted = {DIAGNOSTIC_NOTE, "", " have compacted the history early",
                                             .unit = "so far"};
    const struct member_report *report = state->report;
    struct diagnostic *diagnostic;
    if (report->quota_bytes > 0 && report->quota_used_bytes > report->quota_bytes / 5 * 4) {
        uint64_t percent = percent_of(report->quota_used_bytes, report->quota_bytes);
        diagnostic = symptom_add(out, &quota, state, percent, "%s has used %" PRIu64 " %% of its quota",
                                 member_label(state), percent);
        WHY(diagnostic, "Once the quota is exceeded, puts are rejected. Delete keys, or raise %s on all nodes.",
            name_of(cluster, NAME_OF_QUOTA));
    }
    if (report->early_compactions > 0) {
        diagnostic = symptom_add(out, &compacted, state, report->early_compactions,
                                 "%s has compacted the history early %" PRIu64 " time%s", member_label(state),
                                 report->early_compactions, plural_suffix(report->early_compactions));
        explain_early_compaction(cluster, report->early_bound, diagnostic);
    }
}

static void check_process_limits(const struct cluster_state *cluster, const struct member_state *state,
                                 struct diagnostics *out)
{
    static const struct symptom files = {DIAGNOSTIC_WARNING, "", " are near their limit of open files", .unit = "%"};
    static const struct symptom threads = {DIAGNOSTIC_WARNING, "", " can start few more threads", .unit = "left",
                                           .is_lower_worse = true};
    const struct member_report *report = state->report;
    struct diagnostic *diagnostic;
    if (report->open_files_max > 0 && report->open_files > report->open_files_max / 5 * 4) {
        diagnostic = symptom_add(out, &files, state, percent_of(report->open_files, report->open_files_max),
                                 "%s has %" PRIu64 " open files, and its limit is %" PRIu64, member_label(state),
                                 report->open_files, report->open_files_max);
        WHY(diagnostic, "Raise %s, or reduce the number of client connections.",
            is_systemd(cluster)      ? "LimitNOFILE= for the service"
            : is_kubernetes(cluster) ? "the limit in the settings of the container runtime"
                                     : "the limit with `ulimit -n`");
        if (is_systemd(cluster)) COMMAND(diagnostic, "systemctl edit coracle");
    }
    if (report->thread_headroom > 0 && report->thread_headroom <= THREADS_NEEDED) {
        uint64_t left = report->thread_headroom - 1;
        diagnostic = symptom_add(out, &threads, state, left, "%s can start only %" PRIu64 " more thread%s",
                                 member_label(state), left, plural_suffix(left));
        WHY(diagnostic,
            "Without new threads, a node can't verify passwords or resolve host names, and may fail to restart. "
            "Raise %s.",
            is_systemd(cluster)      ? "TasksMax= or LimitNPROC= for the service"
            : is_kubernetes(cluster) ? "the kubelet's podPidsLimit"
                                     : "the limit with `ulimit -u`, or the container's PID limit");
        if (is_systemd(cluster)) COMMAND(diagnostic, "systemctl edit coracle");
    }
}

static void diagnostics_check_certificate(const struct cluster_state *cluster, const struct member_state *state,
                                          struct diagnostics *out)
{
    static const struct symptom expired = {DIAGNOSTIC_BAD, "Certificates of ",
                                           .after = " have expired, or expire within a day"};
    static const struct symptom expiring = {DIAGNOSTIC_WARNING, "Certificates of ", " expire soon", .unit = "d",
                                            .is_lower_worse = true};
    uint64_t days = state->report->certificate_days;
    if (days == 0 || days > CERTIFICATE_DAYS) return;

    struct diagnostic *diagnostic =
        days == 1 ? symptom_add(out, &expired, state, 0, "A certificate of %s has expired, or expires within a day",
                                member_label(state))
                  : symptom_add(out, &expiring, state, days - 1, "A certificate of %s expires in %" PRIu64 " day%s",
                                member_label(state), days - 1, plural_suffix(days - 1));
    if (is_kubernetes(cluster)) {
        WHY(diagnostic, "Renew the certificate in its Secret, or find out why cert-manager hasn't. The pods reload it "
                        "without a restart.");
        diagnostic_suggest_kubectl(cluster, diagnostic, "get secrets --field-selector=type=kubernetes.io/tls");
        return;
    }
    WHY(diagnostic, "Renew the certificate and copy it to the node, which reloads it without a restart.");
    const char *name = diagnostic_worst_name(diagnostic);
    if (name != NULL) COMMAND(diagnostic, "coracle cert node %s --renew", name);
}

static void check_access(const struct cluster_state *cluster, const struct member_state *state, struct diagnostics *out)
{
    static const struct symptom plaintext = {DIAGNOSTIC_NOTE, "", .after = " serve clients without TLS"};
    static const struct symptom open = {DIAGNOSTIC_WARNING, "Anyone who can reach one of ",
                                        .after = " can read and change all keys"};
    static const struct symptom closed = {DIAGNOSTIC_BAD, "", .after = " reject remote clients"};
    if (state->member->witness) return; /* a witness serves no clients */
    bool is_plain = (state->report->exposed_ports & 1) != 0;
    struct diagnostic *diagnostic;
    if (cluster->has_authentication) {
        if (!is_plain) return;
        diagnostic = symptom_add(out, &plaintext, state, 0, "%s serves clients without TLS", member_label(state));
        WHY(diagnostic, "Passwords and data cross the network in plaintext.");
    } else if (state->report->login_need != API_LOGIN_NEEDED_BY_NONE) {
        diagnostic = symptom_add(out, &closed, state, 0, "%s rejects remote clients", member_label(state));
        WHY(diagnostic,
            "Authentication is off, so only clients on a node's own host, or with a certificate of their own, are "
            "served. Run the command on a node's host. See '" API_CLOSED_SECTION
            "' in docs/guides/troubleshooting.md.");
        COMMAND(diagnostic, "coracle auth enable");
    } else if (is_plain || (state->report->unguarded_ports & 1) != 0) {
        diagnostic = symptom_add(out, &open, state, 0, "Anyone who can reach %s can read and change all keys",
                                 member_label(state));
        WHY(diagnostic,
            "The client port is open to other hosts, without client certificates and without "
            "authentication.%s",
            is_kubernetes(cluster) ? " With the Helm chart, set auth.enabled instead of running this command." : "");
        COMMAND(diagnostic, "coracle auth enable");
    }
}

static void check_secret(const struct cluster_state *cluster, const struct member_state *state, struct diagnostics *out)
{
    static const struct symptom differs = {DIAGNOSTIC_WARNING, "The cluster secret configured on ",
                                           .after = " differs from the cluster's"};
    if (state->report->has_other_secret == 0) return;
    struct diagnostic *diagnostic =
        symptom_add(out, &differs, state, 0, "%s%s%s", differs.before, member_label(state), differs.after);
    WHY(diagnostic,
        "If such a member loses its disk, it can't rejoin with that secret. Correct its %s. If you "
        "are rotating the secret, restart the other members with the new one, too.",
        name_of(cluster, NAME_OF_CLUSTER_SECRET));
}

static void check_clock(const struct cluster_state *cluster, const struct member_state *state, struct diagnostics *out)
{
    static const struct symptom differs = {DIAGNOSTIC_WARNING, "The clocks of ", " differ from this node's clock",
                                           .unit = "s"};
    uint64_t there_ms = state->report->clock_ms, here_ms = (uint64_t)cluster->now_ms;
    bool is_ahead = there_ms > here_ms;
    uint64_t difference_ms = is_ahead ? there_ms - here_ms : here_ms - there_ms;
    if (difference_ms < CLOCK_DIFFERENCE_MS + (is_ahead ? 0 : cluster->report_interval_ms)) return;

    struct diagnostic *diagnostic =
        symptom_add(out, &differs, state, difference_ms / 1000, "The clock of %s is %" PRIu64 " s %s this node's clock",
                    member_label(state), difference_ms / 1000, is_ahead ? "ahead of" : "behind");
    WHY(diagnostic, "Certificates, auth tokens and log timestamps depend on synchronized clocks.%s",
        is_kubernetes(cluster) ? " A pod has the clock of its Kubernetes node." : "");
    COMMAND(diagnostic, is_systemd(cluster) ? "timedatectl status" : "date -u");
    if (is_kubernetes(cluster)) diagnostic_suggest_kubectl(cluster, diagnostic, "get pods -o wide");
}

/* ---- cluster-wide rules ---- */

/* Reports a cluster that admits new nodes by their address alone. That is a warning if other hosts can reach a peer
   port without credentials, and otherwise only a note. */
static void check_admission(const struct cluster_state *cluster, struct diagnostics *out)
{
    if (!cluster->trusts_addresses) return;
    bool is_exposed = false;
    for (uint32_t i = 0; i < cluster->member_count; i++) {
        const struct member_report *report = cluster->members[i].report;
        is_exposed |= report != NULL && (report->unguarded_ports & 2) != 0;
    }
    struct diagnostic *diagnostic = diagnostic_add(out, is_exposed ? DIAGNOSTIC_WARNING : DIAGNOSTIC_NOTE,
                                                   "The cluster admits new nodes by address alone");
    WHY(diagnostic,
        "Anyone who takes over the address of a stopped member, or the name of a pod in k8s mode, becomes "
        "a member and receives all data. To require credentials, restart the nodes one by one with the "
        "same %s, or enable authentication. The command generates a secret.",
        name_of(cluster, NAME_OF_CLUSTER_SECRET));
    COMMAND(diagnostic, "openssl rand -hex 32");
}

static void check_versions(const struct cluster_state *cluster, struct diagnostics *out)
{
    const char *first = "";
    for (uint32_t i = 0; i < cluster->member_count; i++) {
        const char *version = cluster->members[i].version;
        if (version[0] == '\0') continue;
        if (first[0] == '\0') first = version;
        if (strcmp(first, version) == 0) continue;
        struct diagnostic *diagnostic =
            diagnostic_add(out, DIAGNOSTIC_NOTE, "The members run different versions: %s and %s", first, version);
        WHY(diagnostic, "Upgrade the remaining members. The upgrade is finalized automatically a day later.");
        return;
    }
}

/* Returns the ordinal of the pod `name` in the StatefulSet of the pod `sibling`, or -1. It has one digit. */
static int pod_ordinal(const char *name, const char *sibling)
{
    size_t size = strlen(sibling);
    if (size < 3 || sibling[size - 2] != '-' || strlen(name) != size || memcmp(name, sibling, size - 1) != 0) return -1;
    return name[size - 1] >= '0' && name[size - 1] <= '9' ? name[size - 1] - '0' : -1;
}

/* `kubectl scale` deletes a StatefulSet's last pods, and leaves their members. A pod can't see the number of replicas,
   so this looks like any other outage of the last pod. The command is harmless in that case. */
static void check_scale_down(const struct cluster_state *cluster, struct diagnostics *out)
{
    const struct member_state *last = NULL;
    int last_ordinal = 0;
    for (uint32_t i = 0; i < cluster->member_count && is_kubernetes(cluster); i++) {
        const struct member_state *state = &cluster->members[i];
        int ordinal = has_plain_name(state) ? pod_ordinal(state->member->node_id, cluster->node_id) : -1;
        /* A member and its successor have the same name. */
        if (ordinal < last_ordinal || (ordinal == last_ordinal && !state->is_reachable)) continue;
        last = state;
        last_ordinal = ordinal;
    }
    if (last == NULL || last->is_reachable) return;

    struct diagnostic *diagnostic = diagnostic_add(out, cluster->has_leader ? DIAGNOSTIC_WARNING : DIAGNOSTIC_BAD,
                                                   "The StatefulSet may have fewer pods than the cluster has members");
    WHY(diagnostic,
        "Scaling a StatefulSet down removes no member. If that happened, scaling up again heals the cluster, "
        "and no data is lost. Keep the volumes. To shrink it afterwards, lower the Helm chart's "
        "replicaCount, or first run `coracle k8s scale`.");
    const char *name = last->member->node_id;
    diagnostic_suggest_kubectl(cluster, diagnostic, "scale statefulset %.*s --replicas=%d", (int)strlen(name) - 2, name,
                               last_ordinal + 1);
}

static void check_size(const struct cluster_state *cluster, struct diagnostics *out)
{
    unsigned voters = 0;
    for (uint32_t i = 0; i < cluster->member_count; i++) voters += state_is_voter(&cluster->members[i]);
    if (voters >= 3) return;
    struct diagnostic *diagnostic =
        diagnostic_add(out, DIAGNOSTIC_NOTE, "The cluster can't tolerate the failure of a member");
    WHY(diagnostic, "A cluster of three voters tolerates one failure. %s",
        is_kubernetes(cluster) ? "With the Helm chart, set replicaCount to 3." : "Add members on other hosts.");
    if (!is_kubernetes(cluster)) COMMAND(diagnostic, "coracle member add --help");
}

static bool are_voters_on_one_host(const struct member_state *a, const struct member_state *b)
{
    return a != b && a->report != NULL && b->report != NULL && a->report->machine != 0 &&
           a->report->machine == b->report->machine && state_is_voter(a) && state_is_voter(b);
}

/* Two voters on one host fail together. */
static void check_shared_host(const struct cluster_state *cluster, const struct member_state *state,
                              struct diagnostics *out)
{
    static const struct symptom shares = {DIAGNOSTIC_NOTE, "", .after = " each share a host with another voter"};
    for (uint32_t i = 0; i < cluster->member_count; i++) {
        if (!are_voters_on_one_host(state, &cluster->members[i])) continue;
        struct diagnostic *diagnostic =
            symptom_add(out, &shares, state, 0, "%s shares a host with another voter", member_label(state));
        WHY(diagnostic, "A failure of that host takes down several voters. That is fine for testing.");
        if (is_kubernetes(cluster)) diagnostic_suggest_kubectl(cluster, diagnostic, "get pods -o wide");
        return;
    }
}

/* ---- rules for prefixes ---- */

/* Writes the percent-encoded prefix as the subject of a sentence. Returns true if that is the prefix itself, which is
   then safe to use unquoted in a shell command. */
static bool prefix_label(const struct cluster_state *cluster, struct bytes prefix, char out[static PREFIX_LABEL_BYTES])
{
    struct buffer encoded = {0};
    buffer_append_for_url(&encoded, prefix);
    bool is_shown = cluster->names_prefixes && encoded.size < PREFIX_LABEL_BYTES;
    bool is_plain = is_shown && encoded.size == prefix.size && prefix.data[0] != '-' && prefix.data[0] != '~';
    text_format(out, PREFIX_LABEL_BYTES, "%s", is_shown ? buffer_string(&encoded) : "A prefix");
    buffer_free(&encoded);
    return is_plain;
}

static void check_prefix_quotas(const struct cluster_state *cluster, struct diagnostics *out)
{
    for (uint32_t i = 0; i < cluster->fullest.count && i < PREFIX_QUOTA_WARNINGS_MAX; i++) {
        const struct prefix_use *use = &cluster->fullest.uses[i];
        if (prefix_use_ratio(use) < PREFIX_QUOTA_WARNING_RATIO) return;

        uint64_t keys_percent = use->limit.keys != 0 ? percent_of(use->used.keys, use->limit.keys) : 0;
        uint64_t bytes_percent = use->limit.bytes != 0 ? percent_of(use->used.bytes, use->limit.bytes) : 0;
        bool is_about_keys = keys_percent > bytes_percent;
        char label[PREFIX_LABEL_BYTES];
        prefix_label(cluster, use->prefix, label);
        struct diagnostic *diagnostic =
            diagnostic_add(out, DIAGNOSTIC_WARNING, "%s has used %" PRIu64 " %% of its quota of %s", label,
                           is_about_keys ? keys_percent : bytes_percent, is_about_keys ? "keys" : "bytes");
        WHY(diagnostic, "At the limit, new keys below this prefix are rejected, and all other writes continue. Delete "
                        "keys, or raise the limit with `coracle quota set`.");
        COMMAND(diagnostic, "coracle quota list");
    }
}

static void check_dominant_prefix(const struct cluster_state *cluster, struct diagnostics *out)
{
    struct key_totals used = cluster->dominant.used;
    bool is_large =
        used.bytes >= DOMINANT_PREFIX_BYTES || (cluster->quota_bytes > 0 && used.bytes > cluster->quota_bytes / 4);
    if (!is_large || cluster->live.keys - used.keys < DOMINANT_PREFIX_OTHER_KEYS) return;

    char label[PREFIX_LABEL_BYTES];
    bool is_plain = prefix_label(cluster, cluster->dominant.prefix, label);
    struct diagnostic *diagnostic =
        diagnostic_add(out, DIAGNOSTIC_NOTE, "%s holds %" PRIu64 " %% of the data, and has no quota", label,
                       percent_of(used.bytes, cluster->live.bytes));
    WHY(diagnostic, "If it fills the store, all puts are rejected. With a quota, only new keys below this prefix are.");
    uint64_t suggested_mib = (used.bytes + used.bytes / 2) / (1024 * 1024) + 1;
    COMMAND(diagnostic, "coracle usage");
    bool would_protect = cluster->quota_bytes == 0 || suggested_mib * 1024 * 1024 < cluster->quota_bytes;
    if (is_plain && would_protect)
        COMMAND(diagnostic, "coracle quota set %s --bytes=%" PRIu64 "MiB", label, suggested_mib);
}

/* ---- alarms ---- */

static void check_alarms(const struct cluster_state *cluster, struct diagnostics *out)
{
    if (cluster->is_over_quota) {
        struct diagnostic *diagnostic =
            diagnostic_add(out, DIAGNOSTIC_BAD, "The storage quota was exceeded, so puts are rejected");
        WHY(diagnostic, "Delete keys, or raise %s on all nodes. Then disarm the alarm.",
            name_of(cluster, NAME_OF_QUOTA));
        COMMAND(diagnostic, "coracle alarm disarm");
    }
    if (cluster->is_corrupt) {
        struct diagnostic *diagnostic =
            diagnostic_add(out, DIAGNOSTIC_BAD, "The members' data has diverged, so writes are rejected");
        WHY(diagnostic,
            "Keep the data of all nodes, and read 'A node has diverged' in docs/guides/troubleshooting.md.");
        COMMAND(diagnostic, "coracle hashkv");
    }
}

/* ---- the summary ---- */

/* The first diagnostic, with the same words and the same command as the node's log. */
static void add_obstacle(const struct cluster_state *cluster, struct diagnostics *out)
{
    const struct obstacle *obstacle = cluster->obstacle;
    const char *sentence = obstacle_sentence(obstacle->reason);
    struct diagnostic *diagnostic = diagnostic_add(out, DIAGNOSTIC_BAD, "%c%s", sentence[0] & ~0x20, sentence + 1);
    WHY(diagnostic, "%s", obstacle->advice);
    COMMAND(diagnostic, "%s", obstacle->command);

    out->level = DIAGNOSTIC_BAD;
    text_format(out->sentence, sizeof out->sentence, "%s doesn't take part in a cluster%s%s.", cluster->node_id,
                obstacle->missing[0] != '\0' ? ", and is waiting for " : "", obstacle->missing);
}

/* Names the unreachable voters in the summary. If a voter has lost its data, the cluster waits for every unreachable
   voter, because that voter can't recover until all are back (replog/raft/raft.h, 'Recovering'). */
static void summarize_missing_voters(const struct cluster_state *cluster, unsigned missing, struct diagnostics *out)
{
    struct buffer names = {0};
    unsigned away = 0;
    bool needs_all = false;
    for (uint32_t i = 0; i < cluster->member_count; i++) {
        const struct member_state *state = &cluster->members[i];
        if (!state_is_voter(state)) continue;
        needs_all |= is_recovering(state);
        if (!state->is_reachable) buffer_append_format(&names, "%s%s", away++ > 0 ? ", " : "", member_label(state));
    }
    if (away > 0 && (needs_all || missing >= away)) {
        text_format(out->sentence, sizeof out->sentence, "This node accepts no writes. It is waiting for %s.",
                    buffer_string(&names));
    } else if (away > 0) {
        text_format(out->sentence, sizeof out->sentence,
                    "This node accepts no writes. It is waiting for %u of these: %s.", missing, buffer_string(&names));
    }
    buffer_free(&names);
}

/* Writes the summary for a cluster with a witness. `voters` and `serving` don't count the witness. */
static void summarize_with_witness(unsigned voters, unsigned serving, bool witness_votes, unsigned spare,
                                   const char *rejected, struct diagnostics *out)
{
    char who[48], margin[48] = "";
    text_format(who, sizeof who, "%u of %u data members serve%s", serving, voters, serving == 1 ? "s" : "");
    if (serving == voters) text_format(who, sizeof who, "All %u data members serve", voters);
    if (serving == voters && voters <= 2)
        text_format(who, sizeof who, "%s", voters == 1 ? "The only data member serves" : "Both data members serve");
    if (serving < voters || !witness_votes) {
        text_format(margin, sizeof margin, " The cluster can lose %u more.", spare);
        if (spare == 0) text_format(margin, sizeof margin, " The cluster can't lose another member.");
    }
    text_format(out->sentence, sizeof out->sentence, "%s, %s.%s%s", who,
                witness_votes ? "and the witness votes" : "but the witness doesn't vote", margin, rejected);
}

static void diagnostics_summarize(const struct cluster_state *cluster, struct diagnostics *out)
{
    unsigned voters = 0, serving = 0, witnesses = 0, witnesses_up = 0, rejecting = 0, slow = 0, full = 0;
    for (uint32_t i = 0; i < cluster->member_count; i++) {
        const struct member_state *state = &cluster->members[i];
        if (!state_is_voter(state)) continue;
        voters++;
        bool is_up = state->is_reachable && !is_recovering(state);
        serving += is_up;
        rejecting += is_up && rejects_requests(cluster, state);
        full += is_up && state->report != NULL && state->report->is_disk_full != 0;
        slow += state->slow.verdict.cause != HEALTH_OK;
        witnesses += state->member->witness;
        witnesses_up += state->member->witness && is_up;
    }
    unsigned quorum = voters / 2 + 1;
    char *sentence = out->sentence;
    size_t size = sizeof out->sentence;
    if (!cluster->has_leader || serving < quorum) {
        out->level = DIAGNOSTIC_BAD;
        if (serving < quorum) {
            unsigned missing = quorum - serving;
            text_format(sentence, size, "This node sees only %u of %u members up, and needs %u more to serve.", serving,
                        voters, missing);
            if (witnesses > 0) summarize_missing_voters(cluster, missing, out);
            bool is_data_lost = cluster->obstacle != NULL && cluster->obstacle->reason == OBSTACLE_DATA_LOST;
            if (is_data_lost && cluster->obstacle->missing[0] != '\0') {
                text_format(sentence, size, "Only %u of %u members can vote. First start the missing members: %s.",
                            serving, voters, cluster->obstacle->missing);
            } else if (is_data_lost) {
                text_format(sentence, size, "Only %u of %u members can vote, and waiting won't help.", serving, voters);
            }
        } else {
            text_format(sentence, size, "The members are electing a leader. Writes are unavailable until then.");
        }
        return;
    }
    bool rejects_writes = cluster->is_over_quota || cluster->is_corrupt || serving - full < quorum;
    const char *rejected = rejects_writes ? " Writes are rejected." : "";
    unsigned spare = serving - quorum;
    if (rejecting > 0) {
        text_format(sentence, size, "%u of %u members are up, but %u of them can't serve.%s", serving, voters,
                    rejecting, rejected);
    } else if (witnesses > 0) {
        summarize_with_witness(voters - witnesses, serving - witnesses_up, witnesses_up > 0, spare, rejected, out);
    } else if (serving == voters && slow > 0) {
        text_format(sentence, size, "All %u members serve. %u of them %s slow.%s", voters, slow,
                    slow == 1 ? "is" : "are", rejected);
    } else if (serving == voters) {
        if (voters == 1) text_format(sentence, size, "The only member serves.%s", rejected);
        if (voters > 1) text_format(sentence, size, "All %u members serve.%s", voters, rejected);
    } else if (spare == 0) {
        text_format(sentence, size, "%u of %u members serve. The cluster can't lose another one.%s", serving, voters,
                    rejected);
    } else {
        text_format(sentence, size, "%u of %u members serve. The cluster can lose %u more.%s", serving, voters, spare,
                    rejected);
    }
}

static void check_clients(const struct cluster_state *cluster, uint32_t index, struct diagnostics *out)
{
    struct diagnostic found;
    for (enum reported_role role = 0; role < REPORTED_ROLE_COUNT; role++) {
        if (client_diagnostics_check(cluster, index, role, &found)) *diagnostic_insert(out, found.level) = found;
    }
}

void diagnostics_evaluate(const struct cluster_state *cluster, struct diagnostics *out)
{
    out->level = DIAGNOSTIC_NOTE;
    out->count = 0;

    if (cluster->obstacle != NULL) add_obstacle(cluster, out);
    if (cluster->obstacle != NULL && cluster->member_count == 0) return;

    /* Within a level, the diagnostics keep this order. So whatever endangers the quorum is checked first. */
    diagnostics_summarize(cluster, out);
    if (cluster->obstacle != NULL && cluster->obstacle->reason == OBSTACLE_SPLIT)
        text_format(out->sentence, sizeof out->sentence, "The cluster has split, and you must choose one side.");
    check_alarms(cluster, out);
    for (uint32_t i = 0; i < cluster->member_count; i++) check_reachability(cluster, &cluster->members[i], out);
    for (uint32_t i = 0; i < cluster->member_count; i++) check_links(cluster, i, out);
    check_scale_down(cluster, out);
    for (uint32_t i = 0; i < cluster->member_count; i++) check_copy(&cluster->members[i], out);
    for (uint32_t i = 0; i < cluster->member_count; i++) check_slowness(&cluster->members[i], out);
    for (uint32_t i = 0; i < cluster->member_count; i++) check_availability(cluster, &cluster->members[i], out);
    for (uint32_t i = 0; i < cluster->member_count; i++) check_progress(&cluster->members[i], out);
    for (uint32_t i = 0; i < cluster->member_count; i++) check_clients(cluster, i, out);

    for (uint32_t i = 0; i < cluster->member_count; i++) {
        const struct member_state *state = &cluster->members[i];
        check_role(state, out);
        if (state->report == NULL) continue;
        check_deleted_files(cluster, state, out);
        check_disk(cluster, state, out);
        check_tmpfs(state, out);
        check_audit_losses(cluster, state, out);
        check_audit_level(cluster, state, out);
        check_memory(cluster, state, out);
        check_memory_fit(state, out);
        check_store_limits(cluster, state, out);
        check_process_limits(cluster, state, out);
        diagnostics_check_certificate(cluster, state, out);
        check_access(cluster, state, out);
        check_secret(cluster, state, out);
        check_clock(cluster, state, out);
    }
    check_prefix_quotas(cluster, out);
    check_dominant_prefix(cluster, out);
    check_admission(cluster, out);
    check_versions(cluster, out);
    check_size(cluster, out);
    for (uint32_t i = 0; i < cluster->member_count; i++) check_shared_host(cluster, &cluster->members[i], out);
    backup_diagnostics_check(cluster, out);

    if (out->count > 0 && out->items[0].level > out->level) out->level = out->items[0].level;
    if (is_kubernetes(cluster)) diagnostic_move_commands_into_pod(cluster, out);
}

const char *diagnostic_level_name(enum diagnostic_level level)
{
    static const char *const names[] = {"note", "warning", "bad"};
    return names[level];
}
