/*
 * etcdutl.c - `coracle etcdutl`, or the binary invoked as `etcdutl`: a drop-in replacement for etcdutl 3.7. Commands
 * that maintain etcd's own files are no-ops or absent.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "backup/etcd_import/etcd_data.h"
#include "backup/restore/snapshot_file.h"
#include "base/mem.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "codec/json.h"

/* --write-out may also come before a command's name. */
static const char *write_out;
#define WRITE_OUT_ROW OPT_TEXT("write-out", &write_out, "FORMAT", "simple, fields, json or table.")

static void etcdutl_print_status(enum call_format format, const struct snapshot_summary *summary,
                                 const struct etcd_db_status *status)
{
    int64_t revision = summary->header.position;
    if (format == CALL_JSON) {
        struct buffer out = {0};
        json_append_format(&out, "{'hash':%u,'revision':%ld,'totalKey':%lu,'totalSize':%lu,'version':%s}\n",
                           status->hash, revision, summary->key_count, status->size_bytes, status->version);
        cli_print_and_free(&out);
    } else if (format == CALL_FIELDS) {
        printf("\"Hash\" : %" PRIu32 "\n\"Revision\" : %" PRId64 "\n\"Keys\" : %" PRIu64 "\n\"Size\" : %" PRIu64
               "\n\"Version\" : %s\n",
               status->hash, revision, summary->key_count, status->size_bytes, status->version);
    } else {
        char size[CLI_SIZE_TEXT_BYTES];
        struct buffer table = {0};
        buffer_append_format(&table, "HASH\tREVISION\tTOTAL KEYS\tTOTAL SIZE\tVERSION\n");
        buffer_append_format(&table, "%" PRIx32 "\t%" PRId64 "\t%" PRIu64 "\t%s\t%s\n", status->hash, revision,
                             summary->key_count, cli_size((int64_t)status->size_bytes, size), status->version);
        cli_print_table(&table, format == CALL_TABLE ? TABLE_BOXED : TABLE_COMMAS);
    }
}

