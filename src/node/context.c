#include "node/context.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/release.h"
#include "node/audit_writer.h"
#include "node/context_limits.h"
#include "node/context_partitions.h"
#include "node/context_state.h"
#include "node/credentials.h"
#include "node/data_dir.h"
#include "node/exposure.h"
#include "node/join_k8s.h"
#include "node/pod.h"
#include "node/tls_config.h"
#include "os/crypto/bcrypt.h"
#include "os/crypto/crypto.h"
#include "os/disk.h"
#include "os/disk_copies.h"
#include "os/disk_queue.h"
#include "os/file.h"
#include "os/heap.h"
#include "os/limits.h"
#include "os/log_output.h"
#include "os/loop.h"
#include "os/net/net.h"
#include "os/notify.h"
#include "os/thread.h"
#include "os/usage.h"
#include "replog/core/replog.h"
#include "replog/files/disk_tools.h"
#include "replog/recovery/recover_mailbox.h"
#include "server/server.h"

/* Returns true if members on other hosts could list this node. They can't list a wildcard, which leads to themselves. */
static bool has_remote_peer_address(const struct configured_member *self)
{
    for (uint32_t i = 0; i < self->peer_urls.count; i++) {
        const char *host = self->peer_urls.items[i].host;
        if (!join_host_is_loopback(host) && strcmp(host, "0.0.0.0") != 0 && strcmp(host, "::") != 0) return true;
    }
    return false;
}

void context_server_config(const struct config *config, const struct configuration *cluster,
                           const struct join_listen *listen, const char *version, struct server_config *out)
{
    *out = config->server;
    snprintf(out->member.node_id, sizeof out->member.node_id, "%s", config->node_id);
    out->member.members = *cluster;
    out->listen = listen->clients;
    out->listen_checks = listen->metrics;
    out->encrypts_members = tls_config_is_enabled(config, TLS_PEER_PORT);
    out->has_peer_ca = tls_config_requires_certificates(config, TLS_PEER_PORT);
    out->certificates_name_users = config->client_tls.client_cert_auth;
    out->member.only_nodes_connect = tls_config_identifies_nodes(config);
    out->member.listen = listen->peers;
    out->member.log_directory = config->log_directory;
    out->member.log_metadata_file = config->log_metadata_file;
    out->member.raft_state_file = config->raft_state_file;
    out->member.snapshot_directory = config->snapshot_directory;
    out->member.lock_file = config->lock_file;
    out->api_timeout_is_limit = config_value(config, &config->server.api_timeout)->source != CONFIG_DERIVED;
    if (config_value(config, &config->server.member.forward_timeout)->source == CONFIG_DERIVED)
        out->member.forward_timeout = 0;
    out->member.compresses = config->compression != COMPRESSION_OFF;
    out->member.may_join = config->cluster_mode == CLUSTER_MODE_K8S;
    /* Pods have their own rule against a second cluster (pod.h), and `serve --init` opens no port. */
    const struct configured_member *self = configuration_find_name(cluster, config->node_id);
    out->member.heeds_callers = !out->member.may_join;
    out->member.listens_first = !out->member.may_join && listen->peers.count > 0 && has_remote_peer_address(self);
    out->member.names_initial_members = !out->member.may_join && config->cluster_config_path != NULL;
    out->member.lenient = !config->strict_reconfig_check;
    out->member.version = version;
    out->member.oldest_peer_release = version_oldest_rolling_release();
    out->member.witness_log_bytes_max = out->member.snapshot_log_bytes_min;
    exposure_apply(config, out);
}

/* ---- logging ---- */

/* Logs each line, between `before` and `after`. */
static void context_log_lines(struct context *context, enum logger_level level, const char *event, const char *before,
                              const struct buffer *lines, const char *after)
{
    const char *at = (const char *)lines->data;
    const char *end = at + lines->size;
    while (at < end) {
        const char *line_end = memchr(at, '\n', (size_t)(end - at));
        CHECK(line_end != NULL);
        logger_line(context->logger, level, event, "%s%.*s%s", before, (int)(line_end - at), at, after);
        at = line_end + 1;
    }
}

