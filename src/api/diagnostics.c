#include "api/diagnostics.h"
#include "base/types.h"

#include <inttypes.h>
#include <stdarg.h>

/* Warn if a certificate expires within this many days. The warnings in the node's log use the same threshold. */
#define CERTIFICATE_DAYS 30u
/* Warn about a member that is this many entries behind. With a smaller lag, it catches up within a second. */
#define ENTRIES_BEHIND 10000u
/* Above this WAL sync time, every write is noticeably slow. */
#define SLOW_SYNC_US 100000u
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

/* Inserts a diagnostic, keeping the list sorted with the most severe first. The caller fills in `why` and `command`. */
__attribute__((format(printf, 3, 4))) static struct diagnostic *
add_diagnostic(struct diagnostics *out, enum diagnostic_level level, const char *format, ...)
{
    if (out->count == DIAGNOSTICS_MAX) out->count--;
    uint32_t index = 0;
    while (index < out->count && out->items[index].level >= level) index++;
    memmove(&out->items[index + 1], &out->items[index], (out->count - index) * sizeof out->items[0]);
    out->count++;
    struct diagnostic *diagnostic = &out->items[index];
    *diagnostic = (struct diagnostic){.level = level};
    va_list arguments;
    va_start(arguments, format);
    text_vformat(diagnostic->what, sizeof diagnostic->what, format, arguments);
    va_end(arguments);
    return diagnostic;
}

#define WHY(diagnostic, ...) text_format((diagnostic)->why, sizeof(diagnostic)->why, __VA_ARGS__)
#define COMMAND(diagnostic, ...) text_format((diagnostic)->command, sizeof(diagnostic)->command, __VA_ARGS__)

static const char *member_label(const struct member_state *state)
{
    return state->member->node_id[0] != '\0' ? state->member->node_id : "an unstarted member";
}

/* Returns true if the name is safe to use unquoted in a shell command. An unstarted member has no name, and release 0.4
   accepted any name. */
static bool has_plain_name(const struct member_state *state)
{
    return node_id_is_valid(bytes_of_string(state->member->node_id));
}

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

static void check_reachability(const struct member_state *state, struct diagnostics *out)
{
    if (!state->is_reachable) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_WARNING, "%s is unreachable", member_label(state));
        WHY(diagnostic,
            "Start it or fix its network; it will catch up automatically. If its disk is lost, start it with an empty "
            "data directory. It may then need the cluster secret, or a join token from `coracle member replace`.");
        COMMAND(diagnostic, "systemctl status coracle");
    } else if (state->entries_behind != UINT64_MAX && state->entries_behind >= ENTRIES_BEHIND) {
        struct diagnostic *diagnostic = add_diagnostic(out, DIAGNOSTIC_WARNING, "%s is %" PRIu64 " entries behind",
                                                       member_label(state), state->entries_behind);
        WHY(diagnostic, "It is catching up. If the lag doesn't shrink, its disk or network is too slow.");
    }
    /* A learner that serves clients is meant to remain a learner. */
    bool stays_learner =
        state->member->role == MEMBER_LEARNER && state->report != NULL && state->report->serves_as_learner != 0;
    if (!state_is_voter(state) && !stays_learner) {
        struct diagnostic *diagnostic = add_diagnostic(out, DIAGNOSTIC_NOTE, "%s is not a voter", member_label(state));
        if (state->member->role == MEMBER_JOINING) {
            WHY(diagnostic, "It will be promoted automatically once it has caught up.");
        } else {
            WHY(diagnostic, "It remains a learner until you promote it.");
            COMMAND(diagnostic, "coracle member promote %016" PRIx64, state->member->id);
            if (has_plain_name(state)) COMMAND(diagnostic, "coracle member promote %s", state->member->node_id);
        }
    }
}

