/*
 * context_confinement.c - lists the paths that the node may write to, and confines the process (os/confinement.h).
 */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/audit_writer.h"
#include "node/context.h"
#include "node/context_partitions.h"
#include "node/context_state.h"
#include "os/confinement.h"
#include "os/disk.h"
#include "replog/files/disk_tools.h"

/* With a `disk`, it first creates the directory. The component that needs it reports a failure. */
static void list_path(struct buffer *list, const char *path, struct disk *disk)
{
    if (disk != NULL) (void)disk_make_directories(disk, path);
    buffer_append(list, path, strlen(path) + 1);
}

static void list_parent(struct buffer *list, const char *path, struct disk *disk)
{
    char *directory = path_directory(path);
    list_path(list, directory, disk);
    mem_free(directory);
}

/* Rotation needs the directory of the real file. But /dev/stdout must not make all devices writable. */
static void list_audit_log(struct buffer *list, const char *path)
{
    int fd = access(path, F_OK) != 0 ? open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600) : -1;
    if (fd >= 0) close(fd);
    char real[PATH_MAX];
    struct stat status;
    if (realpath(path, real) != NULL && stat(real, &status) == 0 && S_ISREG(status.st_mode))
        list_parent(list, real, NULL);
    list_path(list, path, NULL);
}

static void context_list_writable_paths(struct context *context, struct os_writable_paths *out)
{
    const struct config *config = context->config;
    struct os_disk disk;
    os_disk_init(&disk);
    bool needs_data_dir = context->pod != NULL || config->client_tls.is_automatic;
    list_path(&out->files, config->data_dir, needs_data_dir ? &disk.port : NULL);
    list_path(&out->files, config->log_directory, &disk.port);
    list_path(&out->files, config->snapshot_directory, &disk.port);
    list_parent(&out->files, config->log_metadata_file, &disk.port);
    list_parent(&out->files, config->raft_state_file, &disk.port);
    list_path(&out->files, config->log_metadata_file, NULL); /* these two may be symbolic links */
    list_path(&out->files, config->raft_state_file, NULL);
    os_disk_destroy(&disk);

    const char *audit_log = audit_writer_file(config), *partition_file = getenv(PARTITION_FILE_VARIABLE);
    if (audit_log != NULL) list_audit_log(&out->files, audit_log);
    if (partition_file != NULL && partition_file[0] != '\0') list_parent(&out->files, partition_file, NULL);
#ifdef CORACLE_COVERAGE_DIRECTORY
    list_path(&out->files, CORACLE_COVERAGE_DIRECTORY, NULL);
#endif

    const struct server_config *server = &context->server_config;
    const struct member_urls *ports[] = {&server->listen, &server->listen_checks, &server->member.listen};
    for (size_t i = 0; i < ARRAY_COUNT(ports); i++) {
        for (const struct member_url *url = ports[i]->items; url < ports[i]->items + ports[i]->count; url++) {
            if (strchr(url->host, '/') != NULL) list_parent(&out->socket_directories, url->host, NULL);
        }
    }
}

void context_confine(struct context *context)
{
    if (!context->config->confine) return;
    struct os_writable_paths paths = {0};
    context_list_writable_paths(context, &paths);

    /* The kernel writes a core file with the permissions of the process, wherever core_pattern says. */
    bool dumps_core = context->config->core_dumps;
    const char *cause = dumps_core ? "core_dumps is on" : os_confine_writes(&paths);
    if (cause != NULL) logger_info(context->logger, "running without Landlock", "cause=\"%s\"", cause);
    cause = os_confine_system_calls(cause == NULL);
    if (cause != NULL) logger_info(context->logger, "running without seccomp", "cause=\"%s\"", cause);
    buffer_free(&paths.files);
    buffer_free(&paths.socket_directories);
}