static void start_logging(struct context *context)
{
    const struct config *config = context->config;
    struct os_logger_options options = {.level = config->log_level, .format = config->log_format, .fd = STDERR_FILENO};
    context->logger = os_logger_new(&options);
    logger_info(context->logger, "starting", "version=%s", context->server_config.member.version);
    context_log_lines(context, LOGGER_LEVEL_INFO, "non-default settings", "", &context->config->given, "");
    context_log_lines(context, LOGGER_LEVEL_WARN, "configuration warning", "what=\"", &context->config->warnings, "\"");
}

/* ---- the host ---- */

static struct api_encryption certificate_status(const struct os_tls *tls)
{
    struct os_tls_report report = tls != NULL ? os_tls_report(tls) : (struct os_tls_report){0};
    if (report.ends_at == 0) return (struct api_encryption){.handshakes_closed = report.closed_handshakes};
    return (struct api_encryption){.has_certificate = true,
                                   .certificate_days_left = (double)(report.ends_at - (int64_t)time(NULL)) / 86400,
                                   .reloads_failed = report.rejected_reloads,
                                   .handshakes_closed = report.closed_handshakes};
}

static struct platform detect_platform(const struct config *config)
{
    struct platform platform = {.kind = PLATFORM_UNKNOWN, .runs_as_etcd = config->runs_as_etcd};
    /* Such a node runs in a service or a pod that was made for etcd, and whose name it doesn't know. */
    if (config->runs_as_etcd) return platform;

    char host_name[NODE_ID_BYTES_MAX + 1] = "";
    gethostname(host_name, sizeof host_name - 1);

    if (config->cluster_mode == CLUSTER_MODE_K8S) {
        platform.kind = PLATFORM_KUBERNETES;
        join_k8s_read_namespace(config->cluster_config_path, platform.k8s_namespace, sizeof platform.k8s_namespace);
    } else if (getenv(PARTITION_FILE_VARIABLE) != NULL) {
        platform.kind = PLATFORM_LOCAL_CLUSTER;
    } else if (getenv("KUBERNETES_SERVICE_HOST") != NULL && strcmp(host_name, config->node_id) == 0) {
        platform.kind = PLATFORM_KUBERNETES; /* a pod's host name is the pod's name */
    } else if (os_is_systemd_service()) {
        platform.kind = PLATFORM_SYSTEMD;
    }
    return platform;
}

/* Returns the flag with which `coracle recover` finds this node's files, for a shell in any directory. */
static char *recover_data_flag(const struct config *config)
{
    bool has_own_path = !config_is_default(config, &config->raft_state_path);
    const char *path = has_own_path ? config->raft_state_file : config->data_dir;
    if (strchr(path, '\'') != NULL) return mem_copy_string("");

    char *absolute = os_absolute_path(path);
    bool is_plain = true;
    for (const char *at = absolute; *at != '\0'; at++) is_plain &= *at == '/' || member_url_is_host_byte((uint8_t)*at);
    char *flag =
        mem_format(is_plain ? "--%s=%s" : "--%s='%s'", has_own_path ? "raft-state-path" : "data-dir", absolute);
    mem_free(absolute);
    return flag;
}

static void context_refresh_host(void *user, struct api_host *host)
{
    const struct context *context = user;
    host->encryption[API_CLIENT_PORT] = certificate_status(context->client_tls);
    host->encryption[API_MEMBER_PORT] = certificate_status(context->member_tls);
    exposure_report(context->config, &context->server_config, host->encryption);
    struct os_usage usage = os_usage();
    struct rlimit files;
    host->resident_bytes = usage.resident_bytes;
    host->virtual_bytes = usage.virtual_bytes;
    host->open_files = usage.open_files;
    host->thread_headroom = usage.threads_left == OS_NO_LIMIT ? 0 : usage.threads_left + 1;
    host->machine = usage.machine;
    host->is_in_memory = context->path_in_memory != NULL;
    if (context->disk_queue != NULL) host->disk_space = os_disk_queue_space(context->disk_queue);
    host->cpu_seconds = (double)usage.cpu_time / (double)TIME_NS_PER_S;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0) host->open_files_max = files.rlim_cur;
}

/* ---- event loop and signals ---- */

static void context_on_signal(void *user, int signal_number)
{
    struct context *context = user;
    /* SIGHUP never forces an immediate exit, since a closing terminal might send it twice. */
    bool stop_requested = signal_number != SIGHUP;
    if (stop_requested && context->stop_requested)
        _exit(NODE_EXIT_FAILED); /* a second signal forces an immediate exit */
    context->stop_requested |= stop_requested;
    logger_info(context->logger, "stopping", "signal=%d", signal_number);
    if (!context->has_exited) server_stop(context->server);
}

