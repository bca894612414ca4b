#include "test/sim/sweeps/sim_script.h"

#include "base/check.h"
#include "base/mem.h"
#include "test/sim/checks/sim_forks.h"
#include "test/sim/clients/sim_workload.h"

#define OPERATION_TIMEOUT (5 * TIME_NS_PER_S)
#define POST_WITHIN (10 * TIME_NS_PER_S)
#define READ_WITHIN (30 * TIME_NS_PER_S)
#define STEP TIME_NS_PER_MS

bool sim_script_fail(struct sim_script *script, const char *format, ...)
{
    if (script->text[0] != 0) return false;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(script->text, sizeof script->text, format, arguments);
    va_end(arguments);
    return false;
}

void sim_script_config(struct server_config *config)
{
    server_config_defaults(config);
    config->member.election_timeout = 200 * TIME_NS_PER_MS;
    config->member.heartbeat_interval = 40 * TIME_NS_PER_MS;
    config->member.rpc_timeout = 200 * TIME_NS_PER_MS;
    config->api_timeout = 1000 * TIME_NS_PER_MS;
    config->member.forward_timeout = 750 * TIME_NS_PER_MS;
    config->member.segment_bytes = UINT64_C(64) * 1024;
    config->member.snapshot_log_bytes_min = UINT64_C(1) << 40;
    config->member.log_tail_bytes = 0;
    config->member.compresses = false; /* scripts choose the sizes of batches by the sizes of values */
}

/* ---- log output and exits of nodes ---- */

static void sim_script_logged(void *user, unsigned node, enum logger_level level, const char *event, const char *fields)
{
    struct sim_script *script = user;
    if (strcmp(event, "truncated a torn write at the end of the WAL") == 0) {
        snprintf(script->cut_text[node], sizeof script->cut_text[node], "%s", fields);
    }
    if (level >= LOGGER_LEVEL_WARN) buffer_append_format(&script->said[node], "%s %s\n", event, fields);
}

static void ended(void *user, unsigned node, int code, const char *text)
{
    struct sim_script *script = user;
    script->ended[node]++;
    snprintf(script->end_text[node], sizeof script->end_text[node], "%s", text);
    if (code == 0 || text[0] == 0) script->bad_end = true;
}

static const struct sim_cluster_hooks hooks = {.logged = sim_script_logged, .ended = ended};

/* ---- time ---- */

/* Rearms the planned faults, because the disk clears them when a process exits. */
static void rearm_faults(struct sim_script *script)
{
    for (unsigned i = 0; i < script->cluster.node_count; i++) {
        struct sim_node *node = &script->cluster.nodes[i];
        struct sim_disk *disk = &node->disk;
        if (script->fail_at[i] > disk->counters.operations) disk->fail_at = script->fail_at[i];
        if (script->fail_read_at[i] > disk->counters.reads) disk->fail_read_at = script->fail_read_at[i];
        if (script->crash_at[i] > disk->counters.operations) disk->crash_at = script->crash_at[i];
        if (disk->fail_at != 0 || disk->fail_read_at != 0) node->may_fail = true;
    }
}

static bool script_step(struct sim_script *script, time_ns until)
{
    bool more = sim_world_step(&script->world, until);
    rearm_faults(script);
    struct sim_cluster *cluster = &script->cluster;
    if (script->all_lose_power && cluster->power_losses > script->power_losses) {
        script->all_lose_power = false;
        for (unsigned i = 0; i < cluster->node_count; i++) {
            sim_cluster_crash(cluster, i, true, (time_ns)(i + 1) * 100 * TIME_NS_PER_MS);
        }
    }
    script->power_losses = cluster->power_losses;
    for (unsigned i = 0; i < cluster->node_count && script->cut_after_kill != 0; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (!node->crash_is_kill || cluster->crashes == 0 || node->state != SIM_NODE_UP) continue;
        if (script->cut_at == 0) script->cut_at = script->world.now + script->cut_after_kill;
        if (script->world.now < script->cut_at) continue;
        sim_cluster_crash(cluster, i, true, 100 * TIME_NS_PER_MS);
        script->cut_after_kill = 0;
    }
    return more;
}

void sim_script_fail_at(struct sim_script *script, unsigned node, uint64_t number, bool reads)
{
    *(reads ? &script->fail_read_at[node] : &script->fail_at[node]) = number;
    rearm_faults(script);
}

void sim_script_crash_at(struct sim_script *script, unsigned node, uint64_t number, bool all)
{
    script->crash_at[node] = number;
    script->all_lose_power = all;
    rearm_faults(script);
}

/* ---- the client ---- */

static void sim_script_timer(void *user)
{
    (void)user; /* iteration_end does the work */
}

