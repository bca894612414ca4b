/*
 * sim_sweep_torn.c - cuts the power while the last batch of the log is written: after any byte, or with any subset of
 * its sectors written.
 *
 * Two images are taken, before and after one write of a key. Parts of what the write changed in a node's log are
 * applied to the disk as it was before.
 */
#include "base/check.h"
#include "base/mem.h"
#include "replog/log/wal_format.h"
#include "test/sim/sweeps/sim_sweep.h"

enum { NODES = 3, SECTORS_MAX = 64, WRITES_MAX = 128, WRITES_PER_SNAPSHOT = 24, SEEDS_MAX = 16 };

/* A log sector that the last write changed. */
struct changed {
    const char *path; /* owned by the image */
    uint64_t offset;
    const uint8_t *data;
};

struct torn {
    struct server_config config;
    struct sim_image before, after;
    struct changed sectors[NODES][SECTORS_MAX];
    unsigned sector_count; /* the same on all nodes */
    unsigned leader;
    bool all;     /* all nodes lose power at once */
    bool subsets; /* writes a subset of the sectors instead of the first bytes */
};

static const struct sim_image_file *file_of(const struct sim_image *image, unsigned node, const char *path)
{
    for (uint32_t i = 0; i < image->disks[node].count; i++) {
        if (strcmp(image->disks[node].files[i].path, path) == 0) return &image->disks[node].files[i];
    }
    return NULL;
}

/* Finds the sectors that the write changed in existing segments. */
static unsigned find_changes(struct torn *torn, unsigned node)
{
    unsigned count = 0;
    for (uint32_t i = 0; i < torn->after.disks[node].count; i++) {
        const struct sim_image_file *after = &torn->after.disks[node].files[i];
        const struct sim_image_file *before = file_of(&torn->before, node, after->path);
        if (before == NULL || strncmp(after->path, "/data/log/log-", 14) != 0) continue;
        size_t size = before->size < after->size ? before->size : after->size;
        for (size_t at = 0; at + SIM_SECTOR_BYTES <= size; at += SIM_SECTOR_BYTES) {
            if (memcmp(before->data + at, after->data + at, SIM_SECTOR_BYTES) == 0) continue;
            if (count < SECTORS_MAX) torn->sectors[node][count] = (struct changed){before->path, at, after->data + at};
            count++;
        }
    }
    return count;
}

/* The kind of write that the sweep tears. */
struct last_write {
    bool begins_segment;
    bool in_used_file; /* the segment file is recycled */
};

static bool is_as_wanted(const struct torn *torn, struct last_write want)
{
    const struct changed *first = &torn->sectors[0][0];
    struct wal_file file;
    CHECK(wal_segment_name_parse(strrchr(first->path, '/') + 1, &file));
    return (first->offset == 0) == want.begins_segment && (file.number != file.created_as) == want.in_used_file;
}

static bool run_script(struct torn *torn, struct last_write want, uint64_t seed, struct sim_script *script)
{
    sim_script_begin(script, seed, &torn->config, NODES);
    sim_script_start_all(script);
    if (!sim_script_settle(script, true, 10 * TIME_NS_PER_S))
        return sim_script_fail(script, "the cluster didn't bootstrap");
    for (uint32_t key = 0; key < 6; key++) {
        if (!sim_script_put(script, key, 100)) return sim_script_fail(script, "a put failed");
    }
    if (!sim_script_delete(script, 2)) return sim_script_fail(script, "a delete failed");
    bool done = false;
    for (unsigned i = 1; i <= WRITES_MAX && !done; i++) {
        for (unsigned node = 0; node < NODES && want.in_used_file && i % WRITES_PER_SNAPSHOT == 0; node++) {
            if (!sim_script_snapshot(script, node)) return sim_script_fail(script, "no snapshot");
        }
        if (!sim_script_settle(script, true, 10 * TIME_NS_PER_S)) return sim_script_fail(script, "no agreement");
        sim_script_run(script, TIME_NS_PER_S); /* a spare may still be written */
        sim_image_free(&torn->before);
        sim_image_free(&torn->after);
        sim_image_take(&torn->before, script);
        if (!sim_script_put(script, 6, want.begins_segment ? 6000 : 2700))
            return sim_script_fail(script, "a put failed");
        if (!sim_script_settle(script, true, 10 * TIME_NS_PER_S)) return sim_script_fail(script, "no agreement");
        sim_script_run(script, TIME_NS_PER_S);
        sim_image_take(&torn->after, script);
        torn->sector_count = find_changes(torn, 0);
        done = is_as_wanted(torn, want);
    }
    torn->leader = sim_cluster_leader(&script->cluster);
    if (torn->leader >= NODES || torn->sector_count < 4 || torn->sector_count > SECTORS_MAX) {
        return sim_script_fail(script, "the last write changed %u sectors", torn->sector_count);
    }
    if (!done) return sim_script_fail(script, "no write had the required position in its segment");
    return true;
}