static enum error context_stop_loop(void *user, char text[static ERROR_TEXT_BYTES])
{
    (void)text;
    struct context *context = user;

    /* A signal may have arrived during the loop's last iteration. It is meant for the next node. */
    if (context->continues) os_loop_poll(context->loop);
    if (context->continues && context->stop_requested) raise(SIGTERM);
    os_loop_free(context->loop);
    context->loop = NULL;
    return ERR_OK;
}

static enum error context_start_loop(void *user, char text[static ERROR_TEXT_BYTES])
{
    struct context *context = user;
    context->loop = os_loop_new(context_on_signal, context);
    if (os_thread_start_pool(os_loop_uv(context->loop))) return ERR_OK;
    context_stop_loop(context, text);
    return error_format(text, ERR_OVERLOADED, OS_THREAD_START_FAILED);
}

/* ---- disk ---- */

static enum error context_start_disk(void *user, char text[static ERROR_TEXT_BYTES])
{
    struct context *context = user;
    struct disk *disk = &context->bootstrap_disk.port;
    os_disk_init(&context->bootstrap_disk);
    os_disk_init(&context->writer_disk);
    context->bootstrap_disk.logger = context->writer_disk.logger = context->logger;
    context->bootstrap_disk.ballast_directory = context->writer_disk.ballast_directory =
        context->config->snapshot_directory;
    context->writer_disk.waits_for_files = true;
    /* Read-ahead takes 4 MiB, which is too much for a witness or a low memory limit. */
    context->bootstrap_disk.avoid_read_ahead = context_is_witness(context) || context_has_low_limit(context);
    const struct configuration *listed = &context->server_config.member.members;
    if (data_dir_decide(context->config, listed, REQUEST_START_OR_CREATE, text) == REJECT_PARTIAL_RESTORE)
        return ERR_CONFIG;
    enum error error = data_dir_create(context->config, disk);
    if (error != ERR_OK) return error_format(text, error, "%s", disk->error_text);
    context->path_in_memory = data_dir_find_in_memory(context->config);
    return ERR_OK;
}

/* Frees the disk queue, which stops its thread. */
static void free_disk_queue(struct context *context)
{
    if (context->disk_queue != NULL) {
        os_disk_queue_free(context->disk_queue);
        data_dir_unmark(context->marks);
    }
    context->disk_queue = NULL;
    os_disk_destroy(&context->writer_disk);
    os_disk_destroy(&context->bootstrap_disk);
}

static enum error context_start_disk_queue(void *user, char text[static ERROR_TEXT_BYTES])
{
    struct context *context = user;
    context->disk_queue = os_disk_queue_new(context->loop, &context->writer_disk);
    if (context->disk_queue == NULL) {
        free_disk_queue(context);
        return error_format(text, ERR_OVERLOADED, OS_THREAD_START_FAILED);
    }
    context->marks = data_dir_mark(context->config);
    os_disk_queue_watch_space(context->disk_queue, context->config->log_directory, context->config->snapshot_directory);
    return ERR_OK;
}

static enum error context_stop_disk_queue(void *user, char text[static ERROR_TEXT_BYTES])
{
    (void)text;
    free_disk_queue(user);
    return ERR_OK;
}

/* ---- network ---- */

/* Loads the TLS certificates of both ports. On failure, returns false with the reason in `text`. */
static bool context_start_tls(struct context *context, char text[static ERROR_TEXT_BYTES])
{
    const struct config *config = context->config;
    const struct member_urls *listen = &context->server_config.listen;
    if (tls_config_is_enabled(config, TLS_CLIENT_PORT)) {
        if (tls_config_prepare_auto_certificate(config, listen, text) != ERR_OK) return false;
        context->client_tls =
            tls_config_load(config, TLS_CLIENT_PORT, server_config_shares_address(listen), context->logger, text);
        if (context->client_tls == NULL) return false;
        os_tls_watch(context->client_tls, context->loop);
    }

    context->member_tls = tls_config_load(config, TLS_PEER_PORT, false, context->logger, text);
    if (context->member_tls == NULL) return false;
    if (config->peer_tls.cert_file != NULL) os_tls_watch(context->member_tls, context->loop);
    return true;
}