static void sim_script_iteration_end(void *user)
{
    struct sim_script *script = user;
    if (script->kv_client != NULL) loop_set_timer(&script->loop.loop, sim_kv_client_process(script->kv_client));
}

static const struct loop_handler loop_handler = {.timer = sim_script_timer, .iteration_end = sim_script_iteration_end};

void sim_script_use_node(struct sim_script *script, unsigned node, bool only)
{
    CHECK(!script->waiting);
    if (script->kv_client != NULL) sim_kv_client_free(script->kv_client);
    struct client_endpoint endpoints[SIM_NODES_MAX];
    uint32_t count = 0;
    for (unsigned i = 0; i < script->cluster.node_count; i++) {
        unsigned number = (node + i) % script->cluster.node_count;
        if (only && i > 0) break;
        snprintf(endpoints[count].host, sizeof endpoints[count].host, "node-%u", number + 1);
        endpoints[count++].port = SIM_API_PORT;
    }
    script->kv_client = sim_kv_client_new(script->net, &script->loop.loop, endpoints, count, 0, SIM_CLIENT_REST);
}

static void on_response(void *user, const struct sim_response *response)
{
    struct sim_script *script = user;
    struct sim_operation *operation = &script->history.operations[script->operation];
    script->waiting = false;
    if (response->problem != NULL) sim_script_fail(script, "%s", response->problem);
    if (response->outcome == SIM_UNKNOWN) return;
    sim_history_respond(&script->history, script->operation, response->outcome, script->world.now);
    if (response->outcome != SIM_DONE) return;
    script->status = response->status;
    operation->revision = response->revision;
    operation->existed = operation->kind == SIM_DELETE && response->existed;
    if (operation->kind != SIM_GET || !response->existed) return;
    if (sim_workload_read_value(response->value, &operation->value)) return;
    sim_script_fail(script, "key %u has a value that no client wrote: %.*s", operation->key,
                    (int)(response->value.size < 100 ? response->value.size : 100), (const char *)response->value.data);
}

static void await_response(struct sim_script *script)
{
    while (script->waiting) script_step(script, script->world.now + STEP);
}

static bool run_operation(struct sim_script *script, enum sim_operation_kind kind, uint32_t key, size_t value_bytes)
{
    struct buffer key_text = {0}, value = {0};
    uint64_t number = kind == SIM_PUT ? ++script->last_value : 0;
    if (key >= script->key_count) script->key_count = key + 1;
    sim_workload_write_key(&key_text, key);
    if (kind == SIM_PUT) sim_workload_write_value(&value, number, value_bytes);
    const struct sim_request request = {
        .kind = kind, .key = buffer_bytes(&key_text), .value = buffer_bytes(&value), .timeout = OPERATION_TIMEOUT};
    script->operation = sim_history_send(&script->history, kind, 0, key, number, script->world.now);
    script->waiting = true;
    script->status = 0;
    sim_kv_client_send(script->kv_client, &request, on_response, script);
    sim_script_iteration_end(script); /* the script sends outside of events, so it ends the iteration itself */
    buffer_free(&key_text);
    buffer_free(&value);
    await_response(script);
    return script->history.operations[script->operation].outcome == SIM_DONE;
}

bool sim_script_put(struct sim_script *script, uint32_t key, size_t value_bytes)
{
    return run_operation(script, SIM_PUT, key, value_bytes);
}

bool sim_script_get(struct sim_script *script, uint32_t key)
{
    return run_operation(script, SIM_GET, key, 0);
}

bool sim_script_delete(struct sim_script *script, uint32_t key)
{
    return run_operation(script, SIM_DELETE, key, 0);
}

static void on_post_response(void *user, const struct sim_rest_response *response)
{
    struct sim_script *script = user;
    script->waiting = false;
    script->status = response->status;
    buffer_append(&script->response, response->body.data, response->body.size);
    buffer_append_byte(&script->response, 0);
}

void sim_script_post(struct sim_script *script, const char *path, const char *body)
{
    script->waiting = true;
    buffer_clear(&script->response);
    sim_kv_client_post(script->kv_client, path, body, POST_WITHIN, on_post_response, script);
    sim_script_iteration_end(script);
}

int sim_script_await(struct sim_script *script)
{
    await_response(script);
    return script->status;
}

bool sim_script_snapshot(struct sim_script *script, unsigned node)
{
    sim_script_use_node(script, node, true);
    sim_script_post(script, "/v1/snapshot", "");
    return sim_script_await(script) == 200;
}

/* ---- the run ---- */

