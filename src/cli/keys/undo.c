/*
 * undo.c - `coracle undo`: shows the plan that makes a prefix as it was (undo_plan.h), asks, and carries it out.
 */
#include <inttypes.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#include "cli/keys/past.h"
#include "cli/keys/undo_plan.h"
#include "cli/progress.h"
#include "cli/terminal.h"
#include "codec/json.h"
#include "kv/retention.h"

/* Keys that are only put back are listed up to this number. All others are listed, since they lose something. */
#define PUT_BACK_LINES_MAX 20u

static const char *to;
static uint64_t revision;
static struct history_archive archive;
static bool all, yes, dry_run, only_deleted, drop_leases, include_leased;

static const struct {
    const char *word, *json;
} actions[UNDO_ACTION_COUNT] = {
    [UNDO_PUT_BACK] = {"put back", "put_back"},  [UNDO_OVERWRITE] = {"overwrite", "overwrite"},
    [UNDO_DELETE] = {"delete", "delete"},        [UNDO_LEASE_EXPIRED] = {"leave", "lease_ended"},
    [UNDO_LEASE_HELD] = {"leave", "lease_held"}, [UNDO_LEASE_RELEASED] = {"leave", "lease_released"},
    [UNDO_CONFLICT] = {"leave", "conflict"},     [UNDO_TOO_LARGE] = {"leave", "too_large"},
};

/* ---- printing ---- */

static void count_actions(const struct undo_plan *plan, size_t end, uint64_t counts[static UNDO_ACTION_COUNT])
{
    memset(counts, 0, UNDO_ACTION_COUNT * sizeof *counts);
    for (size_t i = 0; i < end; i++) counts[plan->steps[i].action]++;
}

static uint64_t undo_change_count(const uint64_t counts[static UNDO_ACTION_COUNT])
{
    return counts[UNDO_PUT_BACK] + counts[UNDO_OVERWRITE] + counts[UNDO_DELETE];
}

static void undo_append_step(const struct undo_step *step, struct buffer *out)
{
    buffer_append_format(out, "%-10s", actions[step->action].word);
    terminal_append_name(out, step->key);
    if (step->action == UNDO_OVERWRITE) {
        buffer_append_format(out, "  (changed at revision %" PRId64 ")", step->revision);
    } else if (step->action == UNDO_DELETE) {
        buffer_append_format(out, "  (new, written at revision %" PRId64 "%s)", step->revision,
                             step->lease != 0 ? "; has a lease, so a program may use it" : "");
    } else if (step->action == UNDO_LEASE_EXPIRED) {
        buffer_append_format(out, "  (its lease %016" PRIx64 " has ended)", (uint64_t)step->lease);
    } else if (step->action == UNDO_LEASE_HELD) {
        buffer_append_format(out, "  (has lease %016" PRIx64 "; may be a lock that is held)", (uint64_t)step->lease);
    } else if (step->action == UNDO_LEASE_RELEASED) {
        buffer_append_format(out, "  (had lease %016" PRIx64 "; may be a lock that was released)",
                             (uint64_t)step->lease);
    } else if (step->action == UNDO_TOO_LARGE) {
        buffer_append_string(out, "  (too large for a transaction; raise the cluster's --max-request-bytes)");
    } else if (step->action == UNDO_CONFLICT) {
        buffer_append_string(out, "  (somebody has changed it after the plan was made)");
    }
    buffer_append_byte(out, '\n');
}

