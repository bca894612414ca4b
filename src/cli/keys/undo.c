/*
 * undo.c - `coracle undo`: computes the changes that revert a prefix to an earlier revision, prints them, asks for
 * confirmation, and applies them.
 */
#include <inttypes.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#include "cli/keys/history.h"
#include "cli/keys/undo_kubernetes.h"
#include "cli/keys/undo_print.h"
#include "cli/keys/undo_quota.h"
#include "cli/remote.h"
#include "codec/json.h"
#include "kv/retention.h"

/* It names the revision, because a time such as -10m means another one later. */
#define UNDO_FINISH_ADVICE "run the command again, with --rev=%" PRId64 " and without --to.\n"

static const char *to, *namespace_name;
static uint64_t revision;
static struct history_archive archive;
static bool all, exact, yes, dry_run, only_deleted, drop_leases, include_leased;

struct undo_command {
    struct call_run *run;
    struct undo_plan plan;
    int64_t to_s;       /* --to, as a Unix time */
    const json_t *page; /* from history_query_at, or NULL */
};

/* ---- applying the plan ---- */

static void append_for_shell(struct bytes text, struct buffer *out)
{
    buffer_append_byte(out, '\'');
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == '\'') buffer_append_string(out, "'\\'");
        buffer_append_byte(out, text.data[i]);
    }
    buffer_append_byte(out, '\'');
}

static void undo_append_way_back(const struct call_run *run, const struct undo_plan *plan, struct buffer *out)
{
    /* For Kubernetes, the command would also revert all that the controllers have done since. */
    if (plan->api_prefix.size > 0) return;

    buffer_append_format(out, "To revert this undo: coracle undo --rev=%" PRId64, plan->now);
    remote_append_flags(&run->remote, out);
    buffer_append_byte(out, ' ');
    if (plan->includes_leased) buffer_append_string(out, "--include-leased ");
    if (exact) buffer_append_string(out, "--exact ");
    if (all) buffer_append_string(out, "--all");
    if (!all && plan->prefix.data[0] == '-') buffer_append_string(out, "-- ");
    if (!all) append_for_shell(plan->prefix, out);
    buffer_append_byte(out, '\n');
}

/* Says this before the first change, since the process may be killed, or lose its terminal. */
static void undo_print_ways_out(const struct call_run *run, const struct undo_plan *plan)
{
    struct buffer out = {0};
    buffer_append_format(&out, "To finish after an interruption, " UNDO_FINISH_ADVICE, plan->then);
    undo_append_way_back(run, plan, &out);
    cli_print_and_free(&out);
}

static void undo_print_outcome(const struct call_run *run, const struct undo_plan *plan)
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

static void undo_print_json(struct undo_plan *plan)
{
    struct buffer out = {0};
    undo_plan_sort_by_key(plan);
    undo_append_json(plan, &out);
    cli_print_and_free(&out);
}

static int undo_confirm(const struct call_run *run)
{
    char response[16] = "";
    if (yes) return CLI_OK;
    cli_flush();
    if (run->remote.json || !isatty(STDIN_FILENO)) {
        return cli_fail(
            CLI_USAGE,
            "nothing was changed: can't prompt for confirmation; add --yes to proceed, or --dry-run to preview");
    }
    fputs("Proceed? [y/N] ", stderr);
    if (fgets(response, sizeof response, stdin) != NULL &&
        (strcasecmp(response, "y\n") == 0 || strcasecmp(response, "yes\n") == 0))
        return CLI_OK;
    return cli_fail(CLI_FAILED, "nothing was changed");
}

