/*
 * sim_sweep_fork.c - interrupts a fork at each of its disk operations, by a power loss, a kill or an I/O error.
 *
 * Two of three members are lost, and the third starts with --force-new-cluster. After the fault it starts again, with
 * or without the flag. It must then either be a complete fork, or still be able to become one. In the end it has forked
 * once, has all data, and its revision has jumped.
 */
#include "base/mem.h"
#include "test/sim/sweeps/sim_sweep.h"

enum { NODES = 3, KEYS = 6 };
/* What a power loss leaves of the unsynced writes is random, so each case runs several times. */
enum { ROUNDS = 4 };
enum interruption { POWER_LOSS, KILL, IO_ERROR, INTERRUPTION_COUNT };

static struct sim_node *lose_quorum(struct sim_script *script, uint64_t seed, struct sim_trace *trace)
{
    struct server_config config;
    sim_script_config(&config);
    sim_script_begin(script, seed, &config, NODES);
    script->world.trace = trace;
    sim_script_start_all(script);
    sim_script_settle(script, true, 5 * TIME_NS_PER_S);
    for (uint32_t key = 0; key < KEYS; key++) {
        sim_script_put(script, key, 100);
        if (key == KEYS / 2 && seed % 2 == 0) sim_script_snapshot(script, 0);
    }
    sim_script_settle(script, true, 5 * TIME_NS_PER_S);

    for (unsigned i = 0; i < NODES; i++) {
        script->cluster.nodes[i].stay_down = true;
        sim_cluster_crash(&script->cluster, i, true, 0);
    }
    script->cluster.checker.only_observes = true;
    script->cluster.nodes[0].may_fork = true;
    return &script->cluster.nodes[0];
}

static void restart_survivor(struct sim_script *script, bool has_flag)
{
    sim_cluster_crash(&script->cluster, 0, true, 0);
    script->cluster.nodes[0].has_force_flag = has_flag;
    sim_cluster_start(&script->cluster, 0);
    script->cluster.nodes[0].stay_down = true;
    sim_script_run(script, TIME_NS_PER_S);
}

static void check_fork_serves(struct sim_script *script)
{
    sim_script_use_node(script, 0, true);
    if (!sim_script_put(script, KEYS, 100)) sim_script_fail(script, "the fork accepts no write");
    if (script->history.operations[script->operation].revision < 1000 * KEYS)
        sim_script_fail(script, "the revision hasn't jumped");

    restart_survivor(script, true); /* sim_forks.h checks that it doesn't fork again */
    sim_script_check(script);
}

static uint64_t fork_sweep_begin(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    uint64_t *operation_count = *out = mem_alloc_zero(sizeof *operation_count);
    struct sim_script script;
    const struct sim_node *node = lose_quorum(&script, 0, NULL);
    uint64_t before = node->disk.counters.operations;
    restart_survivor(&script, true);
    *operation_count = node->disk.counters.operations - before;
    check_fork_serves(&script);
    snprintf(text, text_bytes, "%s", script.text);
    sim_script_end(&script);
    return text[0] == 0 ? *operation_count * INTERRUPTION_COUNT * 2 * ROUNDS : 0;
}

static void fork_sweep_run(void *state, struct sim_sweep_case *one)
{
    static const char *const texts[INTERRUPTION_COUNT] = {"a power loss", "a kill", "an I/O error"};
    const uint64_t *operation_count = state;
    uint64_t operation = 1 + one->number % *operation_count, variant = one->number / *operation_count;
    bool keeps_flag = variant % 2 == 0;
    enum interruption interruption = (enum interruption)(variant / 2 % INTERRUPTION_COUNT);
    snprintf(one->what, sizeof one->what, "%s at operation %llu of a fork, and a start %s the flag",
             texts[interruption], (unsigned long long)operation, keeps_flag ? "with" : "without");

    struct sim_script script;
    struct sim_node *node = lose_quorum(&script, variant / 2 / INTERRUPTION_COUNT, one->trace);
    struct sim_disk *disk = &node->disk;
    *(interruption == IO_ERROR ? &disk->fail_at : &disk->crash_at) = disk->counters.operations + operation;
    disk->fail_with = ERR_IO;
    node->may_fail = true;
    node->crash_is_kill = interruption == KILL;
    restart_survivor(&script, true);

    restart_survivor(&script, keeps_flag);
    if (!keeps_flag && script.cluster.forked == NULL) restart_survivor(&script, true);
    check_fork_serves(&script);
    sim_sweep_done(&script, one);
}

const struct sim_sweep sim_sweep_fork = {.name = "fork",
                                         .what = "a fork is interrupted at each of its disk operations",
                                         .begin = fork_sweep_begin,
                                         .run = fork_sweep_run,
                                         .end = mem_free,
                                         .stride = 5};