static void check_disk(const struct member_state *state, struct diagnostics *out)
{
    const struct member_report *report = state->report;
    if (report->is_disk_full != 0) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_BAD, "The disk of %s is full", member_label(state));
        WHY(diagnostic, "The member can't store writes until you free disk space. In its data directory, only "
                        "*.damaged-<n> is safe to delete.");
    } else if (report->disk_free_bytes < report->disk_needed_bytes) {
        struct diagnostic *diagnostic = add_diagnostic(
            out, DIAGNOSTIC_WARNING, "The disk of %s has %" PRIu64 " MB free, and the member needs %" PRIu64 " MB",
            member_label(state), report->disk_free_bytes / 1000000, report->disk_needed_bytes / 1000000 + 1);
        WHY(diagnostic,
            "%s Remove unrelated files, enlarge the disk, or delete keys. In its data directory, only *.damaged-<n> is "
            "safe to delete.",
            state->member->witness ? "While another member is down, the witness keeps a long log and two snapshots of "
                                     "the cluster's data. If they don't fit, writes stop."
                                   : "Its log and two snapshots must fit on the disk, or it will stop storing writes.");
        COMMAND(diagnostic, "df -h");
    }
    if (report->log_sync_us >= SLOW_SYNC_US) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_WARNING, "The disk of %s is slow: an fsync takes %" PRIu64 " ms",
                           member_label(state), report->log_sync_us / 1000);
        WHY(diagnostic, "Every write waits for the disks of a majority. Check for other processes that use this disk.");
    }
    if (report->is_recovering != 0) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_WARNING, "%s is recovering and doesn't vote", member_label(state));
        WHY(diagnostic,
            "It may have lost data, and will vote again once it has caught up. Keep the other members running.");
    }
}

static void check_audit(const struct cluster_state *cluster, const struct member_state *state, struct diagnostics *out)
{
    const struct member_report *report = state->report;
    if (report->audit_lines_missing > 0) {
        struct diagnostic *diagnostic = add_diagnostic(
            out, DIAGNOSTIC_WARNING, "The audit log of %s is missing %" PRIu64 " line%s", member_label(state),
            report->audit_lines_missing, plural_suffix(report->audit_lines_missing));
        WHY(diagnostic, "The audit log's disk was full or too slow; the node's own log has the cause. The action "
                        "lines_missing marks each gap in the audit log. This warning remains until a restart.");
        COMMAND(diagnostic, "journalctl -u coracle -g 'audit log'");
    }
    if (report->audit_gap_count > 0) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_WARNING, "The audit log of %s has %" PRIu64 " gap%s", member_label(state),
                           report->audit_gap_count, plural_suffix(report->audit_gap_count));
        WHY(diagnostic,
            "The file was deleted, moved or truncated, or the node crashed or ran without an audit log. Lines with the "
            "action lines_missing give the reason. This warning remains until the node is restarted.");
        COMMAND(diagnostic, "journalctl -u coracle -g 'audit log'");
    }

    for (uint32_t i = 0; i < cluster->member_count && !state->member->witness; i++) {
        const struct member_state *other = &cluster->members[i];
        if (other->report == NULL || other->report->audit_level <= report->audit_level) continue;
        const char *flag = report->audit_level == 0 ? "--audit-log" : "--audit-reads";
        struct diagnostic *diagnostic = add_diagnostic(out, DIAGNOSTIC_WARNING, "%s runs without %s, unlike %s",
                                                       member_label(state), flag, member_label(other));
        WHY(diagnostic,
            "Each node audits only the requests that it receives, so a client can bypass the audit log by using this "
            "node. Restart it with %s.",
            flag);
        return;
    }
}

static void check_memory(const struct member_state *state, struct diagnostics *out)
{
    const struct member_report *report = state->report;
    if (report->is_memory_full != 0) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_BAD, "The memory of %s is full", member_label(state));
        WHY(diagnostic,
            "It uses %" PRIu64 " of %" PRIu64
            " MiB. If the cluster needs this member for a quorum, new keys are rejected. Otherwise the member "
            "stops once the data doesn't fit. Delete keys, or give the member more memory.",
            report->memory_used_bytes >> 20, report->memory_limit_bytes >> 20);
        COMMAND(diagnostic, "coracle usage");
    } else if (report->memory_limit_bytes > 0 && report->memory_used_bytes > report->memory_limit_bytes / 5 * 3) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_WARNING, "%s has used %" PRIu64 " %% of its memory", member_label(state),
                           percent_of(report->memory_used_bytes, report->memory_limit_bytes));
        WHY(diagnostic, "History is compacted early at 70 %%, and new keys are rejected at 75 %%. Delete keys, compact "
                        "more often, or give the member more memory.");
        COMMAND(diagnostic, "coracle usage");
    }
}

