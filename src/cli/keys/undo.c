/*
 * undo.c - `coracle undo`: computes the changes that revert a prefix to an earlier revision, prints them, asks for
 * confirmation, and applies them.
 */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "base/shell_word.h"
#include "cli/confirm.h"
#include "cli/keys/undo_kubernetes.h"
#include "cli/keys/undo_print.h"
#include "cli/keys/undo_quota.h"
#include "cli/progress.h"
#include "cli/remote.h"
#include "codec/json.h"

/* It names the revision, because a time such as -10m means another one later. */
#define UNDO_FINISH_ADVICE "run the command again, with --rev=%" PRId64 " and without --to.\n"

static struct undo_flags flags;

/* ---- applying the plan ---- */

static void undo_append_way_back(const struct call_run *run, const struct key_plan *plan, struct buffer *out)
{
    /* For Kubernetes, the command would also revert all that the controllers have done since. */
    if (plan->api_prefix.size > 0) return;

    buffer_append_format(out, "To revert this undo: coracle undo --rev=%" PRId64, plan->now);
    remote_append_flags(&run->remote, out);
    buffer_append_byte(out, ' ');
    if (plan->includes_leased) buffer_append_string(out, "--include-leased ");
    if (flags.exact) buffer_append_string(out, "--exact ");
    if (flags.all) buffer_append_string(out, "--all");
    if (!flags.all && plan->prefix.data[0] == '-') buffer_append_string(out, "-- ");
    if (!flags.all) shell_append_word(out, run->arguments[0]);
    buffer_append_byte(out, '\n');
}

/* Says this before the first change, since the process may be killed, or lose its terminal. */
static void undo_print_ways_out(const struct call_run *run, const struct key_plan *plan)
{
    struct buffer out = {0};
    buffer_append_format(&out, "To finish after an interruption, " UNDO_FINISH_ADVICE, plan->then);
    undo_append_way_back(run, plan, &out);
    cli_print_and_free(&out);
}

static void undo_print_outcome(const struct call_run *run, const struct key_plan *plan)
{
    struct buffer out = {0};
    bool is_finished = plan->done == plan->count;
    if (!is_finished && plan->stop == UNDO_STOP_REQUEST_FAILED)
        buffer_append_format(&out, "Not finished. To finish, " UNDO_FINISH_ADVICE, plan->then);
    undo_append_outcome(plan, &out);

    /* With these endpoints, the command could revert the other cluster, to a revision that means nothing there. */
    if (is_finished || plan->stop != UNDO_STOP_OTHER_CLUSTER) undo_append_way_back(run, plan, &out);
    if (is_finished && plan->guard_key.size > 0 && plan->has_conflict) {
        buffer_append_string(&out, "Keep the controllers paused. Stop the program that changed the skipped keys, and ");
        buffer_append_format(&out, UNDO_FINISH_ADVICE, plan->then);
    }
    cli_print_and_free(&out);
}

static void undo_print_json(struct undo_command *undo)
{
    struct buffer out = {0};
    key_plan_sort_by_key(&undo->plan);
    undo_append_json(&undo->plan, &undo->verdict, undo->protection.changed_count, &out);
    cli_print_and_free(&out);
}

static int undo_confirm(const struct undo_command *undo)
{
    const struct remote_options *remote = &undo->run->remote;
    return flags.yes ? CLI_OK : cli_confirm(remote, remote->json ? NULL : stdin, undo_unchanged_text(undo));
}

/* Prints the error that has stopped a run of the plan. Returns the exit code. */
static int undo_explain_stop(const struct undo_command *undo)
{
    const struct call_run *run = undo->run;
    const struct key_plan *plan = &undo->plan;
    char state[128];
    snprintf(state, sizeof state, "%s", undo_unchanged_text(undo));
    if (!plan->rehearses) snprintf(state, sizeof state, "the undo to revision %" PRId64 " isn't finished", plan->then);

    switch (plan->stop) {
    case UNDO_STOP_OTHER_CLUSTER:
        return cli_fail_with(run->remote.json, ERR_WRONG_CLUSTER,
                             "%s: %s belongs to another cluster%s. Give --endpoints the addresses of only one cluster",
                             state, session_endpoint(run->session),
                             plan->rehearses ? "" : ", which may now have some of the keys");
    case UNDO_STOP_GUARD_CHANGED:
        return cli_fail_with(run->remote.json, ERR_PRECONDITION,
                             "%s: the Lease of Kubernetes' controllers has changed, so they may be running. Pause them "
                             "again at once. Then run the command again, with --rev=%" PRId64 " and without --to",
                             state, plan->then);
    case UNDO_STOP_REQUEST_FAILED:
        break;
    }
    return remote_fail(run->session, state);
}