/* Prints the error that has stopped a run of the plan. Returns the exit code. */
static int undo_explain_stop(const struct call_run *run, const struct undo_plan *plan)
{
    char state[128] = "nothing was changed";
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
static int undo_execute(struct call_run *run, struct undo_plan *plan)
{
    uint8_t *planned = arena_alloc(&plan->arena, plan->count);
    undo_plan_sort_for_writing(plan);
    for (size_t i = 0; i < plan->count; i++) planned[i] = (uint8_t)plan->steps[i].action;
    if (!undo_plan_run(plan, run->session, true)) return undo_explain_stop(run, plan);

    bool takes_several_txns = plan->api_prefix.size > 0 ? undo_plan_change_count(plan) > 1 : plan->txn_count > 1;
    if (takes_several_txns && !run->remote.json) undo_print_ways_out(run, plan);
    cli_flush();
    bool good = undo_plan_run(plan, run->session, false);

    struct buffer skipped = {0};
    for (size_t i = 0; i < plan->count; i++) {
        if (plan->steps[i].action != planned[i]) undo_append_step(&plan->steps[i], &skipped);
    }
    int exit_code = !good ? undo_explain_stop(run, plan) : skipped.size > 0 ? CLI_FAILED : CLI_OK;
    if (!run->remote.json) {
        cli_print(buffer_bytes(&skipped));
        undo_print_outcome(run, plan);
    } else if (good) {
        undo_print_json(plan);
    }
    buffer_free(&skipped);
    return exit_code;
}

/* Returns the exit code for a plan that has otherwise succeeded. The printed plan has the details. */
static int undo_report_endangered_data(const struct call_run *run, const struct undo_plan *plan)
{
    cli_flush();
    int exit_code = CLI_OK;
    for (size_t i = 0; i < plan->count; i++) {
        const struct undo_step *step = &plan->steps[i];
        if (step->danger == NULL) continue;
        exit_code = cli_fail(CLI_FAILED, "not everything is back: %.*s %s", (int)step->key.size,
                             (const char *)step->key.data, step->danger);
    }

    struct bytes key;
    if (!undo_kubernetes_find_lost_container(plan, run->session, &key))
        return remote_fail(run->session, "the result couldn't be checked");
    if (key.size > 0) {
        return cli_fail(CLI_FAILED,
                        "not everything is back: %.*s is missing or being deleted, so its objects won't last. Keep "
                        "the controllers paused, bring that key back with --exact, and repeat this command",
                        (int)key.size, (const char *)key.data);
    }

    return exit_code;
}

/* Prints the plan, and applies it after confirmation. Returns the exit code. */
static int undo_present_and_execute(struct undo_command *undo)
{
    struct call_run *run = undo->run;
    struct undo_plan *plan = &undo->plan;
    if (!run->remote.json) {
        struct buffer out = {0};
        char time[CALENDAR_TEXT_BYTES];
        undo_append_plan(plan, to != NULL ? timestamp_format(undo->to_s, time) : NULL, &out);
        if (undo->page != NULL) history_append_extent(undo->page, &out);
        if (to == NULL && revision == 0) {
            buffer_append_string(&out,
                                 "That is the snapshot's last revision. If the snapshot was saved after the accident, "
                                 "find an earlier one\nwith `coracle history`, and pass it as --rev.\n");
        }
        cli_print_and_free(&out);
    }
    if (undo_plan_change_count(plan) == 0) plan->done = plan->count;

    int exit_code = undo_check_quotas(run, plan);
    if (exit_code != CLI_OK) return exit_code;

    bool executes = plan->done < plan->count && !dry_run;
    if (executes && (exit_code = undo_confirm(run)) == CLI_OK) {
        exit_code = undo_execute(run, plan);
    } else if (run->remote.json) {
        undo_print_json(plan);
    }
    return exit_code == CLI_OK ? undo_report_endangered_data(run, plan) : exit_code;
}

/* ---- planning. Each of these functions returns an exit code, and prints its error. ---- */

static int undo_fail_to_plan(struct call_run *run)
{
    call_fail(run);
    if (session_error(run->session) == ERR_COMPACTED && !run->remote.json) {
        fputs("`coracle history` shows how far back the history goes. " RETENTION_ADVICE
              ".\nTo read older history from an archive or a snapshot, add --archive=TARGET.\n",
              stderr);
    }
    return run->exit_code;
}

/* Rejects archived keys that come from another cluster, or from before the cluster was last restored (an earlier
   timeline of the archive). The user can override this with --timeline. */
static int undo_check_archive(const struct call_run *run, const struct undo_plan *plan)
{
    if (plan->archived == NULL || archive.timeline != 0) return CLI_OK;
    struct archive_point point = archive_state_point(plan->archived);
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
    return cli_fail_with(run->remote.json, ERR_WRONG_CLUSTER,
                         "nothing was changed: at that point in time, %s contains %s. Check --archive and --endpoints. "
                         "If you do want those keys, for example after a restore, add --timeline=%" PRIu64,
                         archive.location, contents, point.timeline);
}

static int undo_check_exact_key(const struct call_run *run, const struct undo_plan *plan)
{
    bool is_listed = false;
    for (size_t i = 0; i < plan->count; i++) is_listed = is_listed || bytes_equal(plan->steps[i].key, plan->prefix);
    if (!plan->is_exact || is_listed || plan->unchanged_count > 0) return CLI_OK;
    return cli_fail_with(run->remote.json, ERR_NOT_FOUND,
                         "nothing was changed: that key didn't exist at revision %" PRId64
                         ", and doesn't exist now. Check its spelling%s",
                         plan->then,
                         plan->api_prefix.size > 0
                             ? ". Some kinds have unexpected keys, such as minions/ for Nodes; an "
                               "undo with --only-deleted --dry-run lists what is lost"
                             : "");
}

static int undo_check_namespace(const struct undo_command *undo, const struct undo_kubernetes_facts *facts)
{
    const struct undo_plan *plan = &undo->plan;
    bool json = undo->run->remote.json;
    if (facts->namespace_state == NAMESPACE_EXISTED) return CLI_OK;
    if (facts->namespace_state == NAMESPACE_DID_NOT_EXIST) {
        return cli_fail_with(json, ERR_NOT_FOUND,
                             "nothing was changed: there was no key %.*s" KUBERNETES_NAMESPACES
                             "%s at revision %" PRId64
                             ". Check the name and the API server's prefix, and go back to before the deletion began; "
                             "`coracle history` lists that key's changes",
                             (int)plan->prefix.size, (const char *)plan->prefix.data, namespace_name, plan->then);
    }

    /* The API server's clock may be ahead of the one that has timed the revisions. */
    int64_t second = to != NULL && facts->deletion_s >= undo->to_s ? undo->to_s - 1 : facts->deletion_s;
    char time[CALENDAR_TEXT_BYTES], advice[128];
    timestamp_format(second, time);
    if (to == NULL && facts->last_good_revision != 0) {
        snprintf(advice, sizeof advice, "Use --rev=%" PRId64 " instead", facts->last_good_revision);
    } else if (history_archive_is_snapshot(&archive)) {
        snprintf(advice, sizeof advice, "This snapshot doesn't reach back far enough, so use one from before %s", time);
    } else {
        snprintf(advice, sizeof advice, "Use --to=%s instead", time);
    }
    return cli_fail_with(json, ERR_PRECONDITION,
                         "nothing was changed: at revision %" PRId64 ", the namespace %s was already being deleted. %s",
                         plan->then, namespace_name, advice);
}

/* Rejects what needs no plan to be recognized, so that nobody waits for the pause in vain. */
static int undo_check_kubernetes(struct undo_command *undo)
{
    struct undo_plan *plan = &undo->plan;
    bool json = undo->run->remote.json;
    struct undo_kubernetes_facts facts;
    if (!undo_kubernetes_inspect(plan, undo->run->session, &facts)) return undo_fail_to_plan(undo->run);

    if (plan->second_api_prefix.size > 0) {
        return cli_fail_with(json, ERR_BAD_REQUEST,
                             "nothing was changed: these keys belong to several Kubernetes clusters, such as %.*s and "
                             "%.*s. Undo one of these prefixes at a time",
                             (int)plan->api_prefix.size, (const char *)plan->api_prefix.data,
                             (int)plan->second_api_prefix.size, (const char *)plan->second_api_prefix.data);
    }
    if (facts.is_openshift && !exact) {
        return cli_fail_with(
            json, ERR_UNSUPPORTED,
            "nothing was changed: this is OpenShift, which isn't supported. It keeps some objects of "
            "each namespace, such as Routes, under a second prefix, so an undo would bring back only a "
            "part. --exact still reverts single keys");
    }
    if (facts.is_other_cluster && history_archive_is_snapshot(&archive)) {
        return cli_fail_with(json, ERR_WRONG_CLUSTER,
                             "nothing was changed: %s is a snapshot of another Kubernetes cluster, since the namespace "
                             "kube-system has another UID there. Check --archive and --endpoints",
                             archive.location);
    }
    if (facts.is_before_cluster) {
        return cli_fail_with(json, ERR_PRECONDITION,
                             "nothing was changed: at revision %" PRId64 ", this Kubernetes cluster didn't exist yet, "
                             "so there is nothing to bring back. Find a later revision with `coracle history`",
                             plan->then);
    }
    plan->has_other_history |= facts.is_other_cluster;

    struct bytes lease = bytes_of_string(KUBERNETES_CONTROLLERS_LEASE);
    if (exact && plan->api_prefix.size > 0 &&
        bytes_equal(bytes_of(plan->prefix.data + plan->api_prefix.size, plan->prefix.size - plan->api_prefix.size),
                    lease)) {
        return cli_fail_with(json, ERR_BAD_REQUEST,
                             "nothing was changed: an undo never writes the Lease of Kubernetes' controllers. To pause "
                             "or resume them, see " UNDO_KUBERNETES_GUIDE);
    }
    return undo_check_namespace(undo, &facts);
}

static int undo_await_pause(struct call_run *run, struct undo_plan *plan)
{
    enum undo_pause pause = UNDO_PAUSE_UNKNOWN;
    if (dry_run) return CLI_OK;
    if (!exact && !undo_kubernetes_await_pause(plan, run->session, &pause)) return undo_fail_to_plan(run);

    if (pause == UNDO_PAUSE_LACKING) {
        return cli_fail_with(
            run->remote.json, ERR_PRECONDITION,
            "nothing was changed: Kubernetes' controllers are running, and would delete or replace objects as they "
            "return. Pause them for an hour, and repeat this command:\n"
            "  kubectl -n kube-system patch lease kube-controller-manager --type=merge "
            "-p '{\"spec\":{\"holderIdentity\":\"undo\",\"leaseDurationSeconds\":3600}}'\n"
            "If you are locked out of kubectl, stop kube-controller-manager on every machine instead. The next steps "
            "are in " UNDO_KUBERNETES_GUIDE);
    }
    if (pause == UNDO_PAUSE_UNKNOWN) {
        fprintf(stderr,
                "Warning: %s whether Kubernetes' controllers are paused.\nIf they run, they may delete or replace "
                "objects as these return. See " UNDO_KUBERNETES_GUIDE ".\n",
                exact ? "with --exact, the undo doesn't check"
                      : "kube-controller-manager has no Lease, so the undo can't tell");
    }
    return CLI_OK;
}

static int undo_build_plan(struct undo_command *undo)
{
    struct call_run *run = undo->run;
    struct undo_plan *plan = &undo->plan;
    if (!undo_kubernetes_find(plan, run->session)) return undo_fail_to_plan(run);
    if (plan->api_prefix.size == 0 && !undo_plan_build(plan, run->session)) return undo_fail_to_plan(run);

    int exit_code = undo_check_kubernetes(undo);
    if (exit_code == CLI_OK && plan->api_prefix.size > 0) {
        exit_code = undo_await_pause(run, plan);
        if (exit_code == CLI_OK && !undo_kubernetes_build(plan, run->session)) return undo_fail_to_plan(run);
    }
    if (exit_code == CLI_OK) exit_code = undo_check_archive(run, plan);
    return exit_code == CLI_OK ? undo_check_exact_key(run, plan) : exit_code;
}

/* ---- the command ---- */

static void undo_check_arguments(struct call_run *run)
{
    bool needs_target = !history_archive_is_snapshot(&archive); /* a snapshot has a default: its last revision */
    if (to != NULL ? revision != 0 : revision == 0 && needs_target) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "specify either --to=TIME or --rev=REVISION; `coracle history PREFIX --prefix` shows both");
    } else if (all + exact + (namespace_name != NULL) > 1) {
        call_reject(run, CTL_BAD_ARGUMENTS, "specify only one of --all, --exact and --namespace");
    } else if (namespace_name == NULL && all == (run->argument_count > 0)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "specify either PREFIX, or --all for all keys, or --namespace=NAME");
    } else if (run->argument_count > 0 && run->arguments[0][0] == '\0') {
        call_reject(run, CTL_BAD_ARGUMENTS, "PREFIX is empty; is a shell variable unset? For all keys, use --all");
    } else if (namespace_name != NULL && !kubernetes_is_namespace_name(namespace_name)) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "--namespace takes the name of one Kubernetes namespace: lowercase letters, digits and hyphens");
    } else if (namespace_name != NULL && run->argument_count > 0 && strchr(run->arguments[0], '\0')[-1] != '/') {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "with --namespace, PREFIX is the API server's --etcd-prefix with a slash at its end; the default "
                    "is " KUBERNETES_DEFAULT_PREFIX);
    }
}

