#include "node/offline_member.h"

#include <unistd.h>

#include "base/mem.h"
#include "node/context.h"
#include "node/tls_config.h"
#include "os/crypto/crypto.h"
#include "os/disk_queue.h"
#include "os/log_output.h"
#include "os/net/net.h"
#include "os/thread.h"
#include "replog/host/member.h"
#include "replog/recovery/recover_mailbox.h"

struct offline_member {
    struct server_config settings;
    struct os_loop *loop;
    struct logger *logger;
    struct os_disk disk, writer_disk;
    struct os_disk_queue *queue;
    struct os_tls *tls;
    struct os_net *net;
    struct member *member;
    bool is_stopping;
};

static void offline_on_worked(void *user, uint64_t work)
{
    (void)user, (void)work;
}

static void offline_on_timer(void *user)
{
    struct offline_member *offline = user;
    struct loop *loop = os_loop_port(offline->loop);
    member_tick(offline->member);
    loop_set_timer(loop, loop_now(loop) + RECOVER_POLL_INTERVAL_MS * TIME_NS_PER_MS);
}

/* This omits member_prepare, which may create a snapshot. */
static void offline_on_iteration_end(void *user)
{
    struct offline_member *offline = user;
    while (member_flush(offline->member)) continue;
    member_end_iteration(offline->member);
    if (member_failure(offline->member) != NULL || (offline->is_stopping && member_is_closed(offline->member)))
        loop_stop(os_loop_port(offline->loop));
}

static void offline_configure(struct offline_member *offline, const struct config *config,
                              const struct raft_state *state, const char *version)
{
    /* If its configuration no longer lists the member, its node replaces this address at the next start. */
    struct configuration self = {.count = 1, .items = {{.peer_urls = member_urls_of("localhost", 2380)}}};
    const struct configured_member *listed = configuration_find(&state->members, state->member);
    if (listed != NULL) self.items[0] = *listed;
    configured_member_set_name(&self.items[0], state->node_id);

    struct member_config *member = &offline->settings.member;
    context_server_config(config, &self, &(struct join_listen){0}, version, &offline->settings);
    text_format(member->node_id, sizeof member->node_id, "%s", state->node_id);
    member->outlives_removal = member->only_recovers = true;
    member->force_start = member->force_new_cluster = false;
}

static void offline_note_segment(void *has_segment, const char *name)
{
    const char *extension = strrchr(name, '.');
    *(bool *)has_segment |= extension != NULL && strcmp(extension, ".seg") == 0;
}

/* The node may have paths that this command doesn't know, such as etcd's --wal-dir. A member that starts without those
   files takes them for lost, and begins a new WAL that supersedes the real one. */
static bool offline_finds_all_files(struct disk *disk, const struct config *config)
{
    bool has_segment = false;
    disk_list(disk, config->log_directory, offline_note_segment, &has_segment);
    return has_segment && access(config->log_metadata_file, F_OK) == 0 && access(config->snapshot_directory, F_OK) == 0;
}

static void offline_free(struct offline_member *offline)
{
    if (offline->queue != NULL) os_disk_queue_free(offline->queue);
    member_free(offline->member);
    os_net_free(offline->net);
    os_tls_free(offline->tls);
    os_disk_destroy(&offline->writer_disk);
    os_disk_destroy(&offline->disk);
    os_logger_free(offline->logger);
    mem_free(offline);
}

struct offline_member *offline_member_start(const struct config *config, const struct raft_state *state,
                                            const char *version, struct os_loop *loop,
                                            char text[static ERROR_TEXT_BYTES])
{
    static const struct member_handler handler = {.worked = offline_on_worked};
    static const struct loop_handler loop_handler = {offline_on_timer, offline_on_iteration_end};
    struct offline_member *offline = mem_alloc_zero(sizeof *offline);
    offline_configure(offline, config, state, version);
    offline->loop = loop;
    offline->logger = os_logger_new(&(struct os_logger_options){.level = LOGGER_LEVEL_ERROR, .fd = STDERR_FILENO});
    os_disk_init(&offline->disk);
    os_disk_init(&offline->writer_disk);
    offline->disk.ballast_directory = offline->writer_disk.ballast_directory = config->snapshot_directory;
    offline->net = os_net_new(loop, offline->logger);
    offline->tls = tls_config_load(config, TLS_PEER_PORT, false, offline->logger, text);
    offline->queue = os_disk_queue_new(loop, &offline->writer_disk);

    if (offline->queue == NULL) {
        error_format(text, ERR_OVERLOADED, OS_THREAD_START_FAILED);
    } else if (!offline_finds_all_files(&offline->disk.port, config)) {
        error_format(text, ERR_NO_FILE,
                     "the node's WAL or snapshots weren't found. Use only --config-file, with the node's node_id, "
                     "data_dir and other paths; etcd's --wal-dir is write_ahead_log_entry_path");
    } else if (offline->tls != NULL) {
        struct member_ports ports = {.disk = &offline->disk.port,
                                     .disk_queue = os_disk_queue_port(offline->queue),
                                     .net = os_net_secured_port(offline->net, os_tls_security(offline->tls)),
                                     .loop = os_loop_port(loop),
                                     .keys = &os_keys,
                                     .logger = offline->logger};
        offline->member = member_new(&offline->settings.member, &ports, &replog_empty_machine, NULL, &handler, NULL);
    }
    if (offline->member == NULL || member_start(offline->member, text) != ERR_OK) {
        offline_free(offline);
        return NULL;
    }

    member_listen(offline->member); /* it has no address, so it only dials */
    loop_attach(os_loop_port(loop), &loop_handler, offline);
    offline_on_timer(offline);
    return offline;
}

const char *offline_member_failure(const struct offline_member *offline)
{
    return member_failure(offline->member);
}

void offline_member_stop(struct offline_member *offline)
{
    if (offline == NULL) return;
    offline->is_stopping = true;
    member_close(offline->member);
    os_loop_run(offline->loop);
    loop_attach(os_loop_port(offline->loop), NULL, NULL);
    offline_free(offline);
}
