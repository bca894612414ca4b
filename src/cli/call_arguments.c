#include "cli/call_arguments.h"

#include "cli/cli.h"

const char *call_usage(const struct call *call, bool as_etcdctl)
{
    return as_etcdctl && call->ctl_usage != NULL ? call->ctl_usage : call->usage;
}

size_t call_name_bytes(const char *usage)
{
    size_t size = strcspn(usage, "ABCDEFGHIJKLMNOPQRSTUVWXYZ[|");
    while (usage[size] != '\0' && usage[size] != ' ') size--; /* to the space before the first argument */
    return size;
}

/* Counts the arguments in the usage. */
static void count_arguments(const struct call *call, const char *usage, size_t *least, size_t *most)
{
    *least = *most = 0;
    for (const char *at = usage + call_name_bytes(usage); *at != '\0'; at += strcspn(at, " ")) {
        at++;
        if (*at == '-') continue; /* a flag */
        ++*most;
        *least += *at != '[';
    }
    if (call->most > *most) *most = call->most;
}

static size_t add_flags(struct option_row *rows, size_t count, struct call_flags flags)
{
    if (flags.count > 0) memcpy(rows + count, flags.rows, flags.count * sizeof *rows);
    return count + flags.count;
}

/* Checks the number of arguments as etcdctl does, whose exit code differs from that for a wrong flag. */
static bool check_argument_count(struct call_run *run, const char *usage, size_t least, size_t most)
{
    if (run->call->ignores_more && run->argument_count > most) run->argument_count = most;
    if (run->argument_count >= least && run->argument_count <= most) return true;
    const char *which = run->argument_count < least ? "few" : "many";
    run->exit_code = cli_fail(CTL_BAD_ARGUMENTS, "too %s arguments; usage: %s", which, usage);
    return false;
}

bool call_read_arguments(struct call_run *run, const struct call *call, struct call_flags common, int count,
                         char **words)
{
    struct buffer full_usage = {0}, summary = {0};
    const char *usage = call_usage(call, run->as_etcdctl), *program = call->program != NULL ? call->program : "";
    buffer_append_format(&full_usage, "%s %s [flags] %s", run->as_etcdctl ? "etcdctl" : "coracle", usage, program);
    full_usage.data[full_usage.size - (program[0] == '\0')] = '\0';
    buffer_append_format(&summary, "%c%s.\n", call->summary[0] - 'a' + 'A', call->summary + 1);
    buffer_append_byte(&summary, '\0');

    size_t least, most;
    count_arguments(call, usage, &least, &most);
    struct call_flags own = run->as_etcdctl ? call->ctl_flags : call->own_flags;
    struct option_row *rows = arena_alloc(&run->arena, (call->flags.count + own.count + common.count) * sizeof *rows);
    struct option_table table = {
        .usage = (const char *)full_usage.data,
        .description = (const char *)summary.data,
        .rows = rows,
        .row_count = add_flags(rows, add_flags(rows, add_flags(rows, 0, call->flags), own), common),
        .command = call->program != NULL ? &run->program : NULL,
    };
    if (run->as_etcdctl) {
        table.environment = "Flags of all commands: etcdctl --help\n";
        table.positional_max = call->program == NULL ? (size_t)count : most; /* check_count does the rest */
    } else {
        if (call->description != NULL) table.description = call->description;
        table.examples = call->examples;
        table.environment = REMOTE_ENVIRONMENT_TEXT;
        table.positional_min = least;
        table.positional_max = most;
    }
    run->call = call;
    run->remote.own_json = call->own_json;
    run->arguments = arena_alloc(&run->arena, ((size_t)count + 1) * sizeof *run->arguments);
    enum options_outcome outcome = cli_read_options(&table, count, words, run->arguments, &run->argument_count);
    run->exit_code = run->as_etcdctl && outcome == OPTIONS_BAD ? CTL_FAILED : cli_exit_of_options(outcome);
    bool good = outcome == OPTIONS_OK && (!run->as_etcdctl || check_argument_count(run, table.usage, least, most));
    buffer_free(&full_usage);
    buffer_free(&summary);
    return good;
}
