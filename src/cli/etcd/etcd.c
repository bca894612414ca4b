/*
 * etcd.c - `coracle etcd`, or the binary invoked as `etcd`: runs one node with etcd's flags.
 *
 * The table in etcd_flags.c defines how each flag is handled. A flag with an equivalent in `coracle serve` is forwarded
 * to it. The flags for members and listen addresses are interpreted in etcd_members.c.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "backup/restore/restore.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/release.h"
#include "base/types.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/etcd/etcd_flags.h"
#include "cli/etcd/etcd_internal.h"
#include "cli/etcd/etcd_members.h"
#include "cli/etcd/etcd_settings.h"
#include "cli/etcd/etcd_urls.h"
#include "cli/progress.h"
#include "node/config.h"
#include "node/data_dir.h"
#include "node/join.h"
#include "node/tls_config.h"
#include "replog/files/disk_tools.h"

/* ---- checking the flags against the settings ---- */

/* Rejects --initial-cluster-state=existing if the node has no data and --initial-cluster names no other member. Such a
   node would bootstrap a new cluster. */
static void check_initial_state(struct etcd_given *given, const struct config *config,
                                const struct configuration *members)
{
    bool existing = strcmp(etcd_value_or(given, FLAG_INITIAL_STATE, "new"), "existing") == 0;
    char text[ERROR_TEXT_BYTES];
    if (!existing || data_dir_decide(config, members, REQUEST_START_OR_CREATE, text) != START_CREATE) return;
    etcd_add_problem(given, FLAG_INITIAL_STATE, "requires existing data",
                     "to join a cluster without data, list the other members in --initial-cluster");
}

/* Checks that each https listener has a certificate. If any member has an https peer URL, also checks that this node
   has an https peer listener. Without one, the node wouldn't use TLS for its outgoing peer connections either, and
   couldn't connect to that member. */
static void check_https_flags(struct etcd_given *given, const struct config *config,
                              const struct configuration *members, const struct join_listen *listen)
{
    bool clients = tls_config_is_enabled(config, TLS_CLIENT_PORT), peers = tls_config_is_enabled(config, TLS_PEER_PORT);
    if (etcd_has_https(&listen->clients) && !clients) {
        etcd_add_problem(given, FLAG_LISTEN_CLIENT, "requires TLS", "set --cert-file and --key-file, or --auto-tls");
    }
    if (etcd_has_https(&listen->metrics) && !clients) {
        etcd_add_problem(given, FLAG_LISTEN_METRICS, "requires TLS",
                         "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url");
    }
    if (etcd_has_https(&listen->peers) && !peers) {
        etcd_add_problem(given, FLAG_LISTEN_PEER, "requires peer TLS",
                         "set --peer-cert-file and --peer-key-file, or --peer-auto-tls");
    }
    for (uint32_t i = 0; i < members->count && !etcd_has_https(&listen->peers); i++) {
        if (!etcd_has_https(&members->items[i].peer_urls)) continue;
        etcd_add_problem(given, etcd_members_flag(given), "requires peer TLS",
                         "add an https:// address to --listen-peer-urls");
        return;
    }
}

/* Without a CA file, etcd verifies client certificates against the system's CAs. Anybody can get a certificate from one
   of those, so the flag would only seem to protect the data. */
static void check_client_ca(struct etcd_given *given, const struct config *config, const struct join_listen *listen)
{
    const struct tls_port_config *tls = &config->client_tls;
    bool has_tls_listener = etcd_has_https(&listen->clients) || etcd_has_https(&listen->metrics);
    if (!has_tls_listener || !tls->client_cert_auth || tls->ca_file != NULL) return;
    config_problem(config, &given->problems, &tls->client_cert_auth, "would accept certificates of any public CA",
                   "set --trusted-ca-file to the CA that has signed your clients' certificates");
}

/* ---- the command ---- */