static void undo_print_plan(const struct undo_plan *plan, const json_t *page)
{
    struct buffer out = {0};
    char text[CALENDAR_TEXT_BYTES];
    uint64_t counts[UNDO_ACTION_COUNT], put_back = 0;
    int64_t second;
    count_actions(plan, plan->count, counts);
    for (size_t i = 0; i < plan->count; i++) {
        if (plan->steps[i].action != UNDO_PUT_BACK || ++put_back <= PUT_BACK_LINES_MAX)
            undo_append_step(&plan->steps[i], &out);
    }
    if (put_back > PUT_BACK_LINES_MAX) {
        buffer_append_format(&out, "put back  %" PRIu64 " more; --dry-run --json lists all\n",
                             put_back - PUT_BACK_LINES_MAX);
    }
    buffer_append_string(&out, plan->count > 0 ? "\nBack to " : "Back to ");
    if (to != NULL && timestamp_parse(to, time(NULL), &second, &out))
        buffer_append_format(&out, "%s, ", timestamp_format(second, text));
    buffer_append_format(&out,
                         "revision %" PRId64 ": %" PRIu64 " to put back, %" PRIu64 " to overwrite, %" PRIu64
                         " to delete, %" PRIu64 " unchanged.\n",
                         plan->then, counts[UNDO_PUT_BACK], counts[UNDO_OVERWRITE], counts[UNDO_DELETE],
                         plan->unchanged_count);
    if (counts[UNDO_OVERWRITE] + counts[UNDO_DELETE] > 0 && counts[UNDO_PUT_BACK] > 0) {
        buffer_append_string(&out, "To keep the newer keys and values, add --only-deleted.\n");
    }
    if (counts[UNDO_LEASE_EXPIRED] > 0) {
        buffer_append_format(
            &out, "Keys whose lease has ended: %" PRIu64 ". With --drop-leases, they come back and never expire.\n",
            counts[UNDO_LEASE_EXPIRED]);
    }
    if (counts[UNDO_LEASE_HELD] + counts[UNDO_LEASE_RELEASED] > 0) {
        buffer_append_format(&out,
                             "Keys with a lease that are left alone: %" PRIu64
                             ". If none is a lock or an election, add --include-leased.\n",
                             counts[UNDO_LEASE_HELD] + counts[UNDO_LEASE_RELEASED]);
    }
    if (page != NULL) history_append_extent(page, &out);
    cli_print_and_free(&out);
}

static void append_for_shell(struct bytes text, struct buffer *out)
{
    buffer_append_byte(out, '\'');
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == '\'') buffer_append_string(out, "'\\'");
        buffer_append_byte(out, text.data[i]);
    }
    buffer_append_byte(out, '\'');
}

static void undo_print_outcome(const struct undo_plan *plan)
{
    struct buffer out = {0};
    uint64_t counts[UNDO_ACTION_COUNT];
    count_actions(plan, plan->done, counts);
    buffer_append_format(&out, "%s %" PRIu64 " put back, %" PRIu64 " overwritten, %" PRIu64 " deleted",
                         plan->done == plan->count ? "Done:" : "Not finished; run the command again. So far:",
                         counts[UNDO_PUT_BACK], counts[UNDO_OVERWRITE], counts[UNDO_DELETE]);
    uint64_t left = plan->done - undo_change_count(counts);
    if (left > 0) buffer_append_format(&out, ", %" PRIu64 " left as they are", left);
    buffer_append_format(&out, ".\nTo take this back: coracle undo --rev=%" PRId64 " ", plan->now);
    if (plan->includes_leased) buffer_append_string(&out, "--include-leased ");
    if (all) buffer_append_string(&out, "--all");
    if (!all && plan->prefix.data[0] == '-') buffer_append_string(&out, "-- ");
    if (!all) append_for_shell(plan->prefix, &out);
    buffer_append_byte(&out, '\n');
    cli_print_and_free(&out);
}

static void undo_print_json(const struct undo_plan *plan)
{
    struct buffer out = {0};
    json_append_format(&out, "{'to_revision':%ld,'from_revision':%ld,'done':%hhd,'unchanged':%lu,'keys':[", plan->then,
                       plan->now, (bool)(plan->done == plan->count), plan->unchanged_count);
    for (size_t i = 0; i < plan->count; i++) {
        const struct undo_step *step = &plan->steps[i];
        json_append_format(&out, ",{");
        key_print_field("k", step->key, &out);
        json_append_format(&out, ",'action':%s", actions[step->action].json);
        if (step->revision != 0) json_append_format(&out, ",'revision':%ld", step->revision);
        if (step->lease != 0) json_append_format(&out, ",'lease':'%ld'", step->lease);
        buffer_append_byte(&out, '}');
    }
    buffer_append_string(&out, "]}\n");
    cli_print_and_free(&out);
}

