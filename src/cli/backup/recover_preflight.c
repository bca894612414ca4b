#define _GNU_SOURCE 1
#include "cli/backup/recover_preflight.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "backup/restore/node_data.h"
#include "base/mem.h"
#include "cli/backup/archive_load.h"
#include "cli/cli.h"
#include "cli/progress.h"
#include "kv/kv_snapshot.h"
#include "node/config.h"
#include "replog/files/disk_tools.h"

/* For a node's small files, and the first segment of its log. */
#define NODE_HEADROOM_BYTES (2u * 1024 * 1024)

/* ---- the source ---- */

/* A restore keeps only the newest versions of keys. */
static bool measure_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)header;
    struct recovery_source *source = user;
    source->saved_bytes += chunk->payload.size;
    if (chunk->type != KV_CHUNK_KEYS) {
        source->restored_bytes += chunk->payload.size;
        return true;
    }
    struct reader reader = reader_of(chunk->payload);
    for (struct snapshot_item item; snapshot_item_next(&reader, &item);) {
        if (snapshot_item_exists(&item)) source->restored_bytes += item.bytes.size;
    }
    return true;
}

/* The commands of the plan may be run in another directory. Links stay, since they may be what other machines have, too. */
static char *absolute_path(const char *path)
{
    char *here = path[0] == '/' || strstr(path, "://") != NULL ? NULL : getcwd(NULL, 0);
    char *absolute = here != NULL ? path_join(here, path) : mem_copy_string(path);
    free(here);
    return absolute;
}

static bool preflight_read_archive(struct recovery_source *source, store_revision revision)
{
    struct archive_state *state =
        cli_archive_load(source->path, source->key_file, (struct recovery_target){.revision = revision});
    if (state == NULL) return false;

    struct snapshot_summary summary;
    archive_state_warn(state, cli_observer());
    source->revision = archive_state_revision(state);
    source->cluster_id = archive_state_cluster_id(state);
    enum error error = archive_state_write(state, measure_chunk, source, &summary);
    archive_state_free(state);
    if (error != ERR_OK) cli_fail(CLI_FAILED, "--from: %s can't be restored: %s", source->path, error_text(error));
    return error == ERR_OK;
}

static bool preflight_read_snapshot_file(struct recovery_source *source)
{
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    if (snapshot_file_read_observed(source->path, measure_chunk, source, cli_observer(), "checking", &summary, text) !=
        ERR_OK) {
        cli_fail(CLI_FAILED, "--from: %s", text);
        return false;
    }
    source->revision = summary.header.position;
    source->cluster_id = summary.is_etcd ? 0 : summary.header.cluster_id;
    return true;
}

bool preflight_read_backup(const char *path, const char *key_file, store_revision revision, struct recovery_source *out)
{
    out->path = absolute_path(path);
    out->key_file = key_file != NULL ? absolute_path(key_file) : NULL;
    out->is_archive = archive_exists_at(path);
    if (!out->is_archive && access(path, R_OK) != 0) {
        cli_fail(CLI_FAILED, "--from: can't read %s: %s. Run this command on a machine that has the backup or archive",
                 path, strerror(errno));
        return false;
    }
    if (!out->is_archive && (key_file != NULL || revision != 0)) {
        cli_fail(CLI_FAILED, "--key-file and --revision are for an archive, but there is none at %s", path);
        return false;
    }

    bool good = out->is_archive ? preflight_read_archive(out, revision) : preflight_read_snapshot_file(out);
    out->saved_bytes = 0;
    return good;
}

static bool load_settings(const char *config_file, struct config *config, struct buffer *problems)
{
    struct buffer argument = {0};
    buffer_append_format(&argument, "--config-file=%s%c", config_file, 0);
    char *arguments[] = {(char *)argument.data};
    bool good = config_load(config, 1, arguments, environ, problems); /* the commands inherit the environment */
    buffer_free(&argument);
    return good;
}

bool preflight_read_member(const char *config_file, struct recovery_source *out)
{
    struct config config;
    struct buffer problems = {0};
    if (load_settings(config_file, &config, &problems)) {
        struct node_data_report report;
        char text[ERROR_TEXT_BYTES];
        if (node_data_read(&config, measure_chunk, out, cli_observer(), &report, text) != ERR_OK) {
            buffer_append_format(&problems, "%s\n", text);
        }
        buffer_free(&report.missing);
    }
    bool good = problems.size == 0;
    cli_print_error(buffer_bytes(&problems));
    buffer_free(&problems);
    config_free(&config);
    return good;
}

void recovery_source_free(struct recovery_source *source)
{
    mem_free(source->path);
    mem_free(source->key_file);
}

/* ---- a local cluster ---- */

static bool is_same_file(const char *a, const char *b)
{
    struct stat first, second;
    if (strcmp(a, b) == 0) return true;
    return stat(a, &first) == 0 && stat(b, &second) == 0 && first.st_dev == second.st_dev &&
           first.st_ino == second.st_ino;
}

static bool have_same_names(const struct configuration *a, const struct configuration *b)
{
    for (uint32_t i = 0; i < a->count; i++) {
        if (configuration_find_name(b, a->items[i].node_id) == NULL) return false;
    }
    return a->count == b->count;
}

