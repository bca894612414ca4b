/*
 * etcd.c - runs one node with etcd's flags: `coracle etcd`, or the program under the name `etcd`.
 *
 * The table in etcd_flags.c says what happens to each flag. If `coracle serve` has the same setting, the flag is passed
 * on to it. etcd_cluster.c reads the flags about the members and the addresses to listen on.
 */
#define _GNU_SOURCE 1
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "backup/restore/etcd_data.h"
#include "backup/restore/snapshot_file.h"
#include "base/mem.h"
#include "base/options.h"
#include "cli/backup/restore_command.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/etcd/etcd_cluster.h"
#include "cli/etcd/etcd_given.h"
#include "cli/run/serve.h"
#include "node/config.h"
#include "node/context.h"
#include "node/tls_config.h"
#include "os/log_output.h"

/* ---- settings ---- */

/* Returns true if the flag has an effect with the addresses that this node listens on. */
static bool flag_condition_holds(const struct etcd_flag *flag, const struct join_listen *listen)
{
    if (flag->condition == CLIENTS_HTTPS) return etcd_has_https(&listen->clients) || etcd_has_https(&listen->metrics);
    return flag->condition != PEERS_HTTPS || etcd_has_https(&listen->peers);
}

struct serve_arguments {
    char *items[ETCD_FLAG_COUNT + 4];
    int count;
};

static void forward_flag(struct serve_arguments *arguments, const char *flag, const char *value)
{
    struct buffer text = {0};
    buffer_append_format(&text, "--%s=%s", flag, value);
    buffer_append_byte(&text, '\0');
    arguments->items[arguments->count++] = (char *)text.data;
}

/* Translates the few values that etcd writes differently, or that mean something else there. Returns NULL for the
   default. */
static const char *translate_flag_value(struct etcd_given *given, enum etcd_flag_number flag, const char *value,
                                        char scratch[static 24])
{
    uint64_t number;
    if (flag == FLAG_QUOTA && strcmp(value, "0") == 0) return NULL;
    if (flag == FLAG_QUOTA && value[0] == '-') return "0"; /* no quota */
    unsigned long long learners = settings_table[SETTING_MAX_LEARNERS].high;
    if (flag == FLAG_LEARNERS && options_parse_number(value, &number) && number > learners) {
        buffer_append_format(&given->warnings, "--max-learners: there can be at most %llu\n", learners);
        snprintf(scratch, 24, "%llu", learners);
        return scratch;
    }
    if (flag == FLAG_STREAMS && options_parse_number(value, &number) && number > 1000000) return "1000000";
    if (flag == FLAG_LOG_LEVEL && (strcmp(value, "panic") == 0 || strcmp(value, "fatal") == 0)) return "error";
    if (flag == FLAG_LOG_FORMAT && strcmp(value, "json") == 0) return "etcd";
    if (flag == FLAG_LOG_FORMAT && strcmp(value, "console") == 0) return "etcd-console";
    if (flag == FLAG_LOG_FORMAT) etcd_add_problem(given, flag, "is neither json nor console", "give one of them");
    if (flag != FLAG_PROGRESS && flag != FLAG_SLOW_CALL) return value;
    if (options_parse_number(value, &number) || !settings_parse_duration(value, UINT32_MAX, &number)) {
        etcd_add_problem(given, flag, "isn't a valid duration", "give one with its unit, as 10m or 5s");
        return NULL;
    }
    if (flag == FLAG_SLOW_CALL && number == 0) number = 1; /* in etcd, 0 means all calls; here it means none */
    snprintf(scratch, 24, "%llu", (unsigned long long)number);
    return scratch;
}

static void build_serve_arguments(struct etcd_given *given, const struct join_listen *listen,
                                  struct serve_arguments *out)
{
    struct buffer needless = {0}; /* names */
    char *directory = etcd_data_directory(given);
    forward_flag(out, "id", etcd_value_or(given, FLAG_NAME, "default"));
    forward_flag(out, "data-dir", directory);
    mem_free(directory);
    if (given->values[FLAG_LOG_FORMAT] == NULL) forward_flag(out, "log-format", "etcd");
    forward_flag(out, "join-mode", "static"); /* so that settings for other commands in the environment don't count */
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        const char *value = given->values[i];
        bool is_off = value != NULL && etcd_flags[i].is_switch && strcmp(value, "false") == 0;
        bool matters = flag_condition_holds(&etcd_flags[i], listen);
        if (value == NULL || (is_off && (etcd_flags[i].effect != FORWARDED || !matters))) continue;
        if (!matters) {
            bool of_clients = etcd_flags[i].condition == CLIENTS_HTTPS;
            etcd_warn_of_no_effect(given, i,
                                   of_clients ? "--listen-client-urls has no https:// address"
                                              : "--listen-peer-urls has no https:// address");
            continue;
        }
        char scratch[24];
        if (etcd_flags[i].effect == FORWARDED)
            value = translate_flag_value(given, (enum etcd_flag_number)i, value, scratch);
        if (etcd_flags[i].effect == FORWARDED && value != NULL) forward_flag(out, etcd_flags[i].text, value);
        bool rejects = etcd_flags[i].effect == REJECTED && !etcd_cluster_is_known(given);
        if (etcd_flags[i].effect == IGNORED || (etcd_flags[i].effect == REJECTED && !rejects)) {
            buffer_append_format(&needless, "%s%s", needless.size > 0 ? ", " : "", etcd_flags[i].name);
        }
        if (etcd_flags[i].notice != NULL) buffer_append_format(&given->warnings, "%s\n", etcd_flags[i].notice);
        if (rejects) etcd_add_problem(given, i, "is not supported", etcd_flags[i].text);
    }
    if (needless.size > 0) {
        buffer_append_format(&given->warnings, "has no effect here: %.*s; `coracle etcd --explain-flags` says why\n",
                             (int)needless.size, (const char *)needless.data);
    }
    buffer_free(&needless);
}