/* Applies the plan, and lists the keys that were planned but then had to be skipped. With --json, prints one document:
   the error if there is one, and otherwise the plan. Returns the exit code. */
static int undo_execute(struct undo_command *undo)
{
    struct call_run *run = undo->run;
    struct key_plan *plan = &undo->plan;
    uint8_t *planned = arena_alloc(&plan->arena, plan->count);
    key_plan_sort_for_writing(plan);
    for (size_t i = 0; i < plan->count; i++) planned[i] = (uint8_t)plan->steps[i].action;
    if (!key_plan_run(plan, run->session, true)) return undo_explain_stop(undo);

    bool takes_several_txns = plan->api_prefix.size > 0 ? key_plan_change_count(plan) > 1 : plan->txn_count > 1;
    if (takes_several_txns && !run->remote.json) undo_print_ways_out(run, plan);
    cli_flush();
    bool good = key_plan_run(plan, run->session, false);

    struct buffer skipped = {0};
    for (size_t i = 0; i < plan->count; i++) {
        if (plan->steps[i].action != planned[i]) undo_append_step(&plan->steps[i], &skipped);
    }
    int exit_code = !good ? undo_explain_stop(undo) : skipped.size > 0 ? CLI_FAILED : CLI_OK;
    if (!run->remote.json) {
        cli_print(buffer_bytes(&skipped));
        undo_print_outcome(run, plan);
    }
    buffer_free(&skipped);
    if (!good) return exit_code;

    if (plan->api_prefix.size > 0 && !undo_kubernetes_recheck(plan, run->session, &undo->table, &undo->verdict))
        return remote_fail(run->session, "the undo is finished, but its result couldn't be checked");
    if (run->remote.json) undo_print_json(undo);
    return undo_report_shortfalls(undo, true) == CLI_OK ? exit_code : CLI_FAILED;
}

/* Prints the plan, and applies it after confirmation. Returns the exit code. */
static int undo_present_and_execute(struct undo_command *undo)
{
    struct call_run *run = undo->run;
    struct key_plan *plan = &undo->plan;
    if (!run->remote.json) {
        struct buffer out = {0};
        char time[CALENDAR_TEXT_BYTES];
        undo_append_plan(plan, &undo->verdict, flags.to != NULL ? timestamp_format(undo->to_s, time) : NULL, &out);
        if (undo->page != NULL) history_append_extent(undo->page, &out);
        if (flags.to == NULL && flags.revision == 0) {
            buffer_append_string(&out,
                                 "That is the snapshot's last revision. If the snapshot was saved after the accident, "
                                 "find an earlier one\nwith `coracle history`, and pass it as --rev.\n");
        }
        cli_print_and_free(&out);
        remote_print_cluster(&run->remote);
    }
    if (key_plan_change_count(plan) == 0) plan->done = plan->count;

    int exit_code = undo_obey_rejections(undo);
    if (exit_code == CLI_OK && (exit_code = undo_check_quotas(run, plan, undo_unchanged_text(undo))) != CLI_OK)
        return exit_code;

    bool executes = exit_code == CLI_OK && plan->done < plan->count && !flags.dry_run;
    if (executes && (exit_code = undo_confirm(undo)) == CLI_OK) return undo_execute(undo);
    if (run->remote.json) undo_print_json(undo);
    return exit_code == CLI_OK ? undo_report_shortfalls(undo, false) : exit_code;
}

/* ---- planning. Each of these functions returns an exit code, and prints its error. ---- */

/* Rejects archived keys that come from another cluster, or from before the cluster was last restored (an earlier
   timeline of the archive). The user can override this with --timeline. */
