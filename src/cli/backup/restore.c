/*
 * restore.c - `coracle restore` and `coracle k8s restore`: flags, help and output. The restore itself is in src/backup/restore.
 */
#include "cli/commands.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "backup/restore/restore.h"
#include "backup/timestamp.h"
#include "base/mem.h"
#include "cli/backup/archive.h"
#include "cli/cli.h"
#include "cli/progress.h"
#include "node/config.h"
#include "node/join.h"
#include "node/pod.h"
#include "os/crypto/crypto.h"
#include "os/log_output.h"
#include "os/overflow.h"

static const char usage[] =
    "Usage: coracle restore FILE --id=NAME --data-dir=DIR [--cluster-config-path=PATH] [flags]\n\n"
    "Restores the data of node NAME from FILE into an empty directory. FILE comes from `coracle backup`\n"
    "or `etcdctl snapshot save`, or is the data directory of a stopped etcd. Run the command for every\n"
    "member, with the same FILE and the same cluster configuration; then start the members. They form a\n"
    "new cluster, which rejects members and logs of the old cluster. If a restore is interrupted, repeat\n"
    "it.\n\n"
    "FILE may also be the TARGET of `coracle archive`. The cluster is then restored to the point in time\n"
    "given by --at or --revision, or to the newest one. Use the same point in time for all members.\n\n"
    "By default, the restored cluster's revision jumps ahead, also past the revisions of earlier\n"
    "restores. Clients thus notice that the data may be older, and read it again.\n\n"
    "With --keep-revisions, there is no jump, and clients resume where they were. Use this flag only if\n"
    "nothing was written after FILE was saved. If something was, the clients' watches miss changes\n"
    "without an error.\n\n"
    "A backup contains no users if it was saved by a user without the root role. To restore such a\n"
    "backup, pass either --root-password-file or --without-users.\n\n"
    "If you restore the same FILE a second time, give all members a new --initial-cluster-token.\n"
    "Otherwise both restores get the same cluster ID. A node that is still running from the earlier\n"
    "restore is then mistaken for a member of the new cluster, and stops it, unless the new cluster has\n"
    "already elected a leader. From then on, that node is rejected until you repeat the restore there.\n\n"
    "Flags, in addition to those that the node will be started with (`coracle serve --help`):\n"
    "  --at=TIME\n"
    "      Restore an archive with the changes that were made before this second:\n"
    "      " TIMESTAMP_EXAMPLES ".\n"
    "  --revision=N\n"
    "      Restore an archive with the changes up to this revision.\n"
    "  --timeline=N\n"
    "      Restore this timeline of an archive that has several; `coracle archive check` lists them.\n"
    "  --allow-old-users\n"
    "      Take an archive's users and roles from the last base backup before that point, even if they\n"
    "      changed in between. A deleted user or an old password may then come back.\n"
    "  --key-file=PATH\n"
    "      The archive's encryption key. If you also pass --cert-file, then --key-file names the node's\n"
    "      TLS key, so pass the archive's key as --archive-key-file.\n"
    "  --keep-revisions\n"
    "      Keep the revisions and the older versions of keys, so that watches resume and conditions on\n"
    "      revisions still hold. Use it for all members or for none. An archive's older versions aren't\n"
    "      restored, so a watch that is behind gets `compacted`; read them with `coracle get --archive`.\n"
    "  --bump-revision=N\n"
    "      Start at least N revisions above FILE's. Rarely needed, since by default the revision already\n"
    "      jumps ahead, by an amount computed from the current time. Use the same N for all members.\n"
    "  --root-password-file=PATH\n"
    "      If the restored data would have authentication off, create root with the password in the\n"
    "      first line of PATH, and enable authentication. Use the same password for all members.\n"
    "  --without-users\n"
    "      Drop all users and roles, for example if root's password is lost. Authentication is then off,\n"
    "      unless you add --root-password-file. Use it for all members or for none.\n"
    "  --skip-hash-check\n"
    "      Accept a copy of etcd's member/snap/db, which has no checksum, and may lack the newest writes.\n\n"
    "Examples:\n"
    "  coracle restore monday.snap --id=one --data-dir=one.coracle\n"
    "  coracle restore monday.snap --config-file=/etc/coracle/coracle.json\n"
    "  coracle restore s3://backups/coracle --at=14:02:17 --config-file=/etc/coracle/coracle.json\n"
    "  etcdctl snapshot save last.db\n"
    "  coracle restore last.db --keep-revisions --id=one --data-dir=one.coracle\n";