/* ---- the command ---- */

static int undo_confirm(const struct call_run *run)
{
    char response[16] = "";
    if (yes) return CLI_OK;
    cli_flush();
    if (run->remote.json || !isatty(STDIN_FILENO)) {
        return cli_fail(CLI_USAGE,
                        "nothing was changed, since nobody can be asked; add --yes to do it, or --dry-run to look");
    }
    fputs("Do this? [y/N] ", stderr);
    if (fgets(response, sizeof response, stdin) != NULL &&
        (strcasecmp(response, "y\n") == 0 || strcasecmp(response, "yes\n") == 0))
        return CLI_OK;
    return cli_fail(CLI_FAILED, "nothing was changed");
}

/* Returns the exit code. Names the keys that are left out against the plan. */
static int undo_execute(struct call_run *run, struct undo_plan *plan)
{
    struct buffer planned = {0}, out = {0};
    for (size_t i = 0; i < plan->count; i++) buffer_append_byte(&planned, (uint8_t)plan->steps[i].action);
    bool good = true;
    while (good && plan->done < plan->count) {
        observer_progress(cli_observer(), "undoing", PROGRESS_KEYS, plan->done, plan->count);
        good = undo_plan_step(plan, run->session);
    }
    observer_progress_end(cli_observer());
    for (size_t i = 0; i < plan->count; i++) {
        if (plan->steps[i].action != planned.data[i]) undo_append_step(&plan->steps[i], &out);
    }
    int exit_code = !good ? call_fail(run) : out.size > 0 ? CLI_FAILED : CLI_OK;
    if (!run->remote.json) {
        cli_print(buffer_bytes(&out));
        undo_print_outcome(plan);
    }
    buffer_free(&out);
    buffer_free(&planned);
    return exit_code;
}

static void undo_check_arguments(struct call_run *run)
{
    if ((to != NULL) == (revision != 0)) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "give one of --to=TIME and --rev=REVISION; `coracle history PREFIX --prefix` shows both");
    } else if (all == (run->argument_count > 0)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "give PREFIX, or --all for all keys");
    } else if (!all && run->arguments[0][0] == '\0') {
        call_reject(run, CTL_BAD_ARGUMENTS, "PREFIX is empty; is a variable not set? --all stands for all keys");
    }
}

/* Keys of another cluster are put into this one only on request. */
static int undo_check_archive_cluster(struct call_run *run, const struct archive_state *state)
{
    if (archive.timeline != 0) return CLI_OK;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    const Etcdserverpb__StatusResponse *status = session_call(run->session, ETCD_STATUS, &request.base, 0);
    if (status == NULL) return remote_fail(run->session, NULL);

    uint64_t live_id = status->header != NULL ? status->header->cluster_id : 0,
             archived_id = archive_state_cluster_id(state);
    uint64_t timeline = archive_state_timeline(state);
    if ((archived_id == live_id || archived_id == 0) && timeline == archive_state_newest_timeline(state)) return CLI_OK;
    return cli_fail_with(run->remote.json, ERR_WRONG_CLUSTER,
                         "nothing was changed: at that point, %s has %s cluster %016" PRIx64
                         ", and the endpoints are cluster %016" PRIx64
                         ". Check --archive and --endpoints. If you do want that cluster's keys, as after a restore, "
                         "add --timeline=%" PRIu64,
                         archive.place, archived_id == live_id ? "an earlier history of" : "the keys of", archived_id,
                         live_id, timeline);
}