/* Sets plan.then, and loads the archive if there is one. Returns false after printing an error. */
static bool undo_find_target(struct undo_command *undo)
{
    struct call_run *run = undo->run;
    struct undo_plan *plan = &undo->plan;
    char absolute[CALENDAR_TEXT_BYTES];
    /* Parse the time only once, since -10m means another second when a large archive has been loaded. */
    if (to != NULL && run->problem.size == 0) timestamp_parse(to, time(NULL), &undo->to_s, &run->problem);

    if (archive.location != NULL) {
        const char *at = to != NULL ? calendar_format(undo->to_s, absolute) : NULL;
        plan->archived = history_load_archive(run, &archive, at, plan->then);
        if (plan->archived == NULL) return false;
        plan->then = archive_state_point(plan->archived).revision;
    } else if (to != NULL) {
        undo->page = history_query_at(run, all ? bytes_of("", 1) : plan->prefix, to);
        if (undo->page == NULL) return false;
        plan->then = json_get_integer(undo->page, "revision");
    }
    return call_connect(run, false);
}

static int run_undo(struct call_run *run)
{
    undo_check_arguments(run);
    const char *default_prefix = namespace_name != NULL ? KUBERNETES_DEFAULT_PREFIX : "";
    struct undo_command undo = {
        .run = run,
        .plan = {.prefix = bytes_of_string(run->argument_count > 0 ? run->arguments[0] : default_prefix),
                 .is_exact = exact,
                 .namespace_name = namespace_name,
                 .then = (store_revision)revision,
                 .only_deleted = only_deleted || namespace_name != NULL,
                 .includes_leased = include_leased,
                 .drops_leases = drop_leases},
    };
    if (undo_find_target(&undo)) {
        run->exit_code = undo_build_plan(&undo);
        if (run->exit_code == CLI_OK) run->exit_code = undo_present_and_execute(&undo);
    }

    archive_state_free(undo.plan.archived);
    undo_plan_free(&undo.plan);
    return run->exit_code;
}