static void context_free_tls(struct context *context)
{
    os_tls_free(context->client_tls);
    os_tls_free(context->member_tls);
    context->client_tls = context->member_tls = NULL;
}

static enum error context_stop_net(void *user, char text[static ERROR_TEXT_BYTES])
{
    (void)text;
    struct context *context = user;
    if (context->partition_signal != NULL) os_signal_free(context->partition_signal);
    if (context->heal_signal != NULL) os_signal_free(context->heal_signal);
    os_net_free(context->net);
    context->net = NULL;
    context_free_tls(context);
    return ERR_OK;
}

static struct net *new_tls_port(struct context *context, struct os_tls *tls)
{
    return os_net_secured_port(context->net, os_tls_security(tls));
}

static enum error context_start_net(void *user, char text[static ERROR_TEXT_BYTES])
{
    struct context *context = user;
    if (!context_start_tls(context, text)) {
        context_free_tls(context);
        return ERR_CONFIG;
    }
    exposure_log_gaps(context->config, &context->server_config, context->logger);
    context_limit_handshakes(context, context->server_config.memory_limit_bytes);
    context->net = os_net_new(context->loop, context->logger);
    context->member_net = new_tls_port(context, context->member_tls);
    context_enable_simulated_partitions(context);
    return ERR_OK;
}

/* ---- server ---- */

static void context_on_server_exit(void *user, int exit_code, const char *text)
{
    struct context *context = user;
    (void)text; /* the server has already logged it */
    context->wants_fork = exit_code == 0 && server_wants_fork(context->server);
    context->was_removed = exit_code == 0 && !context->wants_fork && server_was_removed(context->server);
    context->has_exited = true;
    context->exit_code = exit_code;
    loop_stop(os_loop_port(context->loop));
}

/* Warns if this node listens only on loopback, but its cluster has remote members. That happens if the node is
   restarted without its original --join or --cluster-config-path. */
static void warn_if_unreachable(const struct context *context)
{
    bool is_configured = context->config->listen_host != NULL;
    if (is_configured || !join_host_is_loopback(context->server_config.member.listen.items[0].host)) return;
    const struct configuration *members = replog_members(server_replog(context->server));
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member_urls *urls = &members->items[i].peer_urls;
        if (urls->count == 0 || join_host_is_loopback(urls->items[0].host)) continue;
        logger_warn(
            context->logger,
            "this node listens only on loopback, but its cluster has remote members; restart it with its original "
            "settings, which name the other members",
            "member=%s", members->items[i].node_id);
        return;
    }
}

static void context_on_server_ready(void *user)
{
    struct context *context = user;
    warn_if_unreachable(context);
    if (context->pod != NULL) pod_on_ready(context->pod, context->logger);
    char *directory = path_directory(context->config->raft_state_file);
    os_disk_watch_for_copies(&context->bootstrap_disk, directory);
    if (context->path_in_memory != NULL) {
        logger_warn(context->logger, "the data is on tmpfs or ramfs, and won't survive a reboot", "path=%s",
                    context->path_in_memory);
    }
    mem_free(directory);
    os_notify(context_is_witness(context) ? "READY=1\nSTATUS=running as a witness" : "READY=1\nSTATUS=serving clients");
}

/* Reports readiness to systemd although there is no quorum yet. If nodes are started one after another, waiting for a
   quorum here would keep the next node from starting. */
static void context_on_server_waiting(void *user)
{
    (void)user;
    os_notify("READY=1\nSTATUS=waiting for the other members");
}

/* Disk jobs in flight hold pointers into the server, so their threads stop first. The server cancels its password jobs
   as it is freed. */
static void context_free_server(struct context *context)
{
    free_disk_queue(context);
    os_signer_free(context->signer);
    context->signer = NULL;
    server_free(context->server);
    context->server = NULL;
    os_passwords_free(context->passwords);
    context->passwords = NULL;
    if (!audit_writer_close(context->audit)) {
        logger_warn(context->logger, "timed out flushing the audit log; its last lines are missing", "file=%s",
                    context->config->audit_log);
    }
    context->audit = NULL;
}