static void check_limits(const struct member_state *state, struct diagnostics *out)
{
    const struct member_report *report = state->report;
    if (report->quota_bytes > 0 && report->quota_used_bytes > report->quota_bytes / 5 * 4) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_WARNING, "%s has used %" PRIu64 " %% of its quota", member_label(state),
                           percent_of(report->quota_used_bytes, report->quota_bytes));
        WHY(diagnostic,
            "Once the quota is exceeded, puts are rejected. Delete keys, or raise --quota-bytes on all nodes.");
    }
    if (report->open_files_max > 0 && report->open_files > report->open_files_max / 5 * 4) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_WARNING, "%s has %" PRIu64 " open files, and its limit is %" PRIu64,
                           member_label(state), report->open_files, report->open_files_max);
        WHY(diagnostic, "Raise LimitNOFILE= for the service, or reduce the number of client connections.");
        COMMAND(diagnostic, "systemctl edit coracle");
    }
    if (report->thread_headroom > 0 && report->thread_headroom <= THREADS_NEEDED) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_WARNING, "%s can start only %" PRIu64 " more thread%s", member_label(state),
                           report->thread_headroom - 1, plural_suffix(report->thread_headroom - 1));
        WHY(diagnostic, "Without new threads it can't verify passwords or resolve host names, and may fail to restart. "
                        "Raise TasksMax= or LimitNPROC= for the service, or the container's PID limit.");
        COMMAND(diagnostic, "systemctl edit coracle");
    }
    if (report->early_compactions > 0) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_NOTE, "%s has compacted the history early %" PRIu64 " time%s",
                           member_label(state), report->early_compactions, plural_suffix(report->early_compactions));
        WHY(diagnostic, "Memory was short, or the history exceeded its budget. Clients that read old revisions may "
                        "find them compacted. Give the nodes more memory or a larger --history-bytes.");
    }
}

static void diagnostics_check_certificate(const struct member_state *state, struct diagnostics *out)
{
    uint64_t days = state->report->certificate_days;
    if (days == 0 || days > CERTIFICATE_DAYS) return;
    struct diagnostic *diagnostic =
        days == 1 ? add_diagnostic(out, DIAGNOSTIC_BAD, "A certificate of %s has expired, or expires within a day",
                                   member_label(state))
                  : add_diagnostic(out, DIAGNOSTIC_WARNING, "A certificate of %s expires in %" PRIu64 " day%s",
                                   member_label(state), days - 1, plural_suffix(days - 1));
    WHY(diagnostic, "Renew it and copy it to the node, which reloads it without a restart.");
    if (has_plain_name(state)) COMMAND(diagnostic, "coracle cert node %s --renew", state->member->node_id);
}

static void check_access(const struct cluster_state *cluster, const struct member_state *state, struct diagnostics *out)
{
    if (state->member->witness) return; /* a witness serves no clients */
    bool is_plain = (state->report->exposed_ports & 1) != 0;
    struct diagnostic *diagnostic;
    if (cluster->has_authentication) {
        if (!is_plain) return;
        diagnostic = add_diagnostic(out, DIAGNOSTIC_NOTE, "%s serves clients without TLS", member_label(state));
        WHY(diagnostic, "Passwords and data cross the network in plaintext.");
    } else if (is_plain || (state->report->unguarded_ports & 1) != 0) {
        diagnostic = add_diagnostic(out, DIAGNOSTIC_WARNING, "Anyone who can reach %s can read and change all keys",
                                    member_label(state));
        WHY(diagnostic, "Its client port is open to other hosts, without %s and without authentication.",
            is_plain ? "TLS" : "client certificates");
        COMMAND(diagnostic, "coracle auth enable");
    }
}

static void check_secret(const struct member_state *state, struct diagnostics *out)
{
    if (state->report->has_other_secret == 0) return;
    struct diagnostic *diagnostic = add_diagnostic(
        out, DIAGNOSTIC_WARNING, "The cluster secret configured on %s differs from the cluster's", member_label(state));
    WHY(diagnostic,
        "If it loses its disk, it can't rejoin with that secret. Correct its --cluster-secret-file. If you are "
        "rotating the secret, restart the other members with the new one, too.");
}

