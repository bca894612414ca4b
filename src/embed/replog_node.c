/*
 * replog_node.c - libreplog: implements include/replog.h by running one cluster member (replog/host/member.h) on the
 * operating system's disk, network and event loop.
 *
 * Only the functions in include/replog.h are exported. All other names that begin with replog_ are internal
 * (replog/core/replog.h).
 */
#include "include/replog.h"

#include <stdio.h>
#include <string.h>
#include <sys/queue.h>
#include <uv.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/types.h"
#include "os/crypto/crypto.h"
#include "os/disk.h"
#include "os/disk_queue.h"
#include "os/loop.h"
#include "os/net/net.h"
#include "os/net/tls.h"
#include "os/thread.h"
#include "replog/host/member.h"

_Static_assert(REPLOG_MEMBERS_MAX == VOTERS_MAX, "the public member limit must match the internal one");
_Static_assert(REPLOG_TEXT_BYTES >= ERROR_TEXT_BYTES, "an error text must fit in the public buffer");
_Static_assert(REPLOG_COMMAND_BYTES_MAX + ENTRY_IDENTITY_BYTES <= ENTRY_PAYLOAD_BYTES_MAX,
               "the largest command must fit in an entry");

/* The maximum number of member_flush calls in one loop iteration. Without this limit, an application that submits a new
   request from every callback would starve the network and the timers. */
#define FLUSH_ROUNDS_MAX 64u
/* How long a stopping member waits for another member to become the leader. */
#define STOP_TRANSFER_TIMEOUT (5 * TIME_NS_PER_S)
/* The only chunk type in this state machine's snapshots, and the payload size of a full chunk. */
#define CHUNK_TYPE 3u
#define CHUNK_BYTES SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET

/* One call of replog_propose or replog_read. The address of this struct serves as the request ID. */
struct embed_call {
    TAILQ_ENTRY(embed_call) next;
    void (*done)(void *request, enum replog_result result);
    void *request;
    struct entry *command; /* NULL for a read */
    time_ns deadline;
    enum replog_result result;
};
TAILQ_HEAD(embed_calls, embed_call);

enum node_phase { NODE_RUNNING, NODE_STOPPING, NODE_CLOSING, NODE_STOPPED };

struct replog_snapshot {
    struct buffer state;
    size_t written; /* bytes of `state` that were already written as snapshot chunks */
};

struct replog_node {
    const struct replog_functions *functions;
    void *user;
    struct logger logger;
    void (*log_callback)(void *user, enum replog_level level, const char *event, const char *details);
    struct member_config config;
    char *paths[5]; /* the file and directory paths that `config` points to; owned by the node */

    struct os_loop *loop;
    struct os_disk disk, writer_disk;
    struct os_disk_queue *disk_queue;
    struct os_net *net;
    struct os_tls *tls;
    uv_async_t wake;
    volatile sig_atomic_t stop_requested;

    struct member *member;
    enum node_phase phase;
    time_ns stop_deadline;
    struct embed_calls queued;    /* not yet passed to the replicated log */
    struct embed_calls submitted; /* passed to the replicated log; no result yet */
    struct embed_calls completed; /* finished, but their `done` callbacks haven't run yet */

    struct replog_snapshot saving;
    struct buffer loading;
    uint64_t state_bytes; /* size of the last snapshot */
};

static struct loop *embed_loop(const struct replog_node *node)
{
    return os_loop_port(node->loop);
}

/* ---- results ---- */

const char *replog_result_text(enum replog_result result)
{
    static const char *const texts[] = {
        [REPLOG_OK] = "done",
        [REPLOG_UNKNOWN] = "outcome unknown: the command may or may not have been applied",
        [REPLOG_NO_LEADER] = "timed out waiting for a leader; nothing was applied",
        [REPLOG_TOO_MANY] = "too many requests are in flight; retry later",
        [REPLOG_TOO_LARGE] = "the command is too large",
        [REPLOG_NO_SPACE] = "the disk is out of space or inodes",
        [REPLOG_STOPPED] = "this member is stopping",
        [REPLOG_FAILED] = "this member cannot serve requests; see its log messages",
    };
    return (unsigned)result < ARRAY_COUNT(texts) ? texts[result] : "unknown result";
}

