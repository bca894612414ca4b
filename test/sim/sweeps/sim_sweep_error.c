/*
 * sim_sweep_error.c - injects an I/O error, a power loss or a process kill at each disk operation of a run.
 *
 * The script bootstraps three nodes, writes, creates snapshots, restarts the target node gracefully and after a power
 * loss, and keeps it down until it needs a snapshot. The fault hits the target's k-th operation. The script continues
 * regardless, and skips steps that are impossible.
 *
 * A failed write or sync must make the process exit with a message that names the file, as do other errors that it
 * can't work around. The node then restarts, and must converge with the others.
 */
#include "base/check.h"
#include "base/mem.h"
#include "test/sim/sweeps/sim_sweep.h"

enum { NODES = 3 };

enum mode { FAIL_WRITE, FAIL_READ, CRASH_ONE, CRASH_ALL, KILL_ONE, MODE_COUNT };

struct errors {
    struct server_config config;
    enum mode mode;
    uint64_t counts[NODES]; /* number of operations of each node */
    uint64_t count;
};

/* The known facts about the operation that failed. */
struct failure {
    struct sim_script *script;
    unsigned count;
    bool reads;
    char operation[32];
    char path[256];
};

static void failing(void *user, unsigned node, const char *operation, const char *path, bool reads)
{
    struct failure *failure = user;
    failure->count++;
    failure->reads = reads;
    snprintf(failure->operation, sizeof failure->operation, "%s", operation);
    snprintf(failure->path, sizeof failure->path, "%s", path);
    /* Data that can't be read counts as corrupt. */
    if (reads) sim_checker_corrupt(&failure->script->cluster.checker, node, 1, true);
}

static const struct sim_disk_hooks disk_hooks = {.failing = failing};

/* ---- the script ---- */

static void put_some(struct sim_script *script, uint32_t first, uint32_t count, size_t value_bytes)
{
    for (uint32_t key = first; key < first + count; key++) sim_script_put(script, key, value_bytes);
}

static void run_script(struct sim_script *script, unsigned target)
{
    struct sim_cluster *cluster = &script->cluster;
    unsigned other = (target + 1) % NODES;
    sim_script_start_all(script);
    sim_script_settle(script, true, 5 * TIME_NS_PER_S);
    put_some(script, 0, 6, 100);
    sim_script_delete(script, 2);
    sim_script_snapshot(script, target);
    sim_script_use_node(script, other, false);
    put_some(script, 4, 4, 3000);
    sim_cluster_stop(cluster, target, 300 * TIME_NS_PER_MS);
    sim_script_run(script, TIME_NS_PER_S);
    put_some(script, 0, 2, 100);
    sim_cluster_crash(cluster, target, true, 200 * TIME_NS_PER_MS);
    sim_script_run(script, TIME_NS_PER_S);
    put_some(script, 3, 2, 100);
    /* The node stays down until the others have compacted the entries that it needs. */
    sim_cluster_crash(cluster, target, false, 2 * TIME_NS_PER_S);
    sim_script_use_node(script, other, false);
    put_some(script, 6, 4, 9000);
    for (unsigned i = 0; i < NODES; i++) {
        if (i != target) sim_script_snapshot(script, i);
    }
    sim_script_use_node(script, other, false);
    put_some(script, 8, 2, 100);
    sim_script_run(script, TIME_NS_PER_S);
    sim_script_settle(script, true, 5 * TIME_NS_PER_S);
    put_some(script, 1, 3, 2000);
    sim_script_snapshot(script, target);
    sim_script_use_node(script, other, false);
    put_some(script, 5, 2, 100);
}

static void begin_script(const struct errors *errors, struct sim_script *script, unsigned target)
{
    sim_script_begin(script, target + 1, &errors->config, NODES);
}

static uint64_t sweep_begin(enum mode mode, void **out, char *text, size_t text_bytes)
{
    struct errors *errors = mem_alloc_zero(sizeof *errors);
    *out = errors;
    errors->mode = mode;
    sim_script_config(&errors->config);
    for (unsigned target = 0; target < NODES; target++) {
        struct sim_script script;
        begin_script(errors, &script, target);
        run_script(&script, target);
        const struct sim_disk_counters *counters = &script.cluster.nodes[target].disk.counters;
        errors->counts[target] = mode == FAIL_READ ? counters->reads : counters->operations;
        errors->count += errors->counts[target];
        struct sim_sweep_case one = {0};
        sim_sweep_recovers(&script, &one);
        bool installed = false;
        for (uint32_t i = 0; i < script.cluster.node_count; i++) {
            struct replog_status status;
            installed |= sim_cluster_status(&script.cluster, i, &status) && status.raft.first_index > 10;
        }
        if (!installed) sim_script_fail(&script, "no log was compacted after a snapshot");
        snprintf(text, text_bytes, "%s", script.text);
        sim_script_end(&script);
        if (text[0] != 0) return 0;
    }
    return errors->count;
}