static void check_clock(const struct cluster_state *cluster, const struct member_state *state, struct diagnostics *out)
{
    uint64_t there_ms = state->report->clock_ms, here_ms = (uint64_t)cluster->now_ms;
    bool is_ahead = there_ms > here_ms;
    uint64_t difference_ms = is_ahead ? there_ms - here_ms : here_ms - there_ms;
    if (difference_ms < CLOCK_DIFFERENCE_MS + (is_ahead ? 0 : cluster->report_interval_ms)) return;
    struct diagnostic *diagnostic =
        add_diagnostic(out, DIAGNOSTIC_WARNING, "The clock of %s is %" PRIu64 " s %s this node's clock",
                       member_label(state), difference_ms / 1000, is_ahead ? "ahead of" : "behind");
    WHY(diagnostic, "Certificates, auth tokens and log timestamps depend on synchronized clocks.");
    COMMAND(diagnostic, "timedatectl status");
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
    struct diagnostic *diagnostic = add_diagnostic(out, is_exposed ? DIAGNOSTIC_WARNING : DIAGNOSTIC_NOTE,
                                                   "The cluster admits new nodes by address alone");
    WHY(diagnostic, "Anyone who takes over the address of a stopped member, or the name of a pod in k8s mode, becomes "
                    "a member and receives all data. To require credentials, restart the nodes one by one with the "
                    "same --cluster-secret-file, or enable authentication. This command generates a secret:");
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
            add_diagnostic(out, DIAGNOSTIC_NOTE, "The members run different versions: %s and %s", first, version);
        WHY(diagnostic, "Upgrade the remaining members. The upgrade is finalized automatically a day later.");
        return;
    }
}

static void check_size(const struct cluster_state *cluster, struct diagnostics *out)
{
    unsigned voters = 0;
    for (uint32_t i = 0; i < cluster->member_count; i++) voters += state_is_voter(&cluster->members[i]);
    if (voters >= 3) return;
    struct diagnostic *diagnostic =
        add_diagnostic(out, DIAGNOSTIC_NOTE, "The cluster can't tolerate the failure of a member");
    WHY(diagnostic, "A cluster of three voters tolerates one failure. Add members on other hosts.");
    COMMAND(diagnostic, "coracle member add");
}

/* Two voters on one host fail together. */
static void check_shared_hosts(const struct cluster_state *cluster, struct diagnostics *out)
{
    for (uint32_t i = 0; i < cluster->member_count; i++) {
        const struct member_state *a = &cluster->members[i];
        for (uint32_t j = 0; j < i; j++) {
            const struct member_state *b = &cluster->members[j];
            bool same = a->report != NULL && b->report != NULL && a->report->machine != 0 &&
                        a->report->machine == b->report->machine && state_is_voter(a) && state_is_voter(b);
            if (!same) continue;
            struct diagnostic *diagnostic = add_diagnostic(out, DIAGNOSTIC_NOTE, "%s and %s run on the same host",
                                                           member_label(b), member_label(a));
            WHY(diagnostic, "A failure of that host takes down both. That is fine for testing.");
            return;
        }
    }
}

/* ---- rules for archives and backups ---- */

#define FORGET_ADVICE "If this archive is no longer in use, run `coracle archive forget` with its name."
#define FUTURE_ADVICE "This member's clock is wrong, or the clock of the member that recorded the time was."

static void check_archive(const struct archive_status *archive, struct diagnostics *out)
{
    const struct archive_record *record = archive->record;
    const char *target = record->target;
    uint64_t age_s = archive->safe_age_s;
    struct diagnostic *diagnostic;
    if (record->state == ARCHIVE_UNRESTORABLE) {
        diagnostic = add_diagnostic(out, DIAGNOSTIC_WARNING, "The archive can't restore this cluster (%s)", target);
    } else if (record->state == ARCHIVE_UNVERIFIED) {
        bool is_trouble = archive->is_behind || archive->problem[0] != '\0';
        diagnostic = add_diagnostic(out, is_trouble ? DIAGNOSTIC_WARNING : DIAGNOSTIC_NOTE,
                                    "The archive has no base backup yet (%s)", target);
    } else if (age_s == BACKUP_AGE_UNKNOWN) {
        diagnostic = add_diagnostic(out, DIAGNOSTIC_WARNING,
                                    "The last report of the archive is dated in the future (%s)", target);
    } else if (archive->is_behind) {
        diagnostic =
            add_diagnostic(out, DIAGNOSTIC_WARNING,
                           "The archive is missing the changes of the last %" PRIu64 " min (%s)", age_s / 60, target);
    } else if (archive->problem[0] != '\0') {
        diagnostic =
            add_diagnostic(out, DIAGNOSTIC_WARNING, "The archiver reports a problem with the archive (%s)", target);
    } else {
        diagnostic = add_diagnostic(out, DIAGNOSTIC_NOTE, "The archive has all changes up to %" PRIu64 " s ago (%s)",
                                    age_s, target);
    }

    if (diagnostic->level != DIAGNOSTIC_NOTE) COMMAND(diagnostic, "journalctl -u coracle-archive");
    if (archive->problem[0] != '\0') {
        WHY(diagnostic, "The archiver reports: \"%s\". %s", archive->problem,
            archive->is_silent ? "No archiver is writing to the archive now. " FORGET_ADVICE
                               : "See the archiver's log for details.");
        return;
    }
    WHY(diagnostic, "Archive size: %" PRIu64 " MB. Errors since the archiver started: %" PRIu64 ". %s",
        record->size_bytes / 1000000, record->error_count,
        diagnostic->level == DIAGNOSTIC_NOTE ? record->drill_s == 0
                                                   ? "Test a restore with `coracle archive check --restore`."
                                                   : "A restore drill has been run."
        : age_s == BACKUP_AGE_UNKNOWN        ? FUTURE_ADVICE " Check that its archiver runs."
        : archive->is_silent                 ? "No archiver is reporting to the cluster; start one. " FORGET_ADVICE
                                             : "See the archiver's log for the cause.");
}

