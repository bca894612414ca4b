/*
 * sim_sweep_switch.c - interrupts a switch of WAL segments at each of its disk operations, by a power loss, a kill or
 * an I/O error.
 *
 * The node is alone, so no peer can make up for a loss, and it wouldn't start if it suspected one. The new segment is a
 * new file or a recycled one. In half of the cases, somebody deletes the spare before the node starts again.
 */
#include "base/mem.h"
#include "test/sim/faults/sim_files.h"
#include "test/sim/sweeps/sim_sweep.h"

/* Each such value needs a segment of its own. */
enum { VALUE_BYTES = 40000, KEYS = 4 };
/* What a power loss leaves of the unsynced writes is random, so each case runs several times. */
enum { ROUNDS = 4 };
enum interruption { POWER_LOSS, KILL, IO_ERROR, INTERRUPTION_COUNT };

struct spare_search {
    const struct sim_disk *disk;
    char path[SIM_PATH_BYTES]; /* empty if there is no spare */
};

static void match_spare(void *user, const char *path)
{
    struct spare_search *search = user;
    if (sim_files_is_spare(search->disk, path)) text_format(search->path, sizeof search->path, "%s", path);
}

static struct spare_search find_spare(const struct sim_disk *disk)
{
    struct spare_search search = {.disk = disk};
    sim_disk_each_file(disk, SIM_LOG_DIRECTORY, match_spare, &search);
    return search;
}

static void put_into_next_segment(struct sim_script *script, uint32_t key)
{
    sim_script_put(script, key, VALUE_BYTES);
    sim_script_run(script, TIME_NS_PER_S); /* the next spare is prepared */
}

static struct sim_node *prepare_switch(struct sim_script *script, uint64_t seed, bool recycles, struct sim_trace *trace)
{
    struct server_config config;
    sim_script_config(&config);
    sim_script_begin(script, seed, &config, 1);
    script->world.trace = trace;
    sim_script_start_all(script);
    sim_script_settle(script, true, 5 * TIME_NS_PER_S);
    for (uint32_t key = 0; key < KEYS; key++) {
        if (recycles && key == KEYS - 1) sim_script_snapshot(script, 0);
        put_into_next_segment(script, key);
    }

    struct sim_node *node = &script->cluster.nodes[0];
    struct spare_search spare = find_spare(&node->disk);
    bool is_recycled = strchr(spare.path, '-') != strrchr(spare.path, '-');
    if (spare.path[0] == '\0' || is_recycled != recycles) sim_script_fail(script, "the spare is \"%s\"", spare.path);
    return node;
}

static uint64_t switch_sweep_begin(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    uint64_t *operation_count = *out = mem_alloc_zero(sizeof *operation_count);
    text[0] = '\0';
    for (int recycles = 0; recycles <= 1 && text[0] == '\0'; recycles++) {
        struct sim_script script;
        const struct sim_node *node = prepare_switch(&script, 0, recycles, NULL);
        struct spare_search spare = find_spare(&node->disk);
        uint64_t before = node->disk.counters.operations;
        put_into_next_segment(&script, KEYS);

        if (!sim_files_segment_is_in_use(&node->disk, spare.path)) sim_script_fail(&script, "no segment was started");
        uint64_t count = node->disk.counters.operations - before;
        if (count > *operation_count) *operation_count = count;
        snprintf(text, text_bytes, "%s", script.text);
        sim_script_end(&script);
    }
    return text[0] == '\0' ? *operation_count * 2 * 2 * INTERRUPTION_COUNT * ROUNDS : 0;
}

static void switch_sweep_run(void *state, struct sim_sweep_case *one)
{
    static const char *const texts[INTERRUPTION_COUNT] = {"a power loss", "a kill", "an I/O error"};
    const uint64_t *operation_count = state;
    uint64_t operation = 1 + one->number % *operation_count, variant = one->number / *operation_count;
    bool recycles = variant % 2 == 0, deletes_spare = variant / 2 % 2 == 0;
    enum interruption interruption = (enum interruption)(variant / 4 % INTERRUPTION_COUNT);
    snprintf(one->what, sizeof one->what, "%s at operation %llu of a switch to a %s file%s", texts[interruption],
             (unsigned long long)operation, recycles ? "recycled" : "new",
             deletes_spare ? ", and the spare is deleted" : "");

    struct sim_script script;
    struct sim_node *node = prepare_switch(&script, variant / 4 / INTERRUPTION_COUNT, recycles, one->trace);
    struct sim_disk *disk = &node->disk;
    *(interruption == IO_ERROR ? &disk->fail_at : &disk->crash_at) = disk->counters.operations + operation;
    disk->fail_with = ERR_IO;
    node->may_fail = node->stay_down = true;
    node->crash_is_kill = interruption == KILL;
    put_into_next_segment(&script, KEYS);

    disk->fail_at = disk->crash_at = 0;
    sim_cluster_crash(&script.cluster, 0, false, 0);
    struct spare_search spare = find_spare(disk);
    if (deletes_spare && spare.path[0] != '\0') sim_disk_unlink(disk, spare.path);
    node->may_fail = node->stay_down = false;
    sim_cluster_start(&script.cluster, 0);
    sim_script_settle(&script, true, 5 * TIME_NS_PER_S);

    /* What the restart relies on must be durable, although a kill has lost nothing. */
    put_into_next_segment(&script, KEYS + 1);
    sim_cluster_crash(&script.cluster, 0, true, 0);
    sim_sweep_recovers(&script, one);
    sim_sweep_done(&script, one);
}

const struct sim_sweep sim_sweep_switch = {.name = "switch",
                                           .what = "a switch of segments is interrupted at each of its disk operations",
                                           .begin = switch_sweep_begin,
                                           .run = switch_sweep_run,
                                           .end = mem_free,
                                           .stride = 1};