/* Prints the rows of the given flags, or of all flags if none is given. */
static void explain_etcd_flags(const struct etcd_given *given)
{
    bool has_any = false;
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) has_any |= given->values[i] != NULL;

    static const char *const effects[] = {"obeyed", "obeyed", "no effect", "rejected"};
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (has_any && given->values[i] == NULL) continue;
        bool forwarded = etcd_flags[i].effect == FORWARDED;
        printf("--%-38s %-10s %s%s\n", etcd_flags[i].name, effects[etcd_flags[i].effect],
               forwarded ? "as coracle serve --" : "", etcd_flags[i].text);
    }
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

/* Returns true if this item of --feature-gates is "NAME=true" or "NAME=false", with a known feature name. */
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

/* Redirects stderr, and thus the log, to the first destination in --log-outputs. Unlike etcd, Coracle ignores any
   further destinations. */
static bool redirect_log(struct etcd_given *given)
{
    const char *outputs = etcd_value_or(given, FLAG_LOG_OUTPUTS, "default");
    struct bytes output = {0};
    etcd_next_part(&outputs, &output);
    char *path = mem_format("%.*s", (int)output.size, (const char *)output.data);
    bool good = true;
    if (strcmp(path, "stdout") == 0) {
        good = dup2(STDOUT_FILENO, STDERR_FILENO) >= 0;
    } else if (strcmp(path, "default") != 0 && strcmp(path, "stderr") != 0 && strcmp(path, "systemd/journal") != 0) {
        int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
        good = fd >= 0 && dup2(fd, STDERR_FILENO) >= 0;
        if (!good) etcd_add_problem(given, FLAG_LOG_OUTPUTS, strerror(errno), "use stderr, stdout or a file path");
        if (fd >= 0) close(fd);
    }
    mem_free(path);
    return good;
}

static int restore_etcd_member(const struct etcdutl_restore *flags, struct config *config,
                               const struct configuration *members)
{
    if (flags->root_password_file != NULL)
        config_set(config, &config->root_password_file, flags->root_password_file, CONFIG_DERIVED, "etcdutl");
    unsigned what = (flags->bump == 0 ? RESTORE_HISTORY : 0) | (flags->without_users ? RESTORE_WITHOUT_USERS : 0);
    int exit_code = restore_node(&(struct restore_request){.source = flags->file,
                                                           .what = what,
                                                           .bump = flags->bump != BUMP_NOT_GIVEN ? flags->bump : 0,
                                                           .skips_hash_check = flags->skips_hash_check,
                                                           .config = config,
                                                           .cluster = members,
                                                           .observer = cli_observer()});
    for (uint32_t i = 0; exit_code == CLI_OK && i < members->count; i++) {
        printf("added member %s\n", members->items[i].node_id); /* scripts written for etcdutl wait for this line */
    }
    return exit_code;
}