static enum error context_start_server(void *user, char text[static ERROR_TEXT_BYTES])
{
    struct context *context = user;
    enum error error = credentials_open_jwt_signer(context->config->auth_token, &context->signer, text);
    if (error == ERR_OK) error = credentials_load(context->config, &context->credentials, text);
    if (error == ERR_OK) error = audit_writer_open(context->config, context->loop, &context->audit, text);
    if (error != ERR_OK) {
        context_free_server(context);
        return error;
    }
    struct member_config *member = &context->server_config.member;
    if (context->credentials.has_secret) member->secret = &context->credentials.secret;
    if (context->credentials.root_password[0] != '\0')
        context->server_config.root_password = context->credentials.root_password;
    if (context->credentials.has_join_token) member->token = &context->credentials.token;
    if (context->config->cluster_mode == CLUSTER_MODE_K8S) {
        join_k8s_list_pods(&member->members.items[0], &context->pods);
        member->expected_nodes = &context->pods;
    }
    unsigned cost = context->config->bcrypt_cost;
    if (!context_is_witness(context)) context->passwords = os_passwords_new(context->loop, cost);
    if (!context_is_witness(context) && context->passwords == NULL) {
        context_free_server(context);
        return error_format(text, ERR_OVERLOADED, OS_THREAD_START_FAILED);
    }
    struct server_ports ports = {
        .disk = &context->bootstrap_disk.port,
        .disk_queue = os_disk_queue_port(context->disk_queue),
        .net = context->member_net,
        .client_net = os_net_port(context->net),
        .secured_client_net = context->client_tls != NULL ? new_tls_port(context, context->client_tls) : NULL,
        .loop = os_loop_port(context->loop),
        .keys = &os_keys,
        .logger = context->logger,
        .passwords = context->passwords != NULL ? os_passwords_port(context->passwords) : NULL,
        .signer = context->signer != NULL ? os_signer_port(context->signer) : NULL,
        .audit = context->audit,
        .refresh_host = context_refresh_host,
        .allocated_bytes = context_allocated_bytes,
        .user = context,
    };
    uint64_t limit_bytes = context->server_config.memory_limit_bytes;
    if (limit_bytes > 0)
        ports.memory = (struct kv_memory_host){context_measure_memory, context_release_memory, context};
    static const struct server_handler handler = {
        .ended = context_on_server_exit, .ready = context_on_server_ready, .waits = context_on_server_waiting};
    context->server = server_new(&context->server_config, &ports, &handler, context);
    struct os_memory memory;
    bool has_plenty = os_memory(&memory) && min_u64(limit_bytes, memory.free_bytes) >= HEAP_TUNING_LIMIT_BYTES_MIN;
    struct heap_prefault *ahead = has_plenty ? heap_prefault_begin() : NULL;
    error = server_start(context->server, text);
    if (ahead != NULL) heap_prefault_end(ahead);
    if (error == ERR_OK) error = audit_writer_resume(context->audit, context->config, text);
    if (error != ERR_OK) context_free_server(context);

    /* Reserve the mailbox's space. If that fails, `coracle recover` tries again, and says why it can't. A command that
       waits for a fork learns from the empty response that the node has restarted. */
    if (error == ERR_OK && !member->stands_by) {
        recover_mailbox_write(ports.disk, member->raft_state_file, RECOVER_REQUEST, NULL);
        recover_mailbox_write(ports.disk, member->raft_state_file, RECOVER_RESPONSE, NULL);
    }
    return error;
}

static enum error context_stop_server(void *user, char text[static ERROR_TEXT_BYTES])
{
    struct context *context = user;
    /* If the server has already exited, context_run has reported its exit code, so don't report a failure again. */
    bool had_exited = context->has_exited;
    if (!had_exited) {
        server_stop(context->server);
        os_loop_run(context->loop);
    }
    context_free_server(context);
    if (had_exited || context->exit_code == NODE_EXIT_OK) return ERR_OK;
    return error_format(text, ERR_INTERNAL, "it exited with code %d; see the log for the cause", context->exit_code);
}

/* ---- the pod (pod.h) ---- */

static enum error context_prepare_pod(void *user, char text[static ERROR_TEXT_BYTES])
{
    struct context *context = user;
    if (context->pod == NULL) return ERR_OK;
    return pod_prepare(context->pod, &context->server_config.member, context->logger, text);
}