/* Returns true if the last write has changed as many sectors on each node. That depends on timing, because each node
   divides its entries into batches by itself. */
static bool logs_are_alike(struct torn *torn)
{
    for (unsigned node = 1; node < NODES; node++) {
        if (find_changes(torn, node) != torn->sector_count) return false;
    }
    return true;
}

static uint64_t sweep_begin(bool all, bool subsets, struct last_write want, void **out, char *text, size_t text_bytes)
{
    struct torn *torn = mem_alloc_zero(sizeof *torn);
    *out = torn;
    torn->all = all;
    torn->subsets = subsets;
    sim_script_config(&torn->config);
    for (uint64_t seed = 1;; seed++) {
        struct sim_script script;
        bool good = run_script(torn, want, seed, &script), is_alike = good && logs_are_alike(torn);
        if (good && !is_alike && seed == SEEDS_MAX) good = sim_script_fail(&script, "the logs differ");
        snprintf(text, text_bytes, "%s", script.text);
        sim_script_end(&script);
        if (!good) return 0;
        if (is_alike) break;
    }
    if (subsets) return (UINT64_C(1) << torn->sector_count) * NODES;
    uint64_t cuts = (uint64_t)torn->sector_count * SIM_SECTOR_BYTES;
    return all ? cuts : cuts * NODES;
}

static uint64_t begin_one(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(false, false, (struct last_write){0}, out, text, text_bytes);
}

static uint64_t begin_all(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(true, false, (struct last_write){0}, out, text, text_bytes);
}

static uint64_t begin_sectors(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(true, true, (struct last_write){0}, out, text, text_bytes);
}

static uint64_t begin_segment(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(true, false, (struct last_write){.begins_segment = true}, out, text, text_bytes);
}

static uint64_t begin_used(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(true, false, (struct last_write){.in_used_file = true}, out, text, text_bytes);
}

static uint64_t begin_used_segment(bool full, void **out, char *text, size_t text_bytes)
{
    (void)full;
    return sweep_begin(true, false, (struct last_write){.begins_segment = true, .in_used_file = true}, out, text,
                       text_bytes);
}

/* Restores the node's disk from before the write, then applies the first `bytes` bytes of the write, or a subset of its
   sectors. */
static void tear(const struct torn *torn, struct sim_script *script, unsigned node, uint64_t bytes, uint64_t subset)
{
    sim_image_load(&torn->before, script, node);
    for (unsigned i = 0; i < torn->sector_count; i++) {
        const struct changed *sector = &torn->sectors[node][i];
        uint64_t begins = (uint64_t)i * SIM_SECTOR_BYTES;
        uint64_t part = torn->subsets ? (subset >> i & 1) * SIM_SECTOR_BYTES : bytes <= begins ? 0 : bytes - begins;
        if (part > SIM_SECTOR_BYTES) part = SIM_SECTOR_BYTES;
        if (part > 0) sim_script_overwrite(script, node, sector->path, sector->offset, sector->data, (size_t)part);
    }

    /* A new segment is listed after its header is written, and before its first batch is. */
    if (torn->sectors[node][0].offset == 0 && bytes > SIM_SECTOR_BYTES) {
        const struct sim_image_file *metadata = file_of(&torn->after, node, "/data/log/metadata");
        sim_script_overwrite(script, node, metadata->path, 0, metadata->data, metadata->size);
    }
}

