#include "api/status/backup_diagnostics.h"

#include <inttypes.h>

#include "api/status/diagnostic_builder.h"

#define FORGET_ADVICE "If this archive is no longer in use, run `coracle archive forget` with its name."
#define FUTURE_ADVICE "This member's clock is wrong, or the clock of the member that recorded the time was."

static void check_archive(const struct cluster_state *cluster, const struct archive_status *archive,
                          struct diagnostics *out)
{
    const struct archive_record *record = archive->record;
    const char *target = record->target;
    uint64_t age_s = archive->safe_age_s;
    struct diagnostic *diagnostic;
    if (record->state == ARCHIVE_UNRESTORABLE) {
        diagnostic = diagnostic_add(out, DIAGNOSTIC_WARNING, "The archive can't restore this cluster (%s)", target);
    } else if (record->state == ARCHIVE_UNVERIFIED) {
        bool is_trouble = archive->is_behind || archive->problem[0] != '\0';
        diagnostic = diagnostic_add(out, is_trouble ? DIAGNOSTIC_WARNING : DIAGNOSTIC_NOTE,
                                    "The archive has no base backup yet (%s)", target);
    } else if (age_s == BACKUP_AGE_UNKNOWN) {
        diagnostic = diagnostic_add(out, DIAGNOSTIC_WARNING,
                                    "The last report of the archive is dated in the future (%s)", target);
    } else if (archive->is_behind) {
        diagnostic =
            diagnostic_add(out, DIAGNOSTIC_WARNING,
                           "The archive is missing the changes of the last %" PRIu64 " min (%s)", age_s / 60, target);
    } else if (archive->problem[0] != '\0') {
        diagnostic =
            diagnostic_add(out, DIAGNOSTIC_WARNING, "The archiver reports a problem with the archive (%s)", target);
    } else {
        diagnostic = diagnostic_add(out, DIAGNOSTIC_NOTE, "The archive has all changes up to %" PRIu64 " s ago (%s)",
                                    age_s, target);
    }

    if (diagnostic->level != DIAGNOSTIC_NOTE) {
        if (is_systemd(cluster)) COMMAND(diagnostic, "journalctl -u coracle-archive");
        if (is_kubernetes(cluster))
            diagnostic_suggest_kubectl(cluster, diagnostic, "logs -l app.kubernetes.io/component=archiver");
    }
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
        diagnostic = diagnostic_add(out, DIAGNOSTIC_WARNING, "The last restore drill of the archive failed (%s)",
                                    record->target);
        WHY(diagnostic,
            "The drill reported: \"%s\". This warning remains until `coracle archive check --restore` passes. %s",
            record->drill_problem[0] != '\0' ? record->drill_problem : "failed", FORGET_ADVICE);
    } else if (archive->drill_age_s == BACKUP_AGE_UNKNOWN) {
        diagnostic = diagnostic_add(
            out, DIAGNOSTIC_NOTE, "The last restore drill of the archive is dated in the future (%s)", record->target);
        WHY(diagnostic, FUTURE_ADVICE " Run `coracle archive check --restore` again.");
    } else if (archive->drill_age_s >= ARCHIVE_DRILL_OVERDUE_S) {
        diagnostic =
            diagnostic_add(out, DIAGNOSTIC_NOTE, "The last restore drill of the archive was %" PRIu64 " days ago (%s)",
                           archive->drill_age_s / 86400, record->target);
        WHY(diagnostic, "Check the timer that runs `coracle archive check --restore`. " FORGET_ADVICE);
    }
}

void backup_diagnostics_check(const struct cluster_state *cluster, struct diagnostics *out)
{
    const struct backup_status *backups = &cluster->backups;
    const struct backup_registry *registry = backups->registry;
    bool has_good_archive = false;
    for (uint32_t i = 0; i < registry->count; i++) {
        const struct archive_status *archive = &backups->archives[i];
        if (archive->record->state != ARCHIVE_ONLY_DRILLED) check_archive(cluster, archive, out);
        if (archive->record->drill_s != 0) check_drill(archive, out);
        has_good_archive |= archive->record->state == ARCHIVE_SAFE && !archive->is_behind;
    }

    struct diagnostic *diagnostic;
    if (registry->has_overflowed) {
        diagnostic = diagnostic_add(out, DIAGNOSTIC_WARNING,
                                    "An archive isn't monitored, because the cluster tracks at most %u archives",
                                    BACKUP_REGISTRY_TARGETS_MAX);
        WHY(diagnostic, "Run `coracle archive forget` for the archives that are no longer in use.");
        COMMAND(diagnostic, "coracle archive list");
    }

    if (registry->backup_s == 0) {
        if (has_good_archive) return;
        diagnostic = diagnostic_add(out, DIAGNOSTIC_NOTE, "This cluster has never been backed up");
        WHY(diagnostic, "Schedule a nightly backup, and test restoring it.%s",
            is_kubernetes(cluster) ? " With the Helm chart, set archive.enabled." : "");
    } else if (backups->backup_age_s == BACKUP_AGE_UNKNOWN) {
        diagnostic = diagnostic_add(out, DIAGNOSTIC_WARNING, "The last backup is dated in the future");
        WHY(diagnostic, FUTURE_ADVICE " Take a new backup.");
    } else if (backups->backup_age_s >= BACKUP_OVERDUE_S) {
        diagnostic = diagnostic_add(out, DIAGNOSTIC_WARNING, "The last backup is %" PRIu64 " days old",
                                    backups->backup_age_s / 86400);
        WHY(diagnostic, "Schedule a nightly backup, and test restoring it. If you rely on an archive instead, run "
                        "`coracle archive forget --last-backup`.");
    } else {
        return;
    }
    diagnostic_suggest_backup(cluster, diagnostic);
}