void sim_script_begin(struct sim_script *script, uint64_t seed, const struct server_config *config, unsigned node_count)
{
    memset(script, 0, sizeof *script);
    sim_world_init(&script->world, seed);
    sim_net_init(&script->network, &script->world);
    sim_cluster_init(&script->cluster, &script->world, &script->network, config, node_count, NULL);
    script->cluster.hooks = &hooks;
    script->cluster.hooks_user = script;
    script->cluster.check_node = sim_forks_check;
    script->net = sim_net_host(&script->network, SIM_NODES_MAX, "client");
    sim_loop_init(&script->loop, &script->world, SIM_NODES_MAX);
    sim_script_use_node(script, 0, false);
    loop_attach(&script->loop.loop, &loop_handler, script);
}

void sim_script_end(struct sim_script *script)
{
    sim_cluster_free(&script->cluster);
    sim_loop_detach(&script->loop);
    sim_kv_client_free(script->kv_client);
    sim_net_free(&script->network);
    sim_world_free(&script->world);
    sim_history_free(&script->history);
    buffer_free(&script->response);
    for (unsigned i = 0; i < SIM_NODES_MAX; i++) buffer_free(&script->said[i]);
}

void sim_script_start_all(struct sim_script *script)
{
    for (unsigned i = 0; i < script->cluster.node_count; i++) {
        if (!script->cluster.nodes[i].stay_down) sim_cluster_start(&script->cluster, i);
    }
}

void sim_script_run(struct sim_script *script, time_ns duration)
{
    time_ns end = script->world.now + duration;
    while (script_step(script, end)) {}
}

static bool has_settled(const struct sim_script *script, bool all)
{
    const struct sim_cluster *cluster = &script->cluster;
    if (sim_cluster_leader(cluster) >= cluster->node_count) return false;
    raft_index applied = 0;
    for (unsigned i = 0; all && i < cluster->node_count; i++) {
        struct replog_status status;
        if (cluster->nodes[i].stay_down) continue;
        if (!sim_cluster_status(cluster, i, &status) || status.raft.recovering) return false;
        if (status.raft.applied != status.raft.last_index || status.raft.applied != status.raft.durable_index)
            return false;
        if (applied != 0 && status.raft.applied != applied) return false;
        applied = status.raft.applied;
    }
    return true;
}

bool sim_script_settle(struct sim_script *script, bool all, time_ns limit)
{
    time_ns end = script->world.now + limit;
    while (script->world.now < end && script->text[0] == 0 && !script->cluster.checker.violated) {
        if (has_settled(script, all)) return true;
        sim_script_run(script, 5 * STEP);
    }
    return has_settled(script, all);
}

bool sim_script_check(struct sim_script *script)
{
    static const struct sim_contents_reader reader = {.key = sim_workload_read_key, .value = sim_workload_read_value};
    struct sim_contents_verdict contents = {0};
    const struct store *first = NULL;
    for (unsigned i = 0; i < script->cluster.node_count && script->text[0] == 0; i++) {
        const struct sim_node *node = &script->cluster.nodes[i];
        if (node->state != SIM_NODE_UP) continue;
        sim_script_use_node(script, i, true);
        for (uint32_t key = 0; key < script->key_count; key++) {
            time_ns end = script->world.now + READ_WITHIN;
            while (!sim_script_get(script, key) && script->world.now < end && script->text[0] == 0) {
                sim_script_run(script, 10 * STEP);
            }
            if (script->status == 0) return sim_script_fail(script, "node-%u doesn't respond", i + 1);
        }
    }
    for (unsigned i = 0; i < script->cluster.node_count; i++) {
        const struct sim_node *node = &script->cluster.nodes[i];
        if (node->state != SIM_NODE_UP || server_replog(node->server) == NULL) continue;
        const struct store *store = kv_store(server_kv(node->server));
        if (first == NULL) {
            first = store;
            sim_contents_explain(store, &reader, &script->history, &contents);
        } else {
            sim_contents_compare(first, store, &contents);
        }
    }
    if (script->cluster.checker.violated) return sim_script_fail(script, "%s", script->cluster.checker.text);
    if (contents.violated) return sim_script_fail(script, "%s", contents.text);
    struct sim_verdict verdict;
    sim_history_check(&script->history, &verdict);
    if (verdict.violated) return sim_script_fail(script, "%s", verdict.text);
    if (verdict.keys_undecided > 0) return sim_script_fail(script, "the linearizability search hit its limit");
    if (script->bad_end) return sim_script_fail(script, "a node exited without an error message");
    return script->text[0] == 0;
}

/* ---- images ---- */

struct capture {
    const struct sim_disk *disk;
    struct sim_image_disk *out;
};