static int undo_check_archive(const struct undo_command *undo)
{
    const struct key_plan *plan = &undo->plan;
    if (plan->archived == NULL || flags.archive.timeline != 0) return CLI_OK;
    struct archive_point point = archive_state_point(undo->archive);
    char contents[160];
    if (point.cluster_id != plan->cluster_id && point.cluster_id != 0) {
        snprintf(contents, sizeof contents,
                 "the keys of cluster %016" PRIx64 ", but the endpoints belong to cluster %016" PRIx64,
                 point.cluster_id, plan->cluster_id);
    } else if (point.timeline != point.newest_timeline) {
        snprintf(contents, sizeof contents, "an earlier timeline, from before the cluster was last restored");
    } else if (plan->has_other_history || plan->then > plan->now) {
        /* etcd derives its cluster ID from its flags, so it keeps the ID when it is wiped or restored. */
        snprintf(contents, sizeof contents,
                 "another history than the cluster has, which may have been wiped or restored since");
    } else {
        return CLI_OK;
    }
    return undo_reject(undo, ERR_WRONG_CLUSTER,
                       "at that point in time, %s contains %s. Check --archive and --endpoints. "
                       "If you do want those keys, for example after a restore, add --timeline=%" PRIu64,
                       flags.archive.location, contents, point.timeline);
}

static int undo_check_exact_key(const struct undo_command *undo)
{
    const struct key_plan *plan = &undo->plan;
    bool is_listed = false;
    for (size_t i = 0; i < plan->count; i++) is_listed = is_listed || bytes_equal(plan->steps[i].key, plan->prefix);
    if (is_listed || plan->unchanged_count > 0) return CLI_OK;
    return undo_reject(undo, ERR_NOT_FOUND,
                       "that key didn't exist at revision %" PRId64
                       ", and doesn't exist now. Either it is misspelled, or it was created and deleted since, as "
                       "`coracle history` would show%s",
                       plan->then,
                       plan->api_prefix.size > 0 ? ". Some kinds have unexpected keys, such as minions/ for Nodes; an "
                                                   "undo with --only-deleted --dry-run lists what is lost"
                                                 : "");
}

/* Without this error, an undo of a misspelled prefix would pass for a success. */
static int undo_check_prefix(const struct undo_command *undo)
{
    const struct key_plan *plan = &undo->plan;
    /* For Kubernetes, a plan also leaves out the objects that an undo never writes. */
    if (flags.all || plan->api_prefix.size > 0 || plan->count > 0 || plan->unchanged_count > 0) return CLI_OK;
    return undo_reject(undo, ERR_NOT_FOUND,
                       "no key with that prefix existed at revision %" PRId64
                       ", and none exists now. Either it is misspelled, or its keys were created and deleted since, as "
                       "`coracle history` with --prefix would show",
                       plan->then);
}

/* Loads the archive with the values that the plan needs, as far as that is known. Returns false after printing an
   error. */
static bool undo_load_archive(struct undo_command *undo)
{
    struct key_plan *plan = &undo->plan;
    char absolute[CALENDAR_TEXT_BYTES];
    const char *at = flags.to != NULL ? calendar_format(undo->to_s, absolute) : NULL;
    archive_state_free(undo->archive);
    undo->archive = history_load_archive(undo->run, &flags.archive, at, (store_revision)flags.revision,
                                         undo_kubernetes_read_prefix(plan));
    plan->archived = archive_state_keys(undo->archive);
    if (plan->archived != NULL) plan->then = archive_state_point(undo->archive).revision;
    return plan->archived != NULL;
}

static bool undo_lacks_archived_values(const struct key_plan *plan)
{
    return plan->archived != NULL && !plan->archived->has_values(plan->archived, undo_kubernetes_read_prefix(plan));
}