static void check_drill(const struct archive_status *archive, struct diagnostics *out)
{
    const struct archive_record *record = archive->record;
    struct diagnostic *diagnostic;
    if (record->drill_failed) {
        diagnostic = add_diagnostic(out, DIAGNOSTIC_WARNING, "The last restore drill of the archive failed (%s)",
                                    record->target);
        WHY(diagnostic,
            "The drill reported: \"%s\". This warning remains until `coracle archive check --restore` passes. %s",
            record->drill_problem[0] != '\0' ? record->drill_problem : "failed", FORGET_ADVICE);
    } else if (archive->drill_age_s == BACKUP_AGE_UNKNOWN) {
        diagnostic = add_diagnostic(
            out, DIAGNOSTIC_NOTE, "The last restore drill of the archive is dated in the future (%s)", record->target);
        WHY(diagnostic, FUTURE_ADVICE " Run `coracle archive check --restore` again.");
    } else if (archive->drill_age_s >= ARCHIVE_DRILL_OVERDUE_S) {
        diagnostic =
            add_diagnostic(out, DIAGNOSTIC_NOTE, "The last restore drill of the archive was %" PRIu64 " days ago (%s)",
                           archive->drill_age_s / 86400, record->target);
        WHY(diagnostic, "Check the timer that runs `coracle archive check --restore`. " FORGET_ADVICE);
    }
}

/* Each archive and the last backup are checked separately, so that a healthy one never hides a broken one. */
static void check_backups(const struct backup_status *backups, struct diagnostics *out)
{
    const struct backup_registry *registry = backups->registry;
    bool has_good_archive = false;
    for (uint32_t i = 0; i < registry->count; i++) {
        const struct archive_status *archive = &backups->archives[i];
        if (archive->record->state != ARCHIVE_ONLY_DRILLED) check_archive(archive, out);
        if (archive->record->drill_s != 0) check_drill(archive, out);
        has_good_archive |= archive->record->state == ARCHIVE_SAFE && !archive->is_behind;
    }

    struct diagnostic *diagnostic;
    if (registry->has_overflowed) {
        diagnostic = add_diagnostic(out, DIAGNOSTIC_WARNING,
                                    "An archive isn't monitored, because the cluster tracks at most %u archives",
                                    BACKUP_REGISTRY_TARGETS_MAX);
        WHY(diagnostic, "Run `coracle archive forget` for the archives that are no longer in use.");
        COMMAND(diagnostic, "coracle archive list");
    }

    if (registry->backup_s == 0) {
        if (has_good_archive) return;
        diagnostic = add_diagnostic(out, DIAGNOSTIC_NOTE, "This cluster has never been backed up");
        WHY(diagnostic, "Schedule a nightly backup, and test restoring it.");
    } else if (backups->backup_age_s == BACKUP_AGE_UNKNOWN) {
        diagnostic = add_diagnostic(out, DIAGNOSTIC_WARNING, "The last backup is dated in the future");
        WHY(diagnostic, FUTURE_ADVICE " Take a new backup.");
    } else if (backups->backup_age_s >= BACKUP_OVERDUE_S) {
        diagnostic = add_diagnostic(out, DIAGNOSTIC_WARNING, "The last backup is %" PRIu64 " days old",
                                    backups->backup_age_s / 86400);
        WHY(diagnostic, "Schedule a nightly backup, and test restoring it. If you rely on an archive instead, run "
                        "`coracle archive forget --last-backup`.");
    } else {
        return;
    }
    COMMAND(diagnostic, "coracle backup today.snap");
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
            add_diagnostic(out, DIAGNOSTIC_WARNING, "%s has used %" PRIu64 " %% of its quota of %s", label,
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
        add_diagnostic(out, DIAGNOSTIC_NOTE, "%s holds %" PRIu64 " %% of the data, and has no quota", label,
                       percent_of(used.bytes, cluster->live.bytes));
    WHY(diagnostic, "If it fills the store, all puts are rejected. With a quota, only new keys below this prefix are.");
    uint64_t suggested_mib = (used.bytes + used.bytes / 2) / (1024 * 1024) + 1;
    COMMAND(diagnostic, "coracle usage");
    if (is_plain) COMMAND(diagnostic, "coracle quota set %s --bytes=%" PRIu64 "MiB", label, suggested_mib);
}

/* ---- alarms ---- */

static void check_alarms(const struct cluster_state *cluster, struct diagnostics *out)
{
    if (cluster->is_over_quota) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_BAD, "The storage quota was exceeded, so puts are rejected");
        WHY(diagnostic, "Delete keys, or raise --quota-bytes on all nodes. Then disarm the alarm.");
        COMMAND(diagnostic, "coracle alarm disarm");
    }
    if (cluster->is_corrupt) {
        struct diagnostic *diagnostic =
            add_diagnostic(out, DIAGNOSTIC_BAD, "The members' data has diverged, so writes are rejected");
        WHY(diagnostic, "Keep the data of all nodes, and read 'A node has diverged' in OPERATIONS.md.");
        COMMAND(diagnostic, "coracle hashkv");
    }
}