static enum replog_result embed_result_of(enum error error)
{
    switch (error) {
    case ERR_OK:
        return REPLOG_OK;
    case ERR_TIMEOUT:
        return REPLOG_UNKNOWN;
    case ERR_NO_LEADER:
        return REPLOG_NO_LEADER;
    case ERR_OVERLOADED:
        return REPLOG_TOO_MANY;
    case ERR_NO_SPACE:
        return REPLOG_NO_SPACE;
    case ERR_SHUTTING_DOWN:
        return REPLOG_STOPPED;
    default:
        return REPLOG_FAILED;
    }
}

/* Records the result, and moves the call from the list `from` to the completed calls. */
static void embed_complete_call(struct replog_node *node, struct embed_calls *from, struct embed_call *call,
                                enum replog_result result)
{
    TAILQ_REMOVE(from, call, next);
    call->result = result;
    TAILQ_INSERT_TAIL(&node->completed, call, next);
}

static void embed_call_free(struct embed_call *call)
{
    if (call->command != NULL) entry_unref(call->command);
    mem_free(call);
}

/* Calls `done` for all completed calls. The callbacks may submit new requests. */
static void embed_run_callbacks(struct replog_node *node)
{
    struct embed_call *call;
    while ((call = TAILQ_FIRST(&node->completed)) != NULL) {
        TAILQ_REMOVE(&node->completed, call, next);
        if (call->done != NULL) call->done(call->request, call->result);
        embed_call_free(call);
    }
}

/* ---- the state machine ---- */

static uint64_t replog_node_on_apply(void *machine, struct replog_entry *entry)
{
    struct replog_node *node = machine;
    if (entry->command != NULL) {
        struct embed_call *call = entry->awaited ? (struct embed_call *)(uintptr_t)entry->request : NULL;
        struct bytes payload = entry_payload_bytes(entry->command);
        node->functions->apply(node->user, payload.data + ENTRY_IDENTITY_BYTES, payload.size - ENTRY_IDENTITY_BYTES,
                               call != NULL ? call->request : NULL);
        if (call != NULL) embed_complete_call(node, &node->submitted, call, REPLOG_OK);
    }
    return random_mix(entry->hash ^ entry->chain);
}

static void replog_node_on_response(void *machine, const struct replog_response *from)
{
    struct replog_node *node = machine;
    /* If the error is ERR_DIVERGED but this member's own state hasn't diverged, the error is about the leader's state.
       In that case, report the request's outcome as unknown. */
    bool is_others = from->error == ERR_DIVERGED && !replog_current(member_replog(node->member))->diverged;
    embed_complete_call(node, &node->submitted, (struct embed_call *)(uintptr_t)from->request,
                        is_others ? REPLOG_UNKNOWN : embed_result_of(from->error));
}

static uint64_t replog_node_on_bytes(const void *machine)
{
    const struct replog_node *node = machine;
    return node->state_bytes;
}

void replog_save(struct replog_snapshot *snapshot, const void *data, size_t size)
{
    if (size > 0) buffer_append(&snapshot->state, data, size);
}

static void replog_node_on_snapshot_begin(void *machine, struct snapshot_header *header)
{
    struct replog_node *node = machine;
    (void)header;
    node->saving = (struct replog_snapshot){.written = 0};
    node->functions->save(node->user, &node->saving);
    node->state_bytes = node->saving.state.size;
}

static void replog_node_on_snapshot_next(void *machine, struct snapshot_writer *writer, struct buffer *out, bool *done)
{
    struct replog_node *node = machine;
    struct replog_snapshot *saving = &node->saving;
    size_t left = saving->state.size - saving->written, size = left < CHUNK_BYTES ? left : CHUNK_BYTES;
    if (size > 0) snapshot_write_chunk(writer, CHUNK_TYPE, bytes_of(saving->state.data + saving->written, size), out);
    saving->written += size;
    *done = size == left;
}

static void replog_node_on_snapshot_end(void *machine)
{
    struct replog_node *node = machine;
    buffer_free(&node->saving.state);
}

static void replog_node_on_load_begin(void *machine, const struct snapshot_header *header)
{
    struct replog_node *node = machine;
    (void)header;
    buffer_clear(&node->loading);
}

static enum error replog_node_on_load_chunk(void *machine, uint8_t type, struct bytes payload)
{
    struct replog_node *node = machine;
    if (type != CHUNK_TYPE) return ERR_BAD_VERSION;
    buffer_append(&node->loading, payload.data, payload.size);
    return ERR_OK;
}