static uint64_t begin_write_errors(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(FAIL_WRITE, out, text, text_bytes);
}

static uint64_t begin_read_errors(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(FAIL_READ, out, text, text_bytes);
}

static uint64_t begin_crash_one(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(CRASH_ONE, out, text, text_bytes);
}

static uint64_t begin_crash_all(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(CRASH_ALL, out, text, text_bytes);
}

static uint64_t begin_kill(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(KILL_ONE, out, text, text_bytes);
}

static void end(void *state)
{
    mem_free(state);
}

/* ---- cases ---- */

static bool is_write_or_sync(const char *operation)
{
    return strcmp(operation, "write") == 0 || strcmp(operation, "fdatasync") == 0 || strcmp(operation, "fsync") == 0;
}

static void check_exit(struct sim_script *script, unsigned target, const struct failure *failure)
{
    if (failure->count == 0) return;
    const char *said = script->end_text[target];
    if (script->ended[target] > 1) {
        sim_script_fail(script, "node-%u exited %u times after one failure, last with: %s", target + 1,
                        script->ended[target], said);
    }
    if (script->ended[target] == 0) {
        if (is_write_or_sync(failure->operation))
            sim_script_fail(script, "node-%u kept running after a failed write or sync", target + 1);
        return;
    }
    if (strstr(said, failure->path) == NULL) {
        sim_script_fail(script, "node-%u exited without naming the file: %s", target + 1, said);
    }
}

static void run(void *state, struct sim_sweep_case *one)
{
    static const char *const texts[MODE_COUNT] = {"fails", "fails", "is the last before the power fails",
                                                  "is the last before the power of all nodes fails",
                                                  "is the last before the process is killed; later the power fails"};
    const struct errors *errors = state;
    uint64_t number = one->number;
    unsigned target = 0;
    while (number >= errors->counts[target]) number -= errors->counts[target++];
    struct sim_script script;
    begin_script(errors, &script, target);
    script.world.trace = one->trace;
    struct sim_node *node = &script.cluster.nodes[target];
    struct failure failure = {.script = &script};
    node->disk.hooks = &disk_hooks;
    node->disk.hooks_user = &failure;
    node->disk.fail_with = ERR_IO;
    node->may_fail = true;
    node->end_cuts_power = number % 2 == 1;
    switch (errors->mode) {
    case FAIL_WRITE:
        sim_script_fail_at(&script, target, number + 1, false);
        break;
    case FAIL_READ:
        sim_script_fail_at(&script, target, number + 1, true);
        break;
    case KILL_ONE:
        /* The power fails soon after the restart. By then, everything that the node relies on must be durable, though
           the kill itself lost nothing. */
        node->crash_is_kill = true;
        script.cut_after_kill = (time_ns)(number % 7) * 50 * TIME_NS_PER_MS + TIME_NS_PER_MS;
        sim_script_crash_at(&script, target, number + 1, false);
        break;
    default:
        sim_script_crash_at(&script, target, number + 1, errors->mode == CRASH_ALL);
        break;
    }
    run_script(&script, target);
    if (errors->mode == KILL_ONE) sim_script_run(&script, 3 * TIME_NS_PER_S); /* the power may still have to fail */
    node->disk.hooks = NULL;
    snprintf(one->what, sizeof one->what, "operation %llu of node-%u%s%s%s%s %s", (unsigned long long)number + 1,
             target + 1, failure.count > 0 ? ", " : "", failure.operation, failure.count > 0 ? " of " : "",
             failure.path, texts[errors->mode]);
    sim_sweep_recovers(&script, one);
    if (errors->mode == FAIL_WRITE || errors->mode == FAIL_READ) check_exit(&script, target, &failure);
    one->halted = script.ended[target] > 0;
    sim_sweep_done(&script, one);
}

#define SWEEP(variable, label, text, first, step)                                                                      \
    const struct sim_sweep variable = {                                                                                \
        .name = label, .what = text, .begin = first, .run = run, .end = end, .stride = step}

SWEEP(sim_sweep_error_write, "error-write", "each write, sync, rename, … of a run fails once", begin_write_errors, 3);
SWEEP(sim_sweep_error_read, "error-read", "each read, open, … of a run fails once", begin_read_errors, 3);
SWEEP(sim_sweep_kill, "kill-one", "a process is killed at each disk operation, and loses power after its restart",
      begin_kill, 3);
SWEEP(sim_sweep_crash_one, "crash-one", "a node loses power at each of its disk operations", begin_crash_one, 3);
SWEEP(sim_sweep_crash_all, "crash-all", "all nodes lose power at each disk operation of one node", begin_crash_all, 3);