static const struct option_row undo_flags[] = {
    OPT_TEXT("to", &to, "TIME", "Revert to the start of this second: " TIMESTAMP_EXAMPLES "."),
    OPT_NUMBER("rev", &revision, "REVISION", "Revert to this revision. This also works with etcd.", .high = INT64_MAX),
    OPT_SWITCH("all", &all, "Revert all keys. Takes no PREFIX."),
    OPT_SWITCH("exact", &exact, "Revert only the key PREFIX, and no key that merely begins with it."),
    OPT_TEXT("namespace", &namespace_name, "NAME",
             "Recreate the deleted objects of this Kubernetes namespace, as --only-deleted does. The namespace "
             "itself may be gone, terminating or alive. PREFIX is then the API server's --etcd-prefix, by "
             "default " KUBERNETES_DEFAULT_PREFIX "."),
    OPT_SWITCH(
        "only-deleted", &only_deleted,
        "Only recreate deleted keys, and cancel deletions that Kubernetes has begun. Other keys aren't changed."),
    OPT_SWITCH("include-leased", &include_leased,
               "Also recreate, overwrite and delete keys with a lease. This can revive a released lock, or take a lock "
               "from its holder."),
    OPT_SWITCH("drop-leases", &drop_leases,
               "Recreate keys whose lease is gone, and give them no lease. By default they are skipped. To recreate "
               "the keys of locks, also add --include-leased."),
    HISTORY_ARCHIVE_ROWS(&archive),
    OPT_SWITCH("dry-run", &dry_run, "Only print what would change, and check the quotas."),
    OPT_SWITCH("yes", &yes, "Don't prompt for confirmation."),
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
         "For Kubernetes, follow " UNDO_KUBERNETES_GUIDE ". Pause the controllers first. The command\n"
         "takes 20 s to check that they are paused, and won't write Kubernetes' keys if they aren't. The\n"
         "command doesn't bring back pods, missing Nodes or missing volumes. With --exact, the command doesn't\n"
         "check the controllers, and can bring back such an object, too.\n\n"
         "With Kubernetes, the exit code is also 1 if a volume claim was replaced by a new one, if the owner\n"
         "of a claim doesn't return, if another claim has taken its volume, or if an object that you revert\n"
         "needs a Namespace or CustomResourceDefinition that is still missing or marked for deletion.\n",
     .examples = "  coracle history app/ --prefix\n"
                 "  coracle undo app/ --to=14:02\n"
                 "  coracle undo app/ --to=-10m --only-deleted --yes\n"
                 "  coracle undo --namespace=shop --to=14:02 --archive=/var/lib/coracle-archive\n"
                 "  coracle undo /registry/ --only-deleted --rev=90209 --archive=snapshot.db\n"
                 "  coracle undo /registry/secrets/shop/db --exact --to=14:02\n",
     .flags = CALL_FLAGS(undo_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_undo},
    {0},
};