static enum error replog_node_on_load_finish(void *machine)
{
    (void)machine;
    return ERR_OK;
}

static void replog_node_on_load_abort(void *machine)
{
    struct replog_node *node = machine;
    buffer_free(&node->loading);
}

static void replog_node_on_load_commit(void *machine)
{
    struct replog_node *node = machine;
    node->state_bytes = node->loading.size;
    node->functions->load(node->user, node->loading.data, node->loading.size);
    buffer_free(&node->loading);
}

static const struct replog_machine machine_functions = {
    .apply = replog_node_on_apply,
    .respond = replog_node_on_response,
    .snapshot = {.state_bytes = replog_node_on_bytes,
                 .begin = replog_node_on_snapshot_begin,
                 .next = replog_node_on_snapshot_next,
                 .end = replog_node_on_snapshot_end},
    .restore = {.begin = replog_node_on_load_begin,
                .chunk = replog_node_on_load_chunk,
                .finish = replog_node_on_load_finish,
                .commit = replog_node_on_load_commit,
                .abort = replog_node_on_load_abort},
};

/* ---- requests ---- */

static void embed_queue_call(struct replog_node *node, struct entry *command,
                             void (*done)(void *request, enum replog_result result), void *request)
{
    struct embed_call *call = mem_alloc_zero(sizeof *call);
    *call = (struct embed_call){.done = done,
                                .request = request,
                                .command = command,
                                .deadline = loop_now(embed_loop(node)) + node->config.request_timeout};
    TAILQ_INSERT_TAIL(&node->queued, call, next);
}

void replog_propose(struct replog_node *node, const void *command, size_t size,
                    void (*done)(void *request, enum replog_result result), void *request)
{
    if (size > REPLOG_COMMAND_BYTES_MAX) {
        embed_queue_call(node, NULL, done, request);
        embed_complete_call(node, &node->queued, TAILQ_LAST(&node->queued, embed_calls), REPLOG_TOO_LARGE);
        return;
    }
    struct entry *entry = entry_new(ENTRY_COMMAND, ENTRY_IDENTITY_BYTES + size);
    memset(entry_payload(entry), 0, ENTRY_IDENTITY_BYTES);
    if (size > 0) memcpy(entry_payload(entry) + ENTRY_IDENTITY_BYTES, command, size);
    embed_queue_call(node, entry, done, request);
}

void replog_read(struct replog_node *node, void (*done)(void *request, enum replog_result result), void *request)
{
    embed_queue_call(node, NULL, done, request);
}

/* Submits the queued requests to the replicated log. While this member hasn't joined its cluster yet, a request stays
   queued, and fails if its deadline passes. */
static void embed_submit_queued(struct replog_node *node)
{
    time_ns now = loop_now(embed_loop(node));
    struct embed_call *call;
    while ((call = TAILQ_FIRST(&node->queued)) != NULL) {
        bool serves = member_replog(node->member) != NULL;
        if (!serves && call->deadline > now && node->phase == NODE_RUNNING) return;
        if (!serves || node->phase >= NODE_CLOSING) {
            embed_complete_call(node, &node->queued, call,
                                node->phase == NODE_RUNNING ? REPLOG_NO_LEADER : REPLOG_STOPPED);
            continue;
        }
        TAILQ_REMOVE(&node->queued, call, next);
        TAILQ_INSERT_TAIL(&node->submitted, call, next);
        struct replog_event event = {
            .type = call->command != NULL ? REPLOG_PROPOSE : REPLOG_READ,
            .request = {.id = (uintptr_t)call, .deadline = call->deadline, .proposal.entry = call->command}};
        call->command = NULL;
        member_step(node->member, &event);
    }
}

/* ---- loop iterations ---- */

static void replog_node_on_joined(void *user)
{
    (void)user;
}

static void replog_node_on_worked(void *user, uint64_t work)
{
    (void)user;
    (void)work;
}

static const struct member_handler member_handler = {.joined = replog_node_on_joined, .worked = replog_node_on_worked};

static bool embed_may_close(struct replog_node *node)
{
    const struct replog *replog = member_replog(node->member);
    if (replog == NULL || !member_can_transfer_leadership(node->member) ||
        loop_now(embed_loop(node)) >= node->stop_deadline)
        return true;
    struct raft_status status = replog_consensus(replog);
    return status.role != RAFT_LEADER && status.leader != 0;
}