/* The steps replace DATA/member, so all data of the node must be there. */
static void check_settings(const struct local_cluster *cluster, uint32_t position, struct buffer *problems)
{
    static const enum setting_id paths[] = {SETTING_LOG_ENTRY_PATH, SETTING_LOG_METADATA_PATH, SETTING_RAFT_STATE_PATH,
                                            SETTING_SNAPSHOT_PATH};
    const struct local_node *node = &cluster->nodes[position];
    struct config config;
    struct configuration members;
    char listen_host[ADDRESS_BYTES_MAX + 1];
    if (load_settings(node->config_file, &config, problems) && join_resolve(&config, &members, listen_host, problems)) {
        if (strcmp(config_text(&config, SETTING_NODE_ID), cluster->members.items[position].node_id) != 0) {
            config_problem(&config, problems, SETTING_NODE_ID, "isn't the name of the node's directory", "correct it");
        }
        if (members.joins || !have_same_names(&members, &cluster->members)) {
            config_problem(&config, problems, SETTING_CLUSTER_CONFIG_PATH, "must name the members of this cluster",
                           "give the cluster's cluster.json");
        }
        if (!is_same_file(config_text(&config, SETTING_DATA_DIR), node->data)) {
            config_problem(&config, problems, SETTING_DATA_DIR, "isn't in the node's directory",
                           "correct it, or restore the nodes with `coracle restore`");
        }
        for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
            if (config.values[paths[i]].source == CONFIG_DEFAULT) continue;
            config_problem(&config, problems, paths[i], "names data that a recovery wouldn't replace",
                           "remove it, or restore the nodes with `coracle restore`");
        }
        config_check_paths(&config, problems);
    }
    config_free(&config);
}

/* A directory that gets new files, or its parent if it doesn't exist yet. */
struct destination {
    char *directory;
    dev_t device;
    uint64_t bytes;
};

static struct destination find_destination(const char *directory, uint64_t bytes, struct buffer *problems)
{
    struct stat status = {0};
    char *existing = access(directory, F_OK) == 0 ? mem_copy_string(directory) : path_directory(directory);
    if (stat(existing, &status) != 0 || access(existing, W_OK | X_OK) != 0) {
        buffer_append_format(problems, "can't write to %s: %s\n", existing, strerror(errno));
    }
    return (struct destination){existing, status.st_dev, bytes};
}

/* A node is started only after its old data were moved. An earlier start as root may have left files that prevent it. */
static void check_writable(const char *file, struct buffer *problems)
{
    char *directory = path_directory(file);
    int fd = open(file, O_WRONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd >= 0) {
        close(fd);
    } else if (errno != ENOENT || access(directory, W_OK | X_OK) != 0) {
        buffer_append_format(problems, "can't write to %s: %s\n", file, strerror(errno));
    }
    mem_free(directory);
}

/* The old data are kept, so the new ones need free space of their own. */
static void check_free_space(const struct destination *destinations, uint32_t count, struct buffer *problems)
{
    for (uint32_t i = 0; i < count; i++) {
        uint64_t needed_bytes = 0;
        for (uint32_t j = 0; j < count; j++) {
            if (destinations[j].device == destinations[i].device) needed_bytes += destinations[j].bytes;
        }
        struct statvfs disk;
        if (statvfs(destinations[i].directory, &disk) != 0 || disk.f_blocks == 0) continue; /* it reports no size */
        uint64_t free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
        if (free_bytes >= needed_bytes) continue;

        char needed[CLI_SIZE_TEXT_BYTES], available[CLI_SIZE_TEXT_BYTES];
        buffer_append_format(problems, "the file system of %s has %s of free space, but the recovery needs %s\n",
                             destinations[i].directory, cli_size((int64_t)free_bytes, available),
                             cli_size((int64_t)needed_bytes, needed));
        return;
    }
}

bool preflight_check_local_cluster(const struct local_cluster *cluster, const struct recovery_source *source)
{
    struct buffer problems = {0};
    struct destination destinations[MEMBERS_MAX + 1];
    uint32_t count = 0;
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        const struct local_node *node = &cluster->nodes[i];
        check_settings(cluster, i, &problems);
        check_writable(node->log_file, &problems);
        check_writable(node->pid_file, &problems);
        destinations[count++] = find_destination(node->data, source->restored_bytes + NODE_HEADROOM_BYTES, &problems);
        if (node->pid != 0 && kill(node->pid, 0) != 0 && errno == EPERM) {
            buffer_append_format(&problems, "%s runs as another user, so it can't be stopped\n",
                                 cluster->members.items[i].node_id);
        }
    }
    if (source->saved_bytes > 0) {
        destinations[count++] = find_destination(cluster->directory, source->saved_bytes, &problems);
    }
    if (problems.size == 0) check_free_space(destinations, count, &problems);

    bool good = problems.size == 0;
    cli_print_error(buffer_bytes(&problems));
    buffer_free(&problems);
    for (uint32_t i = 0; i < count; i++) mem_free(destinations[i].directory);
    return good;
}