static const char k8s_usage[] =
    "Usage: coracle k8s restore SOURCE --id=POD --cluster-config-path=DIR --data-dir=DIR [flags]\n\n"
    "Restores a new StatefulSet from SOURCE: an archive, a backup or etcd's snapshot. Run it in an init\n"
    "container of every pod, with the node's ports and --cluster-secret-file, and with any flags of\n"
    "`coracle restore`.\n\n"
    "Only pod 0 restores SOURCE. On the other pods, the command does nothing and succeeds, and their\n"
    "nodes then join pod 0. Before pod 0 restores, it waits until it knows whether any pod has data. If\n"
    "one has, the command does nothing on pod 0 either, and succeeds. If a restore fails, no node starts\n"
    "on pod 0's volume until a later restore has completed.\n\n"
    "If no pod has data now, but the StatefulSet has had data before, pod 0 restores only after you have\n"
    "confirmed the loss of that data. Until then, the command fails, and says how to confirm.\n\n"
    "Examples:\n"
    "  coracle k8s restore s3://backups/coracle --at=14:02:17 --config-file=/etc/coracle/coracle.json\n";

static int restore_from(const struct restore_request *request)
{
    struct restore_result result;
    char text[ERROR_TEXT_BYTES];
    if (restore_run(request, &result, text) != ERR_OK) return cli_fail(CLI_FAILED, "%s", text);

    printf("restored %s: %" PRIu64 " key%s at revision %" PRId64 "%s\n", request->config->node_id, result.key_count,
           cli_plural(result.key_count), result.backup_revision,
           (request->what & RESTORE_HISTORY) == 0 ? "; revisions jump ahead when the cluster starts" : "");
    if (result.has_created_root) puts("  authentication is on, and root has the password from --root-password-file");
    printf("  the new cluster is %016" PRIx64 ", with %u member%s\n", result.cluster_id, request->cluster->count,
           cli_plural(request->cluster->count));
    return CLI_OK;
}

int restore_node(const struct restore_request *request)
{
    os_overflow_enable(&(struct os_overflow_config){.directory = request->config->snapshot_directory});
    return restore_from(request);
}

/* The values of the flags that apply only to archives. Each is NULL if its flag isn't given. */
struct archive_flags {
    const char *at, *revision, *timeline, *key_file;
};

static void parse_restore_point(const struct archive_flags *flags, struct recovery_target *out, struct buffer *problems)
{
    uint64_t revision = 0;
    if (flags->at != NULL && flags->revision != NULL) {
        buffer_append_string(problems, "--at and --revision are mutually exclusive\n");
    } else if (flags->at != NULL && !timestamp_parse(flags->at, time(NULL), &out->time_s, problems)) {
        buffer_append_string(problems, " (--at)\n");
    } else if (flags->revision != NULL &&
               (!options_parse_number(flags->revision, &revision) || revision == 0 || revision > INT64_MAX)) {
        buffer_append_format(problems, "--revision: \"%s\" isn't a positive number\n", flags->revision);
    }
    if (flags->timeline != NULL && (!options_parse_number(flags->timeline, &out->timeline) || out->timeline == 0)) {
        buffer_append_format(problems, "--timeline: \"%s\" isn't a positive number\n", flags->timeline);
    }
    out->has_time = flags->at != NULL;
    out->revision = (store_revision)revision;
}

