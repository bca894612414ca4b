/*
 * mirror.c - `coracle mirror`: the flags and messages of backup/mirror/mirror.h.
 */
#include <unistd.h>

#include "backup/mirror/mirror.h"
#include "backup/mirror/position.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/progress.h"
#include "os/log_output.h"

static bool copy_again;
static const char *accept_token;

/* Prints why the mirror stopped, and returns the exit code. */
static int print_end(const struct mirror_options *options, enum mirror_end end, const struct mirror_outcome *outcome)
{
    int size = (int)outcome->text.size;
    const char *text = (const char *)outcome->text.data;
    switch (end) {
    case MIRROR_WRONG_DESTINATION:
        return cli_fail(CLI_FAILED,
                        "%.*s; nothing was written. Specify a new cluster as ENDPOINTS, and the source as "
                        "--endpoints",
                        size, text);
    case MIRROR_OTHER_HISTORY:
        return cli_fail(
            CLI_FAILED,
            "the source's history differs from the one that this mirror followed: %.*s.\n"
            "Check --endpoints, and whether the source was wiped or restored. The destination wasn't changed, "
            "and may have the only remaining copy of the keys: save it with `coracle backup`.\n"
            "To overwrite the destination with the source's current data, add --accept-source=%s",
            size, text, outcome->token);
    case MIRROR_OTHER_WRITER:
        return cli_fail(
            CLI_FAILED,
            "%.*s. The mirror has stopped rather than change it.\n"
            "After a failover, leave the mirror stopped. To discard everything that other clients have written, "
            "start it once with --copy-again",
            size, text);
    case MIRROR_KEY_TOO_LARGE:
        return cli_fail(CLI_FAILED, "%.*s and start again with --copy-again", size, text);
    case MIRROR_REQUEST_FAILED:
        break;
    }
    int exit_code = remote_fail(outcome->failed, outcome->failed == options->source ? "the source" : "the destination");
    if (outcome->has_begun) cli_error("the copy is incomplete; fix the cause, and the same command continues it");
    return exit_code;
}

static int run_mirror(struct call_run *run)
{
    struct remote_options there = remote_for_second_cluster(&run->remote, run->arguments[0]);
    if (!call_connect(run, false)) return CLI_USAGE;
    struct session *destination = remote_connect(&there, false);
    if (destination == NULL) return CLI_USAGE;

    const struct mirror_options options = {
        .source = run->session,
        .destination = destination,
        .copies_again = copy_again,
        .accept_token = accept_token,
        .observer = cli_observer(),
        .logger = os_logger_new(&(struct os_logger_options){.level = LOGGER_LEVEL_INFO, .fd = STDERR_FILENO}),
    };
    struct mirror_outcome outcome;
    enum mirror_end end = mirror_run(&options, &outcome);
    os_logger_free(options.logger);

    int exit_code = print_end(&options, end, &outcome);
    buffer_free(&outcome.text);
    session_free(destination);
    return exit_code;
}

static const struct option_row mirror_flags[] = {
    OPT_SWITCH(
        "copy-again", &copy_again,
        "Copy all keys again first, which fixes any differences that `coracle compare` found. This discards what "
        "other clients have written to the destination."),
    OPT_TEXT("accept-source", &accept_token, "TOKEN",
             "Overwrite the destination although the source was wiped, restored or replaced. The mirror prints TOKEN "
             "when it stops for that reason. TOKEN works only once."),
};

const struct call mirror_calls[] = {
    {.usage = "mirror ENDPOINTS",
     .summary = "replicate all keys continuously to another cluster, for example from etcd",
     .description =
         "Copies all keys and values from the cluster at --endpoints (the source) to the cluster at ENDPOINTS\n"
         "(the destination). Then it copies each change. It never writes to the source, which may be etcd. The\n"
         "destination must be a new cluster, or a mirror of this source. Revisions, leases, users and quotas\n"
         "aren't copied.\n\n"
         "Runs until it is stopped. The mirror saves its position in the destination's key " MIRROR_KEY ", and\n"
         "resumes from there after a crash. If the source has compacted its history past that position, the\n"
         "mirror reads all keys again. `coracle compare` with the same arguments checks the copy while both\n"
         "clusters change.\n\n"
         "If the source was wiped, restored or replaced, the mirror leaves the destination unchanged, and\n"
         "exits with code 1. The mirror also exits if it would have to change a key that another client has\n"
         "written to the destination.\n\n" REMOTE_SECOND_CLUSTER_TEXT,
     .examples = "  coracle mirror 127.0.0.1:7777 --endpoints=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379\n",
     .flags = CALL_FLAGS(mirror_flags),
     .run = run_mirror},
    {0},
};
