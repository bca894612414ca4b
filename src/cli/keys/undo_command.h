/*
 * undo_command.h - the state of one `coracle undo`, which its general part (undo.c) shares with that for Kubernetes
 * (undo_kubernetes.h).
 */
#ifndef CORACLE_CLI_KEYS_UNDO_COMMAND_H
#define CORACLE_CLI_KEYS_UNDO_COMMAND_H

#include <stdio.h>

#include "cli/keys/history_query.h"
#include "kv/retention.h"
#include "plan/kubernetes_undo.h"
#include "plan/volume_protection.h"

struct undo_flags {
    const char *to, *namespace_name;
    uint64_t revision;
    struct history_archive archive;
    bool all, exact, yes, dry_run, only_deleted, drop_leases, include_leased, force, volumes_protected;
};

struct undo_command {
    struct call_run *run;
    const struct undo_flags *flags;
    struct key_plan plan;
    struct archive_state *archive;    /* owns plan.archived */
    int64_t to_s;                     /* --to, as a Unix time */
    const Coracle__HistoryPage *page; /* from history_query_at, or NULL */

    /* For Kubernetes. */
    struct volume_protection protection;
    bool has_protected; /* no volume has the policy Delete, as far as the command can tell, or the user has said */
    bool lacks_pause;
    struct object_table table;
    struct undo_verdict verdict;
};

/* Returns how an error begins that comes before the plan's first write. */
static inline const char *undo_unchanged_text(const struct undo_command *undo)
{
    return undo->protection.changed_count > 0 ? "nothing else was changed" : "nothing was changed";
}

/* Prints such an error, and returns its exit code. */
#define undo_reject(undo, error, format, ...)                                                                          \
    cli_fail_with((undo)->run->remote.json, error, "%s: " format, undo_unchanged_text(undo), ##__VA_ARGS__)

/* Prints the error of a request that has failed during the planning. Returns the exit code. */
static inline int undo_fail_to_plan(struct call_run *run)
{
    call_fail(run);
    if (session_error(run->session) == ERR_COMPACTED && !run->remote.json) {
        fputs("`coracle history` shows how far back the history goes. " RETENTION_ADVICE
              ".\nTo read older history from an archive or a snapshot, add --archive=TARGET.\n",
              stderr);
    }
    return run->exit_code;
}

#endif