static void embed_close_member(struct replog_node *node)
{
    node->phase = NODE_CLOSING;
    struct replog_event stop = {.type = REPLOG_STOP};
    if (member_replog(node->member) != NULL) member_step(node->member, &stop);
    embed_submit_queued(node);
    embed_run_callbacks(node);
    member_close(node->member);
}

static time_ns embed_next_deadline(const struct replog_node *node)
{
    time_ns deadline = member_deadline(node->member);
    const struct embed_call *first = TAILQ_FIRST(&node->queued);
    if (first != NULL && first->deadline < deadline) deadline = first->deadline;
    if (node->phase == NODE_STOPPING && node->stop_deadline < deadline) deadline = node->stop_deadline;
    return deadline;
}

static void replog_node_on_iteration_end(void *user)
{
    struct replog_node *node = user;
    if (node->phase == NODE_STOPPED) return;
    if (node->stop_requested && node->phase == NODE_RUNNING) {
        node->phase = NODE_STOPPING;
        node->stop_deadline = loop_now(embed_loop(node)) + STOP_TRANSFER_TIMEOUT;
        if (member_replog(node->member) != NULL) member_transfer_leadership(node->member);
    }
    if (node->phase == NODE_RUNNING) member_prepare(node->member);
    uint32_t rounds = 0;
    do {
        embed_submit_queued(node);
        embed_run_callbacks(node);
    } while (member_flush(node->member) && ++rounds < FLUSH_ROUNDS_MAX);
    if (node->phase == NODE_STOPPING && embed_may_close(node)) embed_close_member(node);
    member_end_iteration(node->member);
    bool closed = node->phase == NODE_CLOSING && member_is_closed(node->member);
    if (closed || member_failure(node->member) != NULL) {
        node->phase = NODE_STOPPED;
        loop_set_timer(embed_loop(node), TIME_NS_NEVER);
        loop_stop(embed_loop(node));
        return;
    }
    bool has_queued = !TAILQ_EMPTY(&node->queued) && member_replog(node->member) != NULL;
    bool at_once = member_was_stepped(node->member) || !TAILQ_EMPTY(&node->completed) || has_queued;
    loop_set_timer(embed_loop(node), at_once ? loop_now(embed_loop(node)) : embed_next_deadline(node));
}

static void replog_node_on_timer(void *user)
{
    struct replog_node *node = user;
    if (node->phase != NODE_STOPPED) member_tick(node->member);
}

static const struct loop_handler loop_handler = {.timer = replog_node_on_timer,
                                                 .iteration_end = replog_node_on_iteration_end};

static void replog_node_on_wake(uv_async_t *wake)
{
    struct replog_node *node = wake->data;
    os_loop_note_event(node->loop);
    if (!node->stop_requested && node->functions->woken != NULL) node->functions->woken(node->user);
}

void replog_wake(struct replog_node *node)
{
    uv_async_send(&node->wake);
}

void replog_stop(struct replog_node *node)
{
    node->stop_requested = 1;
    uv_async_send(&node->wake);
}

/* ---- lifecycle ---- */

static void embed_write_log(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    struct replog_node *node = CONTAINER_OF(logger, struct replog_node, logger);
    if (node->log_callback != NULL) {
        node->log_callback(node->user, (enum replog_level)((int)level - LOGGER_LEVEL_INFO), event, fields);
    } else {
        fprintf(stderr, "replog: %s: %s%s%s\n", logger_level_name(level), event, fields[0] != '\0' ? ": " : "", fields);
    }
}
_Static_assert((int)REPLOG_DEBUG + LOGGER_LEVEL_INFO == LOGGER_LEVEL_DEBUG &&
                   (int)REPLOG_ERROR + LOGGER_LEVEL_INFO == LOGGER_LEVEL_ERROR,
               "the public log levels must match the internal ones, offset by INFO");

/* Returns true if the text has 1 to `bytes_max` bytes. */
static bool embed_is_text(const char *text, size_t bytes_max)
{
    return text != NULL && text[0] != '\0' && strlen(text) <= bytes_max;
}

/* Returns an error message if a required option is missing, or NULL. */
static const char *embed_find_missing_option(const struct replog_options *options,
                                             const struct replog_functions *functions)
{
    if (functions->apply == NULL || functions->save == NULL || functions->load == NULL)
        return "the apply, save and load functions are required";
    if (options->members == NULL) return "the members option is required";
    if (options->name == NULL) return "the name option is required";
    if (!embed_is_text(options->directory, SIZE_MAX)) return "the directory option is required";
    return NULL;
}