/* Records the last write without its response, because no node has all of it. */
static void forget_response(struct sim_script *script, const struct torn *torn)
{
    for (uint32_t i = torn->before.history.count; i < torn->after.history.count; i++) {
        struct sim_operation operation = torn->after.history.operations[i];
        uint32_t number = sim_history_send(&script->history, operation.kind, operation.client, operation.key,
                                           operation.value, operation.sent_time);
        CHECK(number == i);
    }
    script->key_count = torn->after.key_count;
    script->last_value = torn->after.last_value;
}

static void run(void *state, struct sim_sweep_case *one)
{
    const struct torn *torn = state;
    uint64_t cuts = torn->subsets ? UINT64_C(1) << torn->sector_count : (uint64_t)torn->sector_count * SIM_SECTOR_BYTES;
    uint64_t position = one->number % cuts;
    unsigned node = (unsigned)(one->number / cuts);
    struct sim_script script;
    /* With subsets, each node gets a different one, except in the first round, when all get the same. */
    if (torn->all) {
        sim_image_begin(&torn->before, &script, one->number + 2, &torn->config);
        forget_response(&script, torn);
        for (unsigned i = 0; i < NODES; i++) {
            uint64_t own = (position + (torn->subsets ? node * (i + 1) * 37 : 0)) % cuts;
            tear(torn, &script, i, own, own);
        }
        snprintf(one->what, sizeof one->what, "on all nodes, %llu of %llu %s of the last batch",
                 (unsigned long long)position, (unsigned long long)cuts,
                 torn->subsets ? "subsets of sectors" : "bytes");
    } else {
        sim_image_begin(&torn->after, &script, one->number + 2, &torn->config);
        tear(torn, &script, node, position, position);
        snprintf(one->what, sizeof one->what, "on node-%u, %s, %llu of %llu bytes of the last batch", node + 1,
                 node == torn->leader ? "the leader" : "a follower", (unsigned long long)position,
                 (unsigned long long)cuts);
    }
    script.world.trace = one->trace;
    sim_sweep_recovers(&script, one);
    sim_sweep_done(&script, one);
}

static void end(void *state)
{
    struct torn *torn = state;
    sim_image_free(&torn->before);
    sim_image_free(&torn->after);
    mem_free(torn);
}

const struct sim_sweep sim_sweep_torn_one = {.name = "torn-one",
                                             .what = "every byte of the last batch, torn on one node",
                                             .begin = begin_one,
                                             .run = run,
                                             .end = end,
                                             .stride = 7};
const struct sim_sweep sim_sweep_torn_all = {.name = "torn-all",
                                             .what = "every byte of the last batch, torn on all nodes",
                                             .begin = begin_all,
                                             .run = run,
                                             .end = end,
                                             .stride = 3};
const struct sim_sweep sim_sweep_torn_sectors = {.name = "torn-sectors",
                                                 .what = "every subset of the last batch's sectors",
                                                 .begin = begin_sectors,
                                                 .run = run,
                                                 .end = end,
                                                 .stride = 1};
const struct sim_sweep sim_sweep_torn_segment = {.name = "torn-segment",
                                                 .what =
                                                     "every byte of a batch that begins a segment, torn on all nodes",
                                                 .begin = begin_segment,
                                                 .run = run,
                                                 .end = end,
                                                 .stride = 7};
const struct sim_sweep sim_sweep_torn_used = {.name = "torn-used",
                                              .what = "like torn-all, in a recycled segment file",
                                              .begin = begin_used,
                                              .run = run,
                                              .end = end,
                                              .stride = 3};
const struct sim_sweep sim_sweep_torn_used_segment = {.name = "torn-used-segment",
                                                      .what = "like torn-segment, in a recycled segment file",
                                                      .begin = begin_used_segment,
                                                      .run = run,
                                                      .end = end,
                                                      .stride = 7};