/* Makes the log name the settings as the operator gave them. */
static void list_given(const struct etcd_given *given, struct config *config)
{
    buffer_free(&config->given);
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->values[i] == NULL) continue;
        config_record_given(config, etcd_flags[i].name, etcd_flags[i].is_secret ? "***" : given->values[i]);
    }
}

/* ---- the command ---- */

static int explain_etcd_flags(void)
{
    static const char *const effects[] = {"obeyed", "obeyed", "no effect", "refused"};
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        bool forwarded = etcd_flags[i].effect == FORWARDED;
        printf("--%-38s %-10s %s%s\n", etcd_flags[i].name, effects[etcd_flags[i].effect],
               forwarded ? "as coracle serve --" : "", etcd_flags[i].text);
    }
    return CLI_OK;
}

static int print_version(void)
{
    printf("etcd Version: %s\nServed by: coracle %s\n", ETCD_VERSION, cli_version());
    return CLI_OK;
}

static const char *const features[] = {
    "AllAlpha",
    "AllBeta",
    "CompactHashCheck",
    "FastLeaseKeepAlive",
    "InitialCorruptCheck",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "PriorityRequest",
    "SetMemberLocalAddr",
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
};

/* Returns true if the part is "NAME=true" or "NAME=false", with the name of a feature. */
static bool is_feature(struct bytes part)
{
    for (size_t i = 0; i < ARRAY_COUNT(features); i++) {
        size_t size = strlen(features[i]);
        if (part.size <= size || memcmp(part.data, features[i], size) != 0 || part.data[size] != '=') continue;
        char value[8] = "";
        if (part.size - size - 1 < sizeof value) memcpy(value, part.data + size + 1, part.size - size - 1);
        return etcd_switch(value) != NULL;
    }
    return false;
}

static void check_features(struct etcd_given *given)
{
    const char *text = etcd_value_or(given, FLAG_FEATURES, "");
    struct bytes part;
    while (etcd_next_part(&text, &part)) {
        if (part.size == 0 || is_feature(part)) continue;
        etcd_append_origin(given, FLAG_FEATURES, &given->problems);
        buffer_append_format(&given->problems, ": isn't a feature with =true or =false (\"%.*s\"); the features are",
                             (int)part.size, (const char *)part.data);
        for (size_t i = 0; i < ARRAY_COUNT(features); i++) {
            buffer_append_format(&given->problems, "%s %s", i > 0 ? "," : "", features[i]);
        }
        buffer_append_byte(&given->problems, '\n');
    }
}

/* Returns the flag whose value is passed on to this flag of `coracle serve`, or ETCD_FLAG_COUNT if there is none. */
static unsigned find_forwarded_flag(struct bytes serve_flag)
{
    unsigned flag = 0;
    for (; flag < ETCD_FLAG_COUNT; flag++) {
        const char *name = flag == FLAG_NAME                      ? "id"
                           : flag == FLAG_DATA_DIR                ? "data-dir"
                           : etcd_flags[flag].effect == FORWARDED ? etcd_flags[flag].text
                                                                  : "";
        if (bytes_equal(bytes_of_string(name), serve_flag)) break;
    }
    return flag;
}

/* Problems of settings end in "(VALUE, from --FLAG)", with a flag of `coracle serve`. This function replaces it by the
   flag that the operator has given. */