static int restore_archive(struct restore_request request, const char *key_file, struct recovery_target point)
{
    const struct config *config = request.config;
    const struct configuration *cluster = request.cluster;

    char problem[ERROR_TEXT_BYTES];
    if (restore_mark_destination(config, problem) != ERR_OK) return cli_fail(CLI_FAILED, "%s", problem);

    os_overflow_enable(&(struct os_overflow_config){.directory = config->snapshot_directory});
    struct archive_state *state = request.archived = cli_archive_load(request.source, key_file, point);
    if (state == NULL)
        return cli_fail(CLI_FAILED,
                        "nothing was restored; if only that point in time is the problem, choose another one "
                        "with --revision=N or --at=TIME");
    const struct archive_point restored = archive_state_point(state);
    char timeline[48] = "";
    if (restored.newest_timeline > 1) snprintf(timeline, sizeof timeline, " --timeline=%" PRIu64, restored.timeline);
    archive_state_warn(state, cli_observer());
    int exit_code = restore_from(&request);
    archive_state_free(state);
    if (exit_code != CLI_OK) return exit_code;
    char text[CALENDAR_TEXT_BYTES];
    printf("  includes the archive's changes up to revision %" PRId64 ", and all changes from before %s\n",
           restored.revision, timestamp_format((int64_t)(restored.time_ms / 1000), text));
    if (cluster->count > 1 && point.has_time) {
        printf("  restore the other members with --at=%s%s\n", calendar_format(point.time_s, text), timeline);
    } else if (cluster->count > 1) {
        printf("  restore the other members with --revision=%" PRId64 "%s\n", restored.revision, timeline);
    }
    return CLI_OK;
}

/* Removes a flag and its value from the arguments. Returns the value, or NULL if the flag isn't there. */
static const char *extract_flag_value(const char *name, int *argument_count, char **arguments)
{
    const char *value = NULL;
    size_t size = strlen(name);
    int kept = 0;
    for (int i = 0; i < *argument_count; i++) {
        if (strcmp(arguments[i], name) == 0) {
            value = i + 1 < *argument_count ? arguments[++i] : "";
        } else if (strncmp(arguments[i], name, size) == 0 && arguments[i][size] == '=') {
            value = arguments[i] + size + 1;
        } else {
            arguments[kept++] = arguments[i];
        }
    }
    *argument_count = kept;
    return value;
}

/* Removes a boolean flag from the arguments, and returns true if it was there. The remaining flags are parsed as for
   `serve`. */
static bool extract_switch(const char *name, int *argument_count, char **arguments)
{
    int kept = 0;
    for (int i = 0; i < *argument_count; i++) {
        if (strcmp(arguments[i], name) != 0) arguments[kept++] = arguments[i];
    }
    bool found = kept < *argument_count;
    *argument_count = kept;
    return found;
}

/* Requires an explicit data directory, because the default is relative to the working directory. A node that is later
   started in another working directory, such as by systemd, would find no data and bootstrap an empty cluster. */
static void check_data_directory(const struct config *config, struct buffer *problems)
{
    bool given = !config_is_default(config, &config->data_dir) || !config_is_default(config, &config->raft_state_path);
    if (given) return;
    config_problem(config, problems, &config->data_dir, "is required, so that the node finds the restored data",
                   "add it to the node's settings, or use --data-dir; the package's service uses /var/lib/coracle");
}

/* Returns true if this pod must restore, and then makes it the only member of `cluster`. Otherwise sets *exit_code. */
static bool pod_must_restore(struct config *config, struct configuration *cluster, int *exit_code)
{
    struct pod *pod = pod_new(config, cluster);
    if (pod == NULL) {
        *exit_code = cli_fail(CLI_USAGE, "cluster_config_path: the file size is missing; mount it from a ConfigMap");
        return false;
    }
    bool restores;
    char text[ERROR_TEXT_BYTES];
    struct logger *logger = os_logger_new(&(struct os_logger_options){.level = LOGGER_LEVEL_INFO, .fd = STDERR_FILENO});
    enum error error = pod_await_restore(pod, logger, &restores, text);
    os_logger_free(logger);
    pod_free(pod);
    *exit_code = error == ERR_OK ? CLI_OK : cli_fail(CLI_FAILED, "%s", text);
    if (error == ERR_OK && !restores) puts("nothing to restore: only pod 0 restores, and only if no pod has data");
    if (!restores) return false;

    /* A random token gives the cluster a new ID. Old volumes of an earlier restore from the same source would
       otherwise pass for members. */
    char token[KEY_TEXT_BYTES];
    os_key_generate_text(token);
    config_set(config, &config->server.member.cluster_token, token, CONFIG_DERIVED, "k8s restore");
    cluster->count = 1;
    cluster->joins = false;
    return true;
}

