/* del.c - `coracle del`: deletes a key or a range, and guards against deleting a range by mistake. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cli/call.h"
#include "cli/cli.h"
#include "cli/keys/key_condition.h"
#include "cli/keys/key_hint.h"
#include "cli/keys/key_requests.h"
#include "codec/json.h"

/* etcdctl pauses before it deletes a range, so that the user can still interrupt it. */
#define DELETE_PAUSE_S 2u

static struct del_options del_options;
static bool all, is_range;
static const char *if_revision;

/* Rejects arguments that could delete many keys by mistake: two keys, which etcdctl treats as a range, or an empty
   argument from an unset shell variable. */
static void check_deletion(struct call_run *run)
{
    const struct range_options *range = &del_options.range;
    if (all && (run->argument_count > 0 || range->prefix || range->from_key || range->end != NULL)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "--all deletes all keys, and can't be combined with KEY or a range flag");
    } else if (!all && run->argument_count == 0) {
        call_reject(run, CTL_BAD_ARGUMENTS, "KEY is missing");
    } else if (run->as_etcdctl) {
        range_check_ctl_key(run, range);
    } else if (run->argument_count > 1) {
        call_reject(
            run, CTL_BAD_ARGUMENTS,
            "del takes one KEY; to delete two keys, run it twice; to delete the range from \"%s\" up to \"%s\", use "
            "--range=%s",
            run->arguments[0], run->arguments[1], run->arguments[1]);
    } else if (!all && run->arguments[0][0] == '\0') {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "KEY is empty; is a shell variable unset? To delete all keys, give --all instead of KEY");
    }
}

static void print_del(const struct call_run *run, bool one, const Etcdserverpb__DeleteRangeResponse *response)
{
    struct key_style style = call_key_style(run);
    struct buffer out = {0};
    if (style.json) {
        json_append_format(&out, "{'deleted':%hhd,'count':%" PRId64 ",'revision':%" PRId64 "}\n",
                           (bool)(response->deleted > 0), response->deleted, response->header->revision);
    } else if (run->as_etcdctl) {
        buffer_append_format(&out, "%" PRId64 "\n", response->deleted);
    } else if (one) {
        buffer_append_string(&out, response->deleted > 0 ? "deleted\n" : "no such key\n");
    } else {
        buffer_append_format(&out, "deleted %" PRId64 " key%s\n", response->deleted,
                             cli_plural((uint64_t)response->deleted));
    }
    key_print_all(&style, response->prev_kvs, response->n_prev_kvs, &out);
    cli_print_and_free(&out);
}

static int run_del(struct call_run *run)
{
    Etcdserverpb__DeleteRangeRequest *request = NULL;
    del_options.range.as_etcdctl = run->as_etcdctl;
    check_deletion(run);
    if (all) {
        del_options.range.from_key = true;
        run->arguments[run->argument_count++] = "";
    }
    if (run->problem.size == 0)
        request = del_request(&del_options, run->arguments, run->argument_count, &run->arena, &run->problem);
    struct key_condition given, *condition = if_revision != NULL ? &given : NULL;
    if (condition != NULL) given = key_condition_parse(run, if_revision);
    if (condition != NULL && request != NULL && request->range_end.len > 0)
        call_reject(run, CTL_BAD_ARGUMENTS, "--if-revision applies to one key, not to a range; use `coracle txn`");
    if (request != NULL && run->argument_count > 1 && !is_range) {
        fprintf(stderr,
                "Warning: all keys from \"%s\" up to \"%s\" will be deleted in %u seconds, unless you press Ctrl-C. "
                "Add --range to skip this delay.\n",
                run->arguments[0], run->arguments[1], DELETE_PAUSE_S);
        sleep(DELETE_PAUSE_S);
    }
    const Etcdserverpb__DeleteRangeResponse *response =
        key_condition_request_text(run, condition, ETCD_DELETE, (ProtobufCMessage *)request);
    if (response == NULL) return run->exit_code;

    bool is_one_key = request->range_end.len == 0;
    print_del(run, is_one_key, response);
    if (is_one_key && response->deleted == 0 && condition == NULL)
        key_hint_suggest_prefix(run, &(struct key_hint){.command = "del", .effect = "deletes"});
    return run->exit_code;
}

static const struct option_row del_flags[] = {
    PREFIX_ROWS(&del_options.range),
    OPT_SWITCH("prev-kv", &del_options.previous, "Print the deleted keys and values."),
};

static const struct option_row own_del_flags[] = {
    RANGE_ROW(&del_options.range),
    OPT_SWITCH("all", &all, "Delete all keys. Takes no KEY."),
    KEY_CONDITION_ROW(&if_revision),
};

static const struct option_row ctl_del_flags[] = {
    OPT_SWITCH("range", &is_range, "Delete the range from KEY to END without a delay."),
};

const struct call del_calls[] = {
    {.usage = "del [KEY]",
     .names_cluster = true,
     .ctl_usage = "del KEY [END]",
     .most = 2,
     .summary = "delete keys",
     .description =
         "Deletes a key or, with a flag, a range of keys. Deleting a key that doesn't exist isn't an error.\n",
     .examples = "  coracle del message\n"
                 "  coracle del owner --if-revision=1200\n"
                 "  coracle del services/web/ --prefix\n",
     .flags = CALL_FLAGS(del_flags),
     .own_flags = CALL_FLAGS(own_del_flags),
     .ctl_flags = CALL_FLAGS(ctl_del_flags),
     .own_json = true,
     .run = run_del},
    {0},
};