static int run_undo(struct call_run *run)
{
    undo_check_arguments(run);
    struct undo_plan plan = {.prefix = bytes_of_string(run->argument_count > 0 ? run->arguments[0] : ""),
                             .then = (store_revision)revision,
                             .only_deleted = only_deleted,
                             .includes_leased = include_leased,
                             .drops_leases = drop_leases};
    const json_t *page = NULL;
    if (archive.place != NULL) {
        plan.archived = history_load_archive(run, &archive, to, plan.then);
        if (plan.archived == NULL) return run->exit_code;
        plan.then = archive_state_revision(plan.archived);
        if ((run->exit_code = undo_check_archive_cluster(run, plan.archived)) != CLI_OK) {
            archive_state_free(plan.archived);
            return run->exit_code;
        }
    } else if (to != NULL) {
        page = history_query_at(run, all ? bytes_of("", 1) : plan.prefix, to);
        if (page == NULL) return run->exit_code;
        plan.then = json_get_integer(page, "revision");
    }
    if (!call_connect(run, false)) return run->exit_code;
    if (undo_plan_build(&plan, run->session)) {
        uint64_t counts[UNDO_ACTION_COUNT];
        count_actions(&plan, plan.count, counts);
        if (!run->remote.json) undo_print_plan(&plan, page);
        if (undo_change_count(counts) == 0) plan.done = plan.count;
        if (plan.done < plan.count && !dry_run) run->exit_code = undo_confirm(run);
        if (plan.done < plan.count && !dry_run && run->exit_code == CLI_OK) run->exit_code = undo_execute(run, &plan);
        if (run->remote.json) undo_print_json(&plan);
    } else {
        call_fail(run);
        if (session_error(run->session) == ERR_COMPACTED && !run->remote.json) {
            fputs("`coracle history` says how far back the history reaches. " RETENTION_ADVICE
                  ".\nIf there is an archive, add --archive=TARGET.\n",
                  stderr);
        }
    }
    archive_state_free(plan.archived);
    undo_plan_free(&plan);
    return run->exit_code;
}

static const struct option_row undo_flags[] = {
    OPT_TEXT("to", &to, "TIME", "Go back to the begin of this second: " TIMESTAMP_EXAMPLES "."),
    OPT_NUMBER("rev", &revision, "REVISION", "Go back to this revision instead. This works with an etcd, too.",
               .high = INT64_MAX),
    OPT_SWITCH("all", &all, "Take back the changes of all keys. Give no PREFIX then."),
    OPT_SWITCH("only-deleted", &only_deleted,
               "Only put back keys that were deleted. Keys that exist now stay as they are."),
    OPT_SWITCH("include-leased", &include_leased,
               "Also put back, overwrite and delete keys with a lease. This can revive a released lock, or take a lock "
               "from its holder."),
    OPT_SWITCH("drop-leases", &drop_leases,
               "Put back keys whose lease has ended, without a lease. By default they stay away. Those of locks "
               "also need --include-leased."),
    HISTORY_ARCHIVE_ROWS(&archive),
    OPT_SWITCH("dry-run", &dry_run, "Only print what would change."),
    OPT_SWITCH("yes", &yes, "Don't ask."),
};

const struct call undo_calls[] = {
    {.usage = "undo [PREFIX]",
     .summary = "make the keys below a prefix as they were at some time",
     .description =
         "Prints what has to change so that all keys that begin with PREFIX are as they were, and does it after a\n"
         "question. Other keys aren't touched, and the cluster serves all the time.\n\n"
         "The old values are written as new changes, about a hundred at once. So watchers see them, and an undo\n"
         "can be undone. A key that somebody changes meanwhile stays as it is, and is named; the exit code is then "
         "1.\n",
     .examples = "  coracle history app/ --prefix\n"
                 "  coracle undo app/ --to=14:02\n"
                 "  coracle undo app/ --to=-10m --only-deleted --yes\n",
     .flags = CALL_FLAGS(undo_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_undo},
    {0},
};