static int etcdutl_snapshot_status(int argument_count, char **arguments)
{
    const char *path;
    const struct option_row rows[] = {WRITE_OUT_ROW};
    const struct option_table table = {
        .usage = "etcdutl snapshot status FILE [flags]",
        .description =
            "Checks an etcd snapshot, and prints a summary. `coracle backup --check` also accepts Coracle's own\n"
            "format.\n",
        OPTION_ROWS(rows),
        .positional_min = 1,
        .positional_max = 1,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &path, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    enum call_format format = text_find(write_out, call_format_names, CALL_FORMAT_COUNT);
    if (format == CALL_FORMAT_COUNT || format == CALL_PROTOBUF)
        return cli_fail(CLI_USAGE, "--write-out: unknown format \"%s\"; use simple, fields, json or table", write_out);

    struct snapshot_summary summary;
    struct etcd_db_status status;
    char text[ERROR_TEXT_BYTES];
    enum error error = snapshot_file_read(path, NULL, NULL, &summary, text);
    if (error == ERR_OK && !summary.is_etcd) {
        return cli_fail(CLI_FAILED, "%s is in Coracle's own format; use `coracle backup FILE --check`", path);
    }
    char *database = error == ERR_OK ? etcd_data_find(path) : NULL;
    if (error == ERR_OK) error = etcd_data_describe(database != NULL ? database : path, &status, text);
    mem_free(database);
    if (error != ERR_OK) return cli_fail(CLI_FAILED, "%s", text);
    etcdutl_print_status(format, &summary, &status);
    return CLI_OK;
}

static int etcdutl_snapshot(int argument_count, char **arguments)
{
    static const struct cli_subcommand commands[] = {
        {"restore", etcd_restore_command, "restore a node's data from a backup"},
        {"status", etcdutl_snapshot_status, "check a backup, and print a summary"},
    };
    return cli_run_subcommand("etcdutl snapshot", "Backups in etcd's snapshot format.\n", commands,
                              ARRAY_COUNT(commands), argument_count, arguments);
}

static int etcdutl_version(int argument_count, char **arguments)
{
    const struct option_table table = {.usage = "etcdutl version", .description = "Prints the version.\n"};
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    printf("etcdutl version: %s\nAPI version: 3.7\n", ETCD_VERSION);
    return CLI_OK;
}

/* `etcdutl defrag` does nothing. Scripts run it before starting a member, so it must succeed. Some of them also wait
   for the text "finished defragmenting directory". */
static int etcdutl_defrag(int argument_count, char **arguments)
{
    const char *directory = NULL;
    const struct option_row rows[] = {
        OPT_TEXT("data-dir", &directory, "DIR", "The member's data directory. Required."),
    };
    const struct option_table table = {.usage = "etcdutl defrag [flags]",
                                       .description = "Does nothing, since a node's files need no defragmentation.\n",
                                       OPTION_ROWS(rows)};
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if (directory == NULL) return cli_fail(CLI_USAGE, "--data-dir=DIR is required");
    struct stat status;
    if (stat(directory, &status) != 0) return cli_fail(CLI_FAILED, "%s: %s", directory, strerror(errno));
    if (!S_ISDIR(status.st_mode)) return cli_fail(CLI_FAILED, "%s isn't a directory", directory);
    fputs("finished defragmenting directory: a node's files need no defragmentation, so nothing was changed\n", stderr);
    return CLI_OK;
}

static int etcdutl_completion(int argument_count, char **arguments)
{
    static const char bash[] = "complete -o default -W 'snapshot defrag version completion restore status' etcdutl\n";
    static const char zsh[] =
        "#compdef etcdutl\ncompdef '_arguments \"*:command:(snapshot defrag version completion restore "
        "status)\"' etcdutl\n";
    static const char fish[] = "complete -c etcdutl -a 'snapshot defrag version completion restore status'\n";
    const struct option_table table = {.usage = "etcdutl completion bash|zsh|fish",
                                       .description = "Prints a shell completion script.\n",
                                       .positional_min = 1,
                                       .positional_max = 1};
    const char *shell;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &shell, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if (cli_print_completion(shell, bash, zsh, fish)) return CLI_OK;
    return cli_fail(CLI_USAGE, "unsupported shell \"%s\"; use bash, zsh or fish", shell);
}

int etcdutl_command(int argument_count, char **arguments)
{
    static const struct cli_subcommand commands[] = {
        {"snapshot", etcdutl_snapshot, "backups: status, restore"},
        {"defrag", etcdutl_defrag, "do nothing: Coracle's files need no defragmentation"},
        {"completion", etcdutl_completion, "print a shell completion script"},
        {"version", etcdutl_version, "print the version"},
    };
    const char *timeout = NULL;
    char **words;
    const struct option_row rows[] = {
        WRITE_OUT_ROW,
        OPT_TEXT("timeout", &timeout, "TIME", "has no effect"),
    };
    const struct option_table table = {
        .usage = "etcdutl COMMAND", .description = "", OPTION_ROWS(rows), .command = &words};
    struct buffer problems = {0}, help = {0};
    write_out = "simple";
    cli_fail_as_etcd();
    options_use_go_syntax();
    enum options_outcome outcome = options_parse(&table, argument_count, arguments, NULL, NULL, &problems, &help);
    cli_print_error(buffer_bytes(&problems));
    buffer_free(&problems);
    buffer_free(&help);
    if (outcome == OPTIONS_BAD) return CLI_USAGE;
    char help_flag[] = "--help", *only_help[] = {help_flag, NULL};
    int used = words == NULL ? argument_count : (int)(words - arguments);
    if (outcome == OPTIONS_HELP) {
        arguments = only_help;
        argument_count = 1;
        used = 0;
    }
    return cli_run_subcommand(
        "etcdutl",
        "The commands of etcdutl 3.7. `hashkv` and `migrate` aren't supported, since they work on etcd's own\n"
        "data files.\n",
        commands, ARRAY_COUNT(commands), argument_count - used, arguments + used);
}