static int undo_build_plan(struct undo_command *undo)
{
    struct call_run *run = undo->run;
    struct key_plan *plan = &undo->plan;
    if (!undo_kubernetes_find(plan, run->session, plan->then)) return undo_fail_to_plan(run);

    /* If the cluster has lost Kubernetes' keys, only the archive has shown that the plan may need more than PREFIX. */
    if (undo_lacks_archived_values(plan)) {
        if (!undo_load_archive(undo)) return run->exit_code;
        plan->api_prefix = bytes_of(NULL, 0);
        if (!undo_kubernetes_find(plan, run->session, plan->then)) return undo_fail_to_plan(run);
    }
    if (plan->api_prefix.size == 0 && !key_plan_build(plan, run->session)) return undo_fail_to_plan(run);
    /* Only the plan notices an API server's prefix that has more segments than the search tries. */
    if (undo_lacks_archived_values(plan) && !undo_load_archive(undo)) return run->exit_code;

    int exit_code = undo_plan_kubernetes(undo);
    if (exit_code == CLI_OK) exit_code = undo_check_archive(undo);
    if (exit_code != CLI_OK) return exit_code;
    return plan->is_exact ? undo_check_exact_key(undo) : undo_check_prefix(undo);
}

/* ---- the command ---- */

static void undo_check_arguments(struct call_run *run)
{
    bool needs_target = !history_archive_is_snapshot(&flags.archive); /* a snapshot has a default: its last revision */
    if (flags.to != NULL ? flags.revision != 0 : flags.revision == 0 && needs_target) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "specify either --to=TIME or --rev=REVISION; `coracle history PREFIX --prefix` shows both");
    } else if (flags.all + flags.exact + (flags.namespace_name != NULL) > 1) {
        call_reject(run, CTL_BAD_ARGUMENTS, "specify only one of --all, --exact and --namespace");
    } else if (flags.namespace_name == NULL && flags.all == (run->argument_count > 0)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "specify either PREFIX, or --all for all keys, or --namespace=NAME");
    } else if (flags.namespace_name != NULL && !kubernetes_is_namespace_name(flags.namespace_name)) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "--namespace takes the name of one Kubernetes namespace: lowercase letters, digits and hyphens");
    } else if (flags.namespace_name != NULL && run->argument_count > 0 && strchr(run->arguments[0], '\0')[-1] != '/') {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "with --namespace, PREFIX is the API server's --etcd-prefix with a slash at its end; the default "
                    "is " KUBERNETES_DEFAULT_PREFIX);
    }
}

/* Protects Kubernetes' volumes at once, since loading an archive can take long, or fail. Returns false after printing an
   error. */
static bool undo_connect_and_protect(struct undo_command *undo)
{
    struct call_run *run = undo->run;
    /* Parse the time only once, since -10m means another second when a large archive has been loaded. */
    if (flags.to != NULL && run->problem.size == 0) timestamp_parse(flags.to, time(NULL), &undo->to_s, &run->problem);
    if (!call_connect(run, false)) return false;

    run->exit_code =
        undo_kubernetes_find(&undo->plan, run->session, 0) ? undo_protect_volumes(undo) : undo_fail_to_plan(run);
    return run->exit_code == CLI_OK;
}

/* Sets plan.then, and loads the archive if there is one. Returns false after printing an error. */
static bool undo_find_target(struct undo_command *undo)
{
    struct call_run *run = undo->run;
    struct key_plan *plan = &undo->plan;
    if (flags.archive.location != NULL) return undo_load_archive(undo);
    if (flags.to != NULL) {
        undo->page = history_query_at(run, flags.all ? bytes_of("", 1) : plan->prefix, flags.to);
        if (undo->page == NULL) return false;
        plan->then = undo->page->revision;
    }
    return true;
}

static int run_undo(struct call_run *run)
{
    undo_check_arguments(run);
    const char *default_prefix = flags.namespace_name != NULL ? KUBERNETES_DEFAULT_PREFIX : "";
    struct undo_command undo = {
        .run = run,
        .flags = &flags,
        .table = {.plan = &undo.plan},
        .plan = {.prefix = bytes_of_string(run->argument_count > 0 ? run->arguments[0] : default_prefix),
                 .is_exact = flags.exact,
                 .namespace_name = flags.namespace_name,
                 .then = (store_revision)flags.revision,
                 .observer = cli_observer(),
                 .only_deleted = flags.only_deleted || flags.namespace_name != NULL,
                 .includes_leased = flags.include_leased,
                 .drops_leases = flags.drop_leases},
    };
    if (undo_connect_and_protect(&undo) && undo_find_target(&undo)) {
        run->exit_code = undo_build_plan(&undo);
        if (run->exit_code == CLI_OK) run->exit_code = undo_present_and_execute(&undo);
    }
    undo_print_last_line(&undo, run->exit_code);

    undo_verdict_free(&undo.verdict);
    object_table_free(&undo.table);
    archive_state_free(undo.archive);
    key_plan_free(&undo.plan);
    return run->exit_code;
}