static bool embed_configure(struct replog_node *node, const struct replog_options *options, char *text)
{
    struct member_config *config = &node->config;
    member_config_defaults(config);
    config->avoids_slow_members = false; /* the program has no way to turn that off, and no clients to shed */
    /* This version string is sent to peers (struct peer_hello). It must be a single word, and must not look like the
       version of a Coracle release. */
    config->version = "replog-" REPLOG_VERSION;
    if (options->member_count == 0 || options->member_count > VOTERS_MAX) {
        snprintf(text, REPLOG_TEXT_BYTES, "a cluster must have 1 to %d members, not %zu", VOTERS_MAX,
                 options->member_count);
        return false;
    }
    config->members.count = (uint32_t)options->member_count;
    const struct replog_member *self = NULL;
    for (size_t i = 0; i < options->member_count; i++) {
        const struct replog_member *from = &options->members[i];
        struct configured_member *to = &config->members.items[i];
        if (!embed_is_text(from->name, NODE_ID_BYTES_MAX) || !embed_is_text(from->host, ADDRESS_BYTES_MAX) ||
            from->port == 0) {
            snprintf(text, REPLOG_TEXT_BYTES, "member %zu: its name or its host is empty or too long, or its port is 0",
                     i + 1);
            return false;
        }
        if (!node_id_is_valid(bytes_of_string(from->name))) {
            snprintf(text, REPLOG_TEXT_BYTES,
                     "member %zu: its name may only have letters, digits, '-', '_' and '.', and must start with a "
                     "letter or digit",
                     i + 1);
            return false;
        }
        configured_member_set_name(to, from->name);
        if (configuration_slot(&config->members, to->id) < i) {
            snprintf(text, REPLOG_TEXT_BYTES, "two members have the name \"%.100s\"", from->name);
            return false;
        }
        to->peer_urls = member_urls_of(from->host, from->port);
        if (!member_url_is_valid(&to->peer_urls.items[0])) {
            snprintf(text, REPLOG_TEXT_BYTES, "member %zu: its host is neither a host name nor an IP address", i + 1);
            return false;
        }
        if (strcmp(from->name, options->name) == 0) self = from;
    }
    if (self == NULL) {
        snprintf(text, REPLOG_TEXT_BYTES, "\"%.100s\" isn't the name of one of the members", options->name);
        return false;
    }
    snprintf(config->node_id, sizeof config->node_id, "%s", self->name);
    config->listen = member_urls_of(self->host, self->port);
    if (options->election_timeout_ms != 0) config->election_timeout = options->election_timeout_ms * TIME_NS_PER_MS;
    config->heartbeat_interval = config->election_timeout / 10;
    if (options->request_timeout_ms != 0) config->request_timeout = options->request_timeout_ms * TIME_NS_PER_MS;
    static const char *const names[ARRAY_COUNT(node->paths)] = {"log", "log/metadata", "state", "snapshot", "lock"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        size_t size = strlen(options->directory) + strlen(names[i]) + 2;
        node->paths[i] = mem_alloc(size);
        snprintf(node->paths[i], size, "%s/%s", options->directory, names[i]);
    }
    config->log_directory = node->paths[0];
    config->log_metadata_file = node->paths[1];
    config->raft_state_file = node->paths[2];
    config->snapshot_directory = node->paths[3];
    config->lock_file = node->paths[4];
    return true;
}

/* Returns false if a thread can't be created. */
static bool embed_open_ports(struct replog_node *node)
{
    node->loop = os_loop_new(NULL, NULL);
    os_disk_init(&node->disk);
    os_disk_init(&node->writer_disk);
    node->disk_queue = os_disk_queue_new(node->loop, &node->writer_disk);
    node->net = os_net_new(node->loop, &node->logger);
    node->wake.data = node;
    CHECK(uv_async_init(os_loop_uv(node->loop), &node->wake, replog_node_on_wake) == 0);
    return node->disk_queue != NULL && os_thread_start_pool(os_loop_uv(node->loop));
}