static enum error context_stop_pod_polling(void *user, char text[static ERROR_TEXT_BYTES])
{
    (void)text;
    struct context *context = user;
    if (context->pod_ticker == NULL) return ERR_OK;
    os_ticker_free(context->pod_ticker);
    context->pod_ticker = NULL;
    pod_cancel_queries(context->pod);
    return ERR_OK;
}

static void context_poll_pod(void *user)
{
    struct context *context = user;
    char unused[ERROR_TEXT_BYTES];
    const struct member_ports ports = {
        .net = context->member_net, .loop = os_loop_port(context->loop), .keys = &os_keys, .logger = context->logger};
    bool awaits_recovery = context->server_config.member.outlives_removal; /* POD_AWAIT_RECOVERY */
    if (server_replog(context->server) != NULL && !awaits_recovery) {
        context_stop_pod_polling(context, unused);
    } else if (pod_poll(context->pod, &ports, &context->credentials.secret)) {
        server_stop(context->server);
    }
}

static enum error context_start_pod_polling(void *user, char text[static ERROR_TEXT_BYTES])
{
    (void)text;
    struct context *context = user;
    if (context->pod != NULL)
        context->pod_ticker = os_ticker_new(context->loop, POD_POLL_INTERVAL_MS, context_poll_pod, context);
    return ERR_OK;
}

/* ---- public functions ---- */

static const struct lifecycle_component components[] = {
    {"limits", context_start_limits, NULL},
    {"event loop", context_start_loop, context_stop_loop},
    {"pod", context_prepare_pod, NULL},
    {"disk", context_start_disk, NULL},
    {"disk queue", context_start_disk_queue, context_stop_disk_queue},
    {"network", context_start_net, context_stop_net},
    {"node", context_start_server, context_stop_server},
    {"pod polling", context_start_pod_polling, context_stop_pod_polling},
};
_Static_assert(ARRAY_COUNT(components) <= LIFECYCLE_COMPONENTS_MAX,
               "a lifecycle_error must be able to hold every component");

struct context *context_new(const struct config *config, const struct configuration *cluster,
                            const struct join_listen *listen, const char *version)
{
    struct context *context = mem_alloc_zero(sizeof *context);
    context->config = config;
    context->platform = detect_platform(config);
    os_ignore_sighup_as_service();
    context->lifecycle =
        (struct lifecycle){.components = components, .component_count = ARRAY_COUNT(components), .user = context};
    context_server_config(config, cluster, listen, version, &context->server_config);
    context->server_config.platform = context->platform;
    context->server_config.member.recover_flag = context->recover_flag = recover_data_flag(context->config);
    start_logging(context);
    return context;
}

void context_set_process(struct context *context, struct pod *pod, bool outlives_removal, enum node_successor kind)
{
    context->server_config.member.fork_requested = kind == NODE_SUCCESSOR_FORK;
    context->pod = pod;
    if (outlives_removal && pod == NULL) context->server_config.member.outlives_removal = true;
}

enum node_successor context_successor(const struct context *context)
{
    if (!context->continues) return NODE_SUCCESSOR_NONE;
    return context->wants_fork ? NODE_SUCCESSOR_FORK : NODE_SUCCESSOR_PLAIN;
}

bool context_start(struct context *context, struct lifecycle_error *error)
{
    uint32_t first = error->failure_count;
    bool good = lifecycle_start(&context->lifecycle, error);
    lifecycle_error_log(error, first, context->logger);
    return good;
}

int context_run(struct context *context)
{
    if (!context->has_exited) os_loop_run(context->loop);
    CHECK(context->has_exited);
    bool may_continue = context->wants_fork || context->pod != NULL ||
                        (context->server_config.member.outlives_removal && context->was_removed);
    if (may_continue && !context->stop_requested && context->exit_code == NODE_EXIT_OK) {
        os_loop_defer_signals();
        context->continues = context->wants_fork || context->pod == NULL || pod_continues(context->pod);
    }
    return context->exit_code;
}

bool context_destroy(struct context *context, struct lifecycle_error *error)
{
    uint32_t first = error->failure_count;
    bool good = lifecycle_stop(&context->lifecycle, error);
    lifecycle_error_log(error, first, context->logger);
    os_logger_free(context->logger);
    mem_free(context->recover_flag);
    mem_free(context);
    return good;
}