static const struct option_row undo_flag_rows[] = {
    OPT_TEXT("to", &flags.to, "TIME", "Revert to the start of this second: " TIMESTAMP_EXAMPLES "."),
    OPT_NUMBER("rev", &flags.revision, "REVISION",
               "Revert to this revision. Unlike --to, this also works with an etcd.", .high = INT64_MAX),
    OPT_SWITCH("all", &flags.all, "Revert all keys. Takes no PREFIX."),
    OPT_SWITCH("exact", &flags.exact, "Revert only the key PREFIX, and no key that merely begins with it."),
    OPT_SWITCH("only-deleted", &flags.only_deleted,
               "Recreate deleted keys, and cancel deletions that Kubernetes has begun. Change nothing else."),
    OPT_SWITCH("include-leased", &flags.include_leased,
               "Also recreate, overwrite and delete keys with a lease. This can revive a released lock, or take a lock "
               "from its holder."),
    OPT_SWITCH("drop-leases", &flags.drop_leases,
               "Recreate keys whose lease is gone, and give them no lease. By default they are skipped. To recreate "
               "the keys of locks, also add --include-leased."),
    OPT_SWITCH("dry-run", &flags.dry_run, "Only print what would change, and check the quotas."),
    OPT_SWITCH("yes", &flags.yes, "Don't prompt for confirmation."),
    HISTORY_ARCHIVE_ROWS(&flags.archive),
    OPT_TEXT("namespace", &flags.namespace_name, "NAME",
             "For Kubernetes: recreate the deleted objects of this namespace, as --only-deleted does. The namespace "
             "itself may be gone, terminating or alive. With this flag, PREFIX is the API server's "
             "--etcd-prefix, by default " KUBERNETES_DEFAULT_PREFIX "."),
    OPT_SWITCH("force", &flags.force,
               "For Kubernetes: write the objects even if Kubernetes would delete them again, for example because "
               "you have deleted their owner on purpose. The volumes still get the reclaim policy Retain."),
    OPT_SWITCH("volumes-protected", &flags.volumes_protected,
               "For Kubernetes: confirm that you have set the reclaim policy of all PersistentVolumes to Retain. "
               "That is needed only if the undo can't read these objects, as when the API server encrypts them."),
};

const struct call undo_calls[] = {
    {.usage = "undo [PREFIX]",
     .summary = "revert the keys under a prefix to an earlier time or revision",
     .description =
         "Prints the changes that would revert all keys that begin with PREFIX, and applies them after\n"
         "confirmation. Other keys aren't touched, and the cluster stays available.\n\n"
         "The old values are written as new revisions. So watchers see them, and an undo can be undone. One\n"
         "transaction writes about a hundred keys. A key that is modified concurrently is skipped and\n"
         "reported; the exit code is then 1. Permissions, alarms and quotas are checked before the first\n"
         "change.\n\n"
         "For Kubernetes' keys, first read " UNDO_KUBERNETES_GUIDE ". Before it asks for confirmation,\n"
         "the command then sets the reclaim policy of all PersistentVolumes to Retain, except with --dry-run.\n",
     .examples = "  coracle history app/ --prefix\n"
                 "  coracle undo app/ --to=14:02\n"
                 "  coracle undo app/ --to=-10m --only-deleted --yes\n"
                 "  coracle undo app/color --exact --rev=90209 --archive=monday.snap\n"
                 "  coracle undo --namespace=shop --to=14:02 --archive=/var/lib/coracle-archive\n",
     .flags = CALL_FLAGS(undo_flag_rows),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_undo},
    {0},
};