static void capture_file(void *user, const char *path)
{
    struct capture *capture = user;
    struct sim_image_disk *out = capture->out;
    MEM_GROW(out->files, out->count, out->capacity);
    struct sim_image_file *file = &out->files[out->count++];
    *file = (struct sim_image_file){.path = mem_copy_string(path), .identity = sim_disk_identity(capture->disk, path)};
    size_t capacity = 0;
    for (;;) {
        if (file->size == capacity) {
            capacity = capacity == 0 ? (size_t)64 * 1024 : capacity * 2;
            file->data = mem_realloc(file->data, capacity);
        }
        size_t got =
            sim_disk_read_durable(capture->disk, path, file->size, file->data + file->size, capacity - file->size);
        if (got == 0) break;
        file->size += got;
    }
}

static void copy_history(struct sim_history *to, const struct sim_history *from)
{
    *to = *from;
    to->capacity = from->count + 64;
    to->operations = mem_alloc(to->capacity * sizeof *to->operations);
    memcpy(to->operations, from->operations, from->count * sizeof *to->operations);
}

void sim_image_take(struct sim_image *image, const struct sim_script *script)
{
    *image = (struct sim_image){
        .node_count = script->cluster.node_count, .key_count = script->key_count, .last_value = script->last_value};
    for (unsigned i = 0; i < image->node_count; i++) {
        struct capture capture = {.disk = &script->cluster.nodes[i].disk, .out = &image->disks[i]};
        sim_disk_each_file(capture.disk, "/data/", capture_file, &capture);
    }
    copy_history(&image->history, &script->history);
    sim_checker_copy(&image->checker, &script->cluster.checker);
}

void sim_image_free(struct sim_image *image)
{
    for (unsigned i = 0; i < image->node_count; i++) {
        for (uint32_t j = 0; j < image->disks[i].count; j++) {
            mem_free(image->disks[i].files[j].path);
            mem_free(image->disks[i].files[j].data);
        }
        mem_free(image->disks[i].files);
    }
    sim_history_free(&image->history);
    sim_checker_free(&image->checker);
    *image = (struct sim_image){0};
}

void sim_script_overwrite(struct sim_script *script, unsigned node, const char *path, uint64_t offset, const void *data,
                          size_t size)
{
    struct sim_disk *disk = &script->cluster.nodes[node].disk;
    struct disk_file *file;
    CHECK(disk_open(&disk->disk, path, DISK_WRITE | DISK_CREATE, &file) == ERR_OK);
    CHECK(disk_write(&disk->disk, file, offset, data, size) == ERR_OK);
    disk_close(&disk->disk, file);
    sim_disk_sync_all(disk);
}

static void load_disk(const struct sim_image_disk *image, struct sim_script *script, unsigned node)
{
    struct sim_disk *disk = &script->cluster.nodes[node].disk;
    static const char *const directories[] = {"/data", "/data/log", "/data/snapshot"};
    for (size_t i = 0; i < ARRAY_COUNT(directories); i++) {
        CHECK(disk_make_directories(&disk->disk, directories[i]) == ERR_OK);
    }
    for (uint32_t i = 0; i < image->count; i++) {
        const struct sim_image_file *file = &image->files[i];
        sim_script_overwrite(script, node, file->path, 0, file->data, file->size);
        sim_disk_set_identity(disk, file->path, file->identity); /* otherwise the node would detect a copy */
    }
    disk->counters = (struct sim_disk_counters){0};
}

void sim_image_begin(const struct sim_image *image, struct sim_script *script, uint64_t seed,
                     const struct server_config *config)
{
    sim_script_begin(script, seed, config, image->node_count);
    script->key_count = image->key_count;
    script->last_value = image->last_value;
    copy_history(&script->history, &image->history);
    struct sim_checker *checker = &script->cluster.checker;
    sim_checker_free(checker);
    sim_checker_copy(checker, &image->checker);
    checker->world = &script->world;
    checker->user = &script->cluster;
    for (unsigned i = 0; i < image->node_count; i++) {
        checker->nodes[i].running = false;
        load_disk(&image->disks[i], script, i);
    }
}

void sim_image_load(const struct sim_image *image, struct sim_script *script, unsigned node)
{
    sim_disk_wipe(&script->cluster.nodes[node].disk);
    load_disk(&image->disks[node], script, node);
    struct sim_checked_node *to = &script->cluster.checker.nodes[node];
    const struct sim_checked_node *from = &image->checker.nodes[node];
    to->last = from->last;
    to->seen_last = from->seen_last;
    to->durable_last = from->durable_last;
}

const struct sim_image_file *sim_image_find(const struct sim_image *image, unsigned node, const char *prefix)
{
    const struct sim_image_file *found = NULL;
    for (uint32_t i = 0; i < image->disks[node].count; i++) {
        const struct sim_image_file *file = &image->disks[node].files[i];
        if (strncmp(file->path, prefix, strlen(prefix)) == 0) found = file;
    }
    return found;
}
