/*
 * watch_call.c - watch, which prints changes as they happen.
 */
#include "cli/call.h"

#include <inttypes.h>
#include <stdio.h>

#include "cli/cli.h"
#include "cli/keys/key_requests.h"
#include "cli/keys/watch_lines.h"

static struct watch_flag_values options;
static bool interactive;

static const char *event_type_name(const Mvccpb__Event *event)
{
    return event->type == MVCCPB__EVENT__EVENT_TYPE__PUT ? "PUT" : "DELETE";
}

static void append_event_json(const Mvccpb__Event *event, struct buffer *out)
{
    buffer_append_format(out, "{\"type\":\"%s\",\"revision\":%" PRId64 ",", event_type_name(event),
                         event->kv->mod_revision);
    key_print_field("k", proto_bytes(event->kv->key), out);
    if (event->type == MVCCPB__EVENT__EVENT_TYPE__PUT) {
        buffer_append_byte(out, ',');
        key_print_field("v", proto_bytes(event->kv->value), out);
    }
    if (event->prev_kv != NULL) {
        buffer_append_byte(out, ',');
        key_print_field("previous", proto_bytes(event->prev_kv->value), out);
    }
    buffer_append_string(out, "}\n");
}

static int print_events(void *user, const Etcdserverpb__WatchResponse *response)
{
    struct call_run *run = user;
    struct key_style style = call_key_style(run);
    struct buffer out = {0};
    /* A message without events says that the watch has begun or, in etcdctl, which revision it has reached. */
    if (response->n_events == 0 && (response->created || !run->as_etcdctl)) return CLI_OK;
    if (response->n_events == 0) {
        printf("progress notify: %" PRId64 "\n", response->header->revision);
        fflush(stdout);
    }
    if (call_print_response(run, ETCD_WATCH, &response->base)) return run->exit_code;
    for (size_t i = 0; i < response->n_events; i++) {
        const Mvccpb__Event *event = response->events[i];
        if (style.json) {
            append_event_json(event, &out);
            continue;
        }
        buffer_append_format(&out, "%s\n", event_type_name(event));
        if (event->prev_kv != NULL) key_print(&style, event->prev_kv, &out);
        key_print(&style, event->kv, &out);
    }
    cli_print_and_free(&out);
    return CLI_OK;
}

static int run_watch(struct call_run *run)
{
    struct resumable_watch watch = {.create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT,
                                    .print = run->program == NULL || run->as_etcdctl ? print_events : NULL,
                                    .user = run,
                                    .command = run->program};
    if (!interactive)
        watch_request(&options, run->arguments, run->argument_count, &run->arena, &watch.create, &run->problem);
    if (!call_connect(run, !run->as_etcdctl)) return run->exit_code;
    watch.session = run->session;
    if (interactive) return watch_interactive(run, &watch);
    if (!run->as_etcdctl && !session_can_serve(run->session)) return call_fail(run);
    int exit_code = watch_follow(&watch);
    if (!run->as_etcdctl || !watch.cancelled) return exit_code;
    fprintf(stderr, "watch was canceled (%s)\n",
            watch.compacted ? "etcdserver: mvcc: required revision has been compacted" : call_ctl_error(run));
    return cli_fail(CTL_INTERRUPTED, "watch is canceled by the server");
}

static const struct option_row watch_flags[] = {WATCH_ROWS(&options)};
static const struct option_row own_watch_flags[] = {RANGE_ROW(&options.range)};
static const struct option_row ctl_watch_flags[] = {
    OPT_SWITCH("progress-notify", &options.progress, "Print the revision now and then, if nothing happens."),
    OPT_SWITCH(
        "interactive", &interactive,
        "Read lines from stdin: \"watch KEY\" with flags begins one more watch, \"progress\" asks for the revision."),
};

const struct call watch_calls[] = {
    {.usage = "watch KEY [END]",
     .ctl_usage = "watch [KEY] [END]",
     .program = "[-- COMMAND [ARGUMENT]...]",
     .summary = "print changes as they happen, or run a command for each",
     .description =
         "Prints the changes of one key or many as they happen, until Ctrl-C: PUT or DELETE, the key, and the\n"
         "value, on separate lines. No change is missed or repeated, even if nodes fail.\n\n"
         "With a COMMAND, coracle runs it for each change instead, one at a time, and stops if it fails. The\n"
         "command's environment has CORACLE_WATCH_TYPE, _KEY, _VALUE and _REVISION. Values above 60 KiB are\n"
         "left out.\n",
     .examples = "  coracle watch config/ --prefix\n"
                 "  coracle watch config/app -- systemctl reload app\n"
                 "  coracle watch jobs/ --prefix --rev=1200 --json\n",
     .flags = CALL_FLAGS(watch_flags),
     .own_flags = CALL_FLAGS(own_watch_flags),
     .ctl_flags = CALL_FLAGS(ctl_watch_flags),
     .own_json = true,
     .run = run_watch},
    {0},
};