int etcd_run_or_restore(struct etcd_given *given, const struct etcdutl_restore *backup)
{
    etcd_given_complete(given);
    check_features(given);
    if (strchr(etcd_value_or(given, FLAG_LOG_OUTPUTS, ""), ',') != NULL) {
        etcd_append_origin(given, FLAG_LOG_OUTPUTS, &given->warnings);
        buffer_append_string(&given->warnings, " has several outputs; only the first is used\n");
    }
    struct buffer problems = {0};
    struct serve_arguments arguments = {0};
    struct configuration members = {0};
    struct join_listen listen = {0};
    struct config config;
    etcd_cluster_read(given, &members, &listen);
    etcd_build_serve_arguments(given, &listen, &arguments);
    config_load_for((struct config_front_end){etcd_append_forwarded_origin, given}, &config, arguments.count,
                    arguments.items, environ, &problems);
    config.runs_as_etcd = true;
    if (config_is_default(&config, &config.server.has_console)) {
        config_derive_number(&config, &config.server.has_console, false, "etcd has no web console");
    }
    etcd_list_given(given, &config);
    if (given->warnings.size > 0) buffer_append(&config.warnings, given->warnings.data, given->warnings.size);
    if (backup == NULL) {
        if (!given->only_checks) check_initial_state(given, &config, &members);
        check_https_flags(given, &config, &members, &listen);
        check_client_ca(given, &config, &listen);
    }
    bool is_valid = given->problems.size + problems.size == 0;
    if (is_valid && given->only_checks) tls_config_check(&config, &problems);
    if (is_valid && !given->only_checks) config_check_paths(&config, &problems);
    buffer_append_string(&given->problems, buffer_string(&problems));
    int exit_code = CLI_USAGE;
    if (given->only_checks) {
        explain_etcd_flags(given);
        cli_print_error(buffer_bytes(&given->warnings));
    }
    if (given->problems.size > 0 || (backup == NULL && !given->only_checks && !redirect_log(given))) {
        cli_print_error(buffer_bytes(&given->problems));
    } else if (given->only_checks) {
        exit_code = CLI_OK;
    } else if (backup != NULL) {
        exit_code = restore_etcd_member(backup, &config, &members);
    } else {
        join_widen_wildcards(&listen);
        exit_code = serve_run(&config, &members, &listen, false); /* a removed etcd exits */
    }
    buffer_free(&problems);
    config_free(&config);
    for (int i = 0; i < arguments.count; i++) mem_free(arguments.items[i]);
    return exit_code;
}

int etcd_command(int argument_count, char **arguments)
{
    if (argument_count > 0 && strcmp(arguments[0], "gateway") == 0) {
        return cli_fail(CLI_USAGE,
                        "the gateway isn't supported; list all nodes in the clients' endpoints, or run a TCP proxy "
                        "such as HAProxy");
    }
    struct etcd_given given;
    bool version = false;
    struct option_row rows[2 * ETCD_FLAG_COUNT + 2];
    size_t row_count = 2;
    etcd_given_begin(&given);
    rows[0] = (struct option_row)OPT_SWITCH(
        "explain-flags", &given.only_checks,
        "Check the other flags and variables, print how Coracle handles each, and exit. The exit code is 2 if a "
        "node would reject them. If you pass no other flags or variables, print all of etcd's flags.");
    rows[1] = (struct option_row)OPT_SWITCH("version", &version, "Print the supported etcd version.");
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        bool shown = etcd_flags[i].effect == READ_HERE;
        struct option_row row = {.name = etcd_flags[i].name,
                                 .value = &given.values[i],
                                 .placeholder = "VALUE",
                                 .help = shown ? etcd_flags[i].text : NULL,
                                 .implied = etcd_flags[i].is_switch ? "true" : NULL,
                                 .may_be_empty = true,
                                 .is_secret = etcd_flags[i].is_secret};
        rows[row_count++] = row;
        row.name = etcd_flags[i].older;
        row.help = NULL;
        if (row.name != NULL) rows[row_count++] = row;
    }
    const struct option_table table = {
        .usage = "coracle etcd [etcd's flags]     (or: etcd [flags], if the binary is invoked as etcd)",
        .description = "Runs one node as a drop-in replacement for etcd, with etcd's flags and ETCD_… variables.\n",
        .examples = "  coracle etcd --name=a --data-dir=/var/lib/etcd --listen-client-urls=http://10.0.0.1:2379 \\\n"
                    "      --advertise-client-urls=http://10.0.0.1:2379\n"
                    "  coracle etcd --explain-flags\n",
        .rows = rows,
        .row_count = row_count,
        .accepts_one_dash = true};
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    int exit_code = cli_exit_of_options(outcome);
    if (outcome == OPTIONS_OK && version) {
        printf("etcd Version: %s\nServed by: coracle %s\n", ETCD_VERSION, version_string());
    } else if (outcome == OPTIONS_OK) {
        exit_code = etcd_run_or_restore(&given, NULL);
    }
    etcd_given_free(&given);
    return exit_code;
}