static void append_with_origins(const struct etcd_given *given, const char *lines, struct buffer *out)
{
    static const char before[] = "from --";
    const char *found;
    while ((found = strstr(lines, before)) != NULL) {
        const char *name = found + strlen(before), *end = strchrnul(name, ')');
        unsigned flag = find_forwarded_flag(bytes_of(name, (size_t)(end - name)));
        buffer_append(out, lines, (size_t)(found - lines) + strlen("from "));
        if (flag < ETCD_FLAG_COUNT) etcd_append_origin(given, flag, out);
        if (flag == ETCD_FLAG_COUNT) buffer_append(out, name - 2, (size_t)(end - name) + 2);
        lines = end;
    }
    buffer_append_string(out, lines);
}

/* Sends everything that is written to stderr to the first place that the flag names, not only the log. An etcd writes
   to all places. */
static bool redirect_log(struct etcd_given *given)
{
    const char *outputs = etcd_value_or(given, FLAG_LOG_OUTPUTS, "default");
    struct bytes output = {0};
    etcd_next_part(&outputs, &output);
    char *path = mem_alloc(output.size + 1);
    snprintf(path, output.size + 1, "%s", (const char *)output.data);
    bool good = true;
    if (strcmp(path, "stdout") == 0) {
        good = dup2(STDOUT_FILENO, STDERR_FILENO) >= 0;
    } else if (strcmp(path, "default") != 0 && strcmp(path, "stderr") != 0 && strcmp(path, "systemd/journal") != 0) {
        int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
        good = fd >= 0 && dup2(fd, STDERR_FILENO) >= 0;
        if (!good)
            etcd_add_problem(given, FLAG_LOG_OUTPUTS, strerror(errno), "give stderr, stdout or the path of a file");
        if (fd >= 0) close(fd);
    }
    mem_free(path);
    return good;
}

/* Runs the node. With a backup, only makes the node's data from it. */
static int etcd_run_or_restore(struct etcd_given *given, const char *backup, bool keeps_history)
{
    etcd_given_complete(given);
    check_features(given);
    if (strchr(etcd_value_or(given, FLAG_LOG_OUTPUTS, ""), ',') != NULL) {
        etcd_append_origin(given, FLAG_LOG_OUTPUTS, &given->warnings);
        buffer_append_string(&given->warnings, " names several places: the log goes to the first of them\n");
    }
    struct buffer problems = {0};
    struct serve_arguments arguments = {0};
    struct configuration members = {0};
    struct join_listen listen = {0};
    struct config config;
    etcd_cluster_read(given, &members, &listen);
    build_serve_arguments(given, &listen, &arguments);
    config_load(&config, arguments.count, arguments.items, environ, &problems);
    if (config.values[SETTING_CONSOLE].source == CONFIG_DEFAULT) {
        config_derive_number(&config, SETTING_CONSOLE, false, "an etcd has none");
    }
    list_given(given, &config);
    if (given->warnings.size > 0) buffer_append(&config.warnings, given->warnings.data, given->warnings.size);
    if (backup == NULL) etcd_cluster_check(given, &config, &members, &listen);
    if (given->problems.size + problems.size == 0) config_check_paths(&config, &problems);
    buffer_append_byte(&problems, '\0');
    append_with_origins(given, (const char *)problems.data, &given->problems);
    int exit_code = CLI_USAGE;
    if (given->problems.size > 0 || (backup == NULL && !redirect_log(given))) {
        cli_print_error(buffer_bytes(&given->problems));
    } else if (backup != NULL) {
        exit_code = restore_node(backup, keeps_history ? RESTORE_HISTORY : RESTORE_STATE, &config, &members);
        for (uint32_t i = 0; exit_code == CLI_OK && i < members.count; i++) {
            printf("added member %s\n", members.items[i].node_id); /* scripts wait for this line */
        }
    } else {
        exit_code = serve_run(&config, &members, &listen);
    }
    buffer_free(&problems);
    config_free(&config);
    for (int i = 0; i < arguments.count; i++) mem_free(arguments.items[i]);
    return exit_code;
}

/* Changes -name to --name, since Go's programs accept both. */
static char **with_two_dashes(int argument_count, char **arguments)
{
    char **changed = mem_alloc_zero(((size_t)argument_count + 1) * sizeof *changed);
    for (int i = 0; i < argument_count; i++) {
        const char *argument = arguments[i];
        bool one_dash = argument[0] == '-' && argument[1] >= 'a' && argument[1] <= 'z' && argument[2] != '\0';
        size_t size = strlen(argument) + 2;
        changed[i] = mem_alloc(size);
        snprintf(changed[i], size, "%s%s", one_dash ? "-" : "", argument);
    }
    return changed;
}