/* ---- the summary ---- */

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
        text_format(out->sentence, sizeof out->sentence, "Writes are unavailable. The cluster is waiting for %s.",
                    buffer_string(&names));
    } else if (away > 0) {
        text_format(out->sentence, sizeof out->sentence,
                    "Writes are unavailable. The cluster is waiting for %u of these: %s.", missing,
                    buffer_string(&names));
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
    unsigned voters = 0, serving = 0, witnesses = 0, witnesses_up = 0;
    for (uint32_t i = 0; i < cluster->member_count; i++) {
        const struct member_state *state = &cluster->members[i];
        if (!state_is_voter(state)) continue;
        voters++;
        bool is_up = state->is_reachable && !is_recovering(state);
        serving += is_up;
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
            struct diagnostic *diagnostic = add_diagnostic(out, DIAGNOSTIC_BAD, "The quorum is lost");
            WHY(diagnostic, "Restart the missing members with their data, and nothing is lost. If they are gone for "
                            "good, this command shows how to recover. It changes nothing by itself.");
            COMMAND(diagnostic, "coracle recover");
            text_format(sentence, size, "Only %u of %u members %s up. The cluster serves again once %u more %s back.",
                        serving, voters, serving == 1 ? "is" : "are", missing, missing == 1 ? "is" : "are");
            if (witnesses > 0) summarize_missing_voters(cluster, missing, out);
        } else {
            text_format(sentence, size, "The members are electing a leader. Writes are unavailable until then.");
        }
        return;
    }
    out->level = out->count == 0 ? DIAGNOSTIC_NOTE : out->items[0].level;
    const char *rejected = cluster->is_over_quota || cluster->is_corrupt ? " Writes are rejected." : "";
    unsigned spare = serving - quorum;
    if (witnesses > 0) {
        summarize_with_witness(voters - witnesses, serving - witnesses_up, witnesses_up > 0, spare, rejected, out);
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

void diagnostics_evaluate(const struct cluster_state *cluster, struct diagnostics *out)
{
    *out = (struct diagnostics){.count = 0};
    check_alarms(cluster, out);
    for (uint32_t i = 0; i < cluster->member_count; i++) {
        const struct member_state *state = &cluster->members[i];
        check_reachability(state, out);
        if (state->report == NULL) continue;
        check_disk(state, out);
        check_audit(cluster, state, out);
        check_memory(state, out);
        check_limits(state, out);
        diagnostics_check_certificate(state, out);
        check_access(cluster, state, out);
        check_secret(state, out);
        check_clock(cluster, state, out);
    }
    check_prefix_quotas(cluster, out);
    check_dominant_prefix(cluster, out);
    check_admission(cluster, out);
    check_versions(cluster, out);
    check_size(cluster, out);
    check_shared_hosts(cluster, out);
    check_backups(&cluster->backups, out);
    diagnostics_summarize(cluster, out);
}

const char *diagnostic_level_name(enum diagnostic_level level)
{
    static const char *const names[] = {"note", "warning", "bad"};
    return names[level];
}