static int run_restore(int argument_count, char **arguments, bool in_pod)
{
    struct config config;
    struct configuration cluster;
    struct buffer problems = {0};
    char listen_host[ADDRESS_BYTES_MAX + 1];
    struct restore_request request = {.config = &config, .cluster = &cluster, .observer = cli_observer()};
    if (extract_switch("--keep-revisions", &argument_count, arguments)) request.what |= RESTORE_HISTORY;
    if (extract_switch("--without-users", &argument_count, arguments)) request.what |= RESTORE_WITHOUT_USERS;
    request.skips_hash_check = extract_switch("--skip-hash-check", &argument_count, arguments);
    const char *bump = extract_flag_value("--bump-revision", &argument_count, arguments);
    if (bump != NULL && (!options_parse_number(bump, &request.bump) || (request.what & RESTORE_HISTORY) != 0))
        buffer_append_string(&problems, "--bump-revision needs a number, and excludes --keep-revisions\n");
    struct archive_flags flags;
    struct recovery_target point = {0};
    point.allows_old_users =
        extract_switch("--allow-old-users", &argument_count, arguments) || (request.what & RESTORE_WITHOUT_USERS) != 0;
    flags.at = extract_flag_value("--at", &argument_count, arguments);
    flags.revision = extract_flag_value("--revision", &argument_count, arguments);
    flags.timeline = extract_flag_value("--timeline", &argument_count, arguments);
    flags.key_file = extract_flag_value("--archive-key-file", &argument_count, arguments);
    bool is_archive = flags.at != NULL || flags.revision != NULL || flags.timeline != NULL || flags.key_file != NULL ||
                      (argument_count > 0 && archive_exists_at(arguments[0]));
    /* --key-file normally names the archive's encryption key. If --cert-file is given too, it names the node's TLS key
       instead. */
    bool has_certificate = false;
    for (int i = 0; i < argument_count; i++) has_certificate |= strncmp(arguments[i], "--cert-file", 11) == 0;
    if (is_archive && flags.key_file == NULL && !has_certificate) {
        flags.key_file = extract_flag_value("--key-file", &argument_count, arguments);
    }
    parse_restore_point(&flags, &point, &problems);
    bool has_file = argument_count > 0 && arguments[0][0] != '-';
    config_load(&config, argument_count - has_file, arguments + has_file, environ, &problems);
    if (!config.help && !has_file) {
        buffer_append_string(&problems, "FILE must be the first argument; usage: coracle restore FILE [flags]\n");
    } else if (!config.help && arguments[0][0] == '\0') {
        buffer_append_string(&problems, "FILE is empty; is a shell variable unset?\n");
    } else if (!config.help) {
        join_resolve(&config, &cluster, listen_host, &problems);
        if (cluster.joins && !in_pod) {
            config_problem(
                &config, &problems, &config.cluster_config_path,
                "must name this node and all other members of the new cluster",
                "list them in that file, and remove the join setting; or restore only the other members, and "
                "start this node without data so that it joins them");
        }
        check_data_directory(&config, &problems);
        config_check_paths(&config, &problems);
    }
    int exit_code = CLI_USAGE;
    if (config.help) {
        exit_code = CLI_OK;
        fputs(in_pod ? k8s_usage : usage, stdout);
    } else if (problems.size > 0) {
        cli_print_error(buffer_bytes(&problems));
    } else if (!in_pod || pod_must_restore(&config, &cluster, &exit_code)) {
        request.source = arguments[0];
        exit_code = is_archive ? restore_archive(request, flags.key_file, point) : restore_node(&request);
    }
    buffer_free(&problems);
    config_free(&config);
    return exit_code;
}

int restore_command(int argument_count, char **arguments)
{
    return run_restore(argument_count, arguments, false);
}

int k8s_restore_command(int argument_count, char **arguments)
{
    char mode[] = "--join-mode=k8s";
    char **all = mem_alloc(((size_t)argument_count + 1) * sizeof *all);
    memcpy(all, arguments, (size_t)argument_count * sizeof *all);
    all[argument_count] = mode;
    int exit_code = run_restore(argument_count + 1, all, true);
    mem_free(all);
    return exit_code;
}