int etcd_command(int argument_count, char **arguments)
{
    if (argument_count > 0 && strcmp(arguments[0], "gateway") == 0) {
        return cli_fail(CLI_USAGE, "there is no gateway; name all nodes in the clients' endpoints, or run a TCP proxy "
                                   "such as HAProxy");
    }
    struct etcd_given given;
    bool version = false, explain_flags = false;
    struct option_row rows[2 * ETCD_FLAG_COUNT + 2];
    size_t row_count = 2;
    etcd_given_begin(&given);
    rows[0] = (struct option_row){.name = "explain-flags",
                                  .kind = OPTION_SWITCH,
                                  .value = &explain_flags,
                                  .help = "Print what each of etcd's flags does here."};
    rows[1] = (struct option_row){
        .name = "version", .kind = OPTION_SWITCH, .value = &version, .help = "Print the version of etcd's interface."};
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        bool shown = etcd_flags[i].effect == READ_HERE;
        struct option_row row = {.name = etcd_flags[i].name,
                                 .value = &given.values[i],
                                 .placeholder = "VALUE",
                                 .help = shown ? etcd_flags[i].text : NULL,
                                 .implied = etcd_flags[i].is_switch ? "true" : NULL};
        rows[row_count++] = row;
        row.name = etcd_flags[i].older;
        row.help = NULL;
        if (row.name != NULL) rows[row_count++] = row;
    }
    const struct option_table table = {
        .usage = "coracle etcd [etcd's flags]     (or: etcd [flags], if the program has that name)",
        .description = "Runs one node in the place of an etcd, with etcd's flags and ETCD_… variables.\n",
        .examples = "  coracle etcd --name=a --data-dir=/var/lib/etcd --listen-client-urls=http://10.0.0.1:2379 \\\n"
                    "      --advertise-client-urls=http://10.0.0.1:2379\n"
                    "  coracle etcd --explain-flags\n",
        .rows = rows,
        .row_count = row_count};
    char **changed = with_two_dashes(argument_count, arguments);
    enum options_outcome outcome = cli_read_options(&table, argument_count, changed, NULL, NULL);
    int exit_code = cli_exit_of_options(outcome);
    if (outcome == OPTIONS_OK)
        exit_code = version         ? print_version()
                    : explain_flags ? explain_etcd_flags()
                                    : etcd_run_or_restore(&given, NULL, false);
    etcd_given_free(&given);
    for (int i = 0; i < argument_count; i++) mem_free(changed[i]);
    mem_free(changed);
    return exit_code;
}

int etcd_restore_command(int argument_count, char **arguments)
{
    static const enum etcd_flag_number taken[] = {FLAG_NAME, FLAG_DATA_DIR, FLAG_INITIAL_CLUSTER, FLAG_ADVERTISE_PEER};
    static const char *const also[] = {"initial-cluster-token", "wal-dir"};
    struct etcd_given given;
    bool skip_hash_check = false, mark_compacted = false;
    uint64_t bump = 0, map_bytes = 0;
    struct option_row rows[ARRAY_COUNT(taken) + ARRAY_COUNT(also) + 4] = {
        OPT_NUMBER("bump-revision", &bump, "N",
                   "Begin at a later revision, and compact all before it, so that clients notice the restore. Any N "
                   "above 0 stands for 1000000000000."),
        OPT_SWITCH("mark-compacted", &mark_compacted, NULL),
        OPT_SWITCH("skip-hash-check", &skip_hash_check, NULL),
        OPT_NUMBER("initial-memory-map-size", &map_bytes, NULL, NULL),
    };
    size_t row_count = 4;
    etcd_given_begin(&given);
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        bool wanted = false;
        for (size_t j = 0; j < ARRAY_COUNT(taken); j++) wanted |= taken[j] == i;
        for (size_t j = 0; j < ARRAY_COUNT(also); j++) wanted |= strcmp(also[j], etcd_flags[i].name) == 0;
        given.values[i] = NULL; /* etcdutl doesn't look at ETCD_ variables */
        if (!wanted) continue;
        rows[row_count++] = (struct option_row){.name = etcd_flags[i].name,
                                                .value = &given.values[i],
                                                .placeholder = "VALUE",
                                                .help = etcd_flags[i].effect == READ_HERE ? etcd_flags[i].text
                                                                                          : "the same as for the node"};
    }
    const struct option_table table = {
        .usage = "etcdutl snapshot restore FILE [flags]",
        .description = "Makes the data of one member from a backup, as `coracle restore` does, with\n"
                       "etcdutl's flags. Start the member with the same flags.\n",
        .rows = rows,
        .row_count = row_count,
        .positional_min = 1,
        .positional_max = 1};
    const char *backup;
    char text[ERROR_TEXT_BYTES];
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &backup, NULL);
    int exit_code = cli_exit_of_options(outcome);
    if (outcome == OPTIONS_OK && !skip_hash_check && etcd_data_check(backup, text) != ERR_OK) {
        fprintf(stderr, "Error: %s\n", text);
        exit_code = CLI_FAILED;
    } else if (outcome == OPTIONS_OK) {
        exit_code = etcd_run_or_restore(&given, backup, bump == 0);
    }
    etcd_given_free(&given);
    return exit_code;
}