struct replog_node *replog_open(const struct replog_options *options, const struct replog_functions *functions,
                                void *user, char *text)
{
    struct replog_node *node = mem_alloc_zero(sizeof *node);
    node->functions = functions;
    node->user = user;
    node->log_callback = options->log;
    node->logger = (struct logger){.level = (enum logger_level)((int)options->level + LOGGER_LEVEL_INFO),
                                   .write = embed_write_log};
    TAILQ_INIT(&node->queued);
    TAILQ_INIT(&node->submitted);
    TAILQ_INIT(&node->completed);
    text[0] = '\0';
    const char *missing = embed_find_missing_option(options, functions);
    if (missing != NULL) snprintf(text, REPLOG_TEXT_BYTES, "%s", missing);
    if (missing != NULL || !embed_configure(node, options, text)) {
        replog_close(node);
        return NULL;
    }
    if (!embed_open_ports(node)) {
        snprintf(text, REPLOG_TEXT_BYTES, "%s", OS_THREAD_START_FAILED);
        replog_close(node);
        return NULL;
    }
    node->tls = os_tls_new(&(struct os_tls_settings){.is_peer_port = true}, &node->logger, text);
    if (node->tls == NULL) {
        replog_close(node);
        return NULL;
    }
    struct member_ports ports = {.disk = &node->disk.port,
                                 .disk_queue = os_disk_queue_port(node->disk_queue),
                                 .net = os_net_secured_port(node->net, os_tls_security(node->tls)),
                                 .loop = embed_loop(node),
                                 .keys = &os_keys,
                                 .logger = &node->logger};
    node->member = member_new(&node->config, &ports, &machine_functions, node, &member_handler, node);
    enum error error = member_start(node->member, text);
    if (error == ERR_OK) {
        error = member_listen(node->member);
        if (error != ERR_OK) snprintf(text, REPLOG_TEXT_BYTES, "%s", ports.net->error_text);
    }
    if (error != ERR_OK) {
        member_abandon_start(node->member);
        replog_close(node);
        return NULL;
    }
    loop_attach(embed_loop(node), &loop_handler, node);
    return node;
}

int replog_run(struct replog_node *node, char *text)
{
    text[0] = '\0';
    if (node->phase != NODE_STOPPED) os_loop_run(node->loop);
    const char *failure = member_failure(node->member);
    if (failure == NULL) return 0;
    snprintf(text, REPLOG_TEXT_BYTES, "%s", failure);
    return -1;
}

void replog_look(const struct replog_node *node, struct replog_report *out)
{
    *out = (struct replog_report){.leader = NULL};
    const struct replog *replog = member_replog(node->member);
    if (replog == NULL) return;
    struct replog_status status = replog_status(replog);
    out->term = status.raft.term;
    out->applied = status.raft.applied;
    out->leads = status.raft.role == RAFT_LEADER;
    out->recovering = status.recovering;
    const struct configured_member *leader = configuration_find(status.members, status.raft.leader);
    if (leader != NULL) out->leader = leader->node_id;
}

/* Fails all remaining requests. If their `done` callbacks submit new requests, those are dropped without a callback. */
static void embed_fail_all_calls(struct replog_node *node)
{
    struct embed_call *call;
    while ((call = TAILQ_FIRST(&node->queued)) != NULL) embed_complete_call(node, &node->queued, call, REPLOG_STOPPED);
    while ((call = TAILQ_FIRST(&node->submitted)) != NULL)
        embed_complete_call(node, &node->submitted, call, REPLOG_UNKNOWN);
    embed_run_callbacks(node);
    while ((call = TAILQ_FIRST(&node->queued)) != NULL) {
        TAILQ_REMOVE(&node->queued, call, next);
        embed_call_free(call);
    }
}

void replog_close(struct replog_node *node)
{
    if (node == NULL) return;
    node->phase = NODE_STOPPED;
    if (node->loop != NULL) {
        /* Stop the writer thread first: disk jobs in flight point to the member, and might still complete requests. */
        if (node->disk_queue != NULL) os_disk_queue_free(node->disk_queue);
        embed_fail_all_calls(node);
        member_free(node->member);
        os_net_free(node->net);
        uv_close((uv_handle_t *)&node->wake, NULL);
        os_loop_free(node->loop);
        os_tls_free(node->tls);
        os_disk_destroy(&node->writer_disk);
        os_disk_destroy(&node->disk);
    }
    buffer_free(&node->saving.state);
    buffer_free(&node->loading);
    for (size_t i = 0; i < ARRAY_COUNT(node->paths); i++) mem_free(node->paths[i]);
    mem_free(node);
}
