#include "search.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"

#define BATCH_WORLDS 65536u /* the threads synchronize after each batch */
#define CHUNK_WORLDS 32u    /* a thread claims this many at once */
#define SLOTS_MIN (1u << 21)
/* A link leads back from a world. It holds the number of the predecessor, and the position of the step. */
#define POSITION_BITS 24u

/* ---- the worlds of one depth, in the order of their numbers ---- */

struct level {
    struct buffer first; /* the ones that fit into memory */
    size_t taken_bytes;  /* of `first` */
    FILE *rest;
    uint64_t count;
};

static void need_file(bool succeeded)
{
    if (succeeded) return;
    fprintf(stderr,
            "coracle-explore: can't write the frontier to a temporary file: %s. Set TMPDIR to a directory with "
            "more free space, or raise --frontier-memory\n",
            strerror(errno));
    exit(1);
}

static FILE *temporary_file(void)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/coracle-frontier-XXXXXX", getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/var/tmp");
    int descriptor = mkstemp(path);
    need_file(descriptor >= 0 && unlink(path) == 0);
    FILE *file = fdopen(descriptor, "w+");
    need_file(file != NULL);
    return file;
}

/* Returns the number of bytes spilled to disk. */
static size_t level_add(struct level *level, struct bytes worlds, uint64_t memory_bytes)
{
    if (worlds.size == 0) return 0;
    if (level->rest == NULL && level->first.size + worlds.size <= memory_bytes) {
        buffer_append(&level->first, worlds.data, worlds.size);
        return 0;
    }
    if (level->rest == NULL) level->rest = temporary_file();
    need_file(fwrite(worlds.data, worlds.size, 1, level->rest) == 1);
    return worlds.size;
}

static void level_take(struct level *level, uint8_t *out, size_t bytes)
{
    size_t left = level->first.size - level->taken_bytes, from_memory = bytes < left ? bytes : left;
    if (from_memory > 0) memcpy(out, level->first.data + level->taken_bytes, from_memory);
    level->taken_bytes += from_memory;
    if (bytes > from_memory) need_file(fread(out + from_memory, bytes - from_memory, 1, level->rest) == 1);
}

static void level_free(struct level *level)
{
    buffer_free(&level->first);
    if (level->rest != NULL) fclose(level->rest);
    *level = (struct level){0};
}

/* ---- the hashes of the visited worlds. All threads add; the table grows while they wait ---- */

struct visited {
    _Atomic uint64_t *slots; /* 0 if free */
    uint64_t slot_count;     /* a power of two */
};

/* Returns true if the hash is new. */
static bool visit(const struct visited *visited, uint64_t hash)
{
    for (uint64_t at = hash;; at++) {
        _Atomic uint64_t *slot = &visited->slots[at & (visited->slot_count - 1)];
        uint64_t found = atomic_load_explicit(slot, memory_order_relaxed);
        if (found == 0 && atomic_compare_exchange_strong(slot, &found, hash)) return true;
        if (found == hash) return false;
    }
}

static void visited_grow(struct visited *visited)
{
    struct visited old = *visited;
    visited->slot_count = old.slot_count == 0 ? SLOTS_MIN : 2 * old.slot_count;
    size_t bytes = visited->slot_count * sizeof old.slots[0];
    void *memory = mem_alloc_aligned(2u << 20, bytes);
    madvise(memory, bytes, MADV_HUGEPAGE); /* only for speed */
    visited->slots = memset(memory, 0, bytes);
    for (uint64_t i = 0; i < old.slot_count; i++) {
        if (old.slots[i] != 0) visit(visited, old.slots[i]);
    }
    mem_free(old.slots);
}

/* ---- a batch of worlds, which the threads share ---- */

struct batch {
    const struct search_options *options;
    size_t world_bytes;
    struct visited visited;
    uint8_t *worlds;
    uint64_t first_number, count;
    _Atomic uint64_t next;
    atomic_bool has_violation;
};

/* A successor world whose slot in `visited` is being prefetched. */
struct candidate {
    uint64_t hash, link;
    struct world world;
};
#define CANDIDATES_MAX 32u

struct worker {
    pthread_t thread;
    struct batch *batch;
    struct explorer explorer;
    uint64_t link; /* for the next step */
    uint64_t steps;
    struct candidate candidates[CANDIDATES_MAX];
    uint32_t candidate_count;
    struct buffer worlds, links; /* of the new worlds */
    rule_set broken;
    uint64_t broken_link;
};

static void keep_new_candidates(struct worker *worker)
{
    for (uint32_t i = 0; i < worker->candidate_count; i++) {
        const struct candidate *candidate = &worker->candidates[i];
        if (!visit(&worker->batch->visited, candidate->hash)) continue;
        buffer_append(&worker->worlds, &candidate->world, worker->batch->world_bytes);
        buffer_append(&worker->links, &candidate->link, sizeof candidate->link);
    }
    worker->candidate_count = 0;
}

static uint64_t hash_of(const struct worker *worker, const struct world *world)
{
    uint64_t hash = world_hash(&worker->explorer, world, worker->batch->options->symmetric);
    return hash == 0 ? 1 : hash;
}

static void search_on_step(void *user, const struct step *step)
{
    struct worker *worker = user;
    struct batch *batch = worker->batch;
    uint64_t link = worker->link++;
    worker->steps++;
    if ((step->broken & batch->options->rules) != 0 && worker->broken == 0) {
        worker->broken = step->broken & batch->options->rules;
        worker->broken_link = link;
        batch->has_violation = true;
    }
    if (step->is_last) return;
    struct candidate *candidate = &worker->candidates[worker->candidate_count++];
    candidate->hash = hash_of(worker, &step->world);
    __builtin_prefetch(&batch->visited.slots[candidate->hash & (batch->visited.slot_count - 1)]);
    candidate->link = link;
    memcpy(&candidate->world, &step->world, offsetof(struct world, messages) + EXPLORE_MESSAGES_MAX * sizeof(uint32_t));
    if (worker->candidate_count == CANDIDATES_MAX) keep_new_candidates(worker);
}

/* Expands worlds of the batch until none is left, or until this thread has used its part of the free slots. */
static void *work(void *argument)
{
    struct worker *worker = argument;
    struct batch *batch = worker->batch;
    uint64_t quota = batch->visited.slot_count / 16 / batch->options->threads;
    struct world world = {0};
    while (worker->links.size / sizeof(uint64_t) < quota && !batch->has_violation) {
        uint64_t first = atomic_fetch_add(&batch->next, CHUNK_WORLDS);
        if (first >= batch->count) break;
        for (uint64_t i = first; i < first + CHUNK_WORLDS && i < batch->count; i++) {
            memcpy(&world, batch->worlds + i * batch->world_bytes, batch->world_bytes);
            worker->link = (batch->first_number + i) << POSITION_BITS;
            world_expand(&worker->explorer, &world);
        }
    }
    keep_new_candidates(worker);
    return NULL;
}

/* ---- level by level ---- */

struct run {
    struct batch batch;
    struct worker *workers;
    struct level next;
    struct buffer links; /* of all worlds, by their numbers */
    struct search_report *report;
    double began_s, reported_s;
};

static double clock_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void find_path(struct run *run, const struct worker *worker)
{
    uint64_t link = worker->broken_link;
    run->report->broken = worker->broken;
    for (uint32_t at = run->report->depth + 1; at-- > 0;) {
        run->report->path[at] = link & ((1u << POSITION_BITS) - 1);
        memcpy(&link, run->links.data + (link >> POSITION_BITS) * sizeof link, sizeof link);
    }
}

static void collect(struct run *run, struct worker *worker)
{
    struct search_report *report = run->report;
    /* The other half of the budget is for the level that is being read. */
    report->spilled_bytes +=
        level_add(&run->next, buffer_bytes(&worker->worlds), run->batch.options->frontier_bytes / 2);
    if (worker->links.size > 0) buffer_append(&run->links, worker->links.data, worker->links.size);
    run->next.count += worker->links.size / sizeof(uint64_t);
    report->states = run->links.size / sizeof(uint64_t);
    report->steps += worker->steps;
    worker->steps = 0;
    buffer_clear(&worker->worlds);
    buffer_clear(&worker->links);
    if (worker->broken != 0) find_path(run, worker);
}

/* Returns false if the search is over. */
static bool expand_batch(struct run *run)
{
    struct batch *batch = &run->batch;
    const struct search_options *options = batch->options;
    struct search_report *report = run->report;
    for (batch->next = 0; batch->next < batch->count && report->broken == 0;) {
        if (report->states > batch->visited.slot_count / 8 * 5) visited_grow(&batch->visited);
        for (uint32_t i = 0; i < options->threads; i++) {
            CHECK(pthread_create(&run->workers[i].thread, NULL, work, &run->workers[i]) == 0);
        }
        for (uint32_t i = 0; i < options->threads; i++) pthread_join(run->workers[i].thread, NULL);
        for (uint32_t i = 0; i < options->threads; i++) collect(run, &run->workers[i]);
    }
    if (options->progress != NULL && clock_s() >= run->reported_s + 10) {
        run->reported_s = clock_s();
        fprintf(options->progress, "  after %.0f s: %" PRIu64 " states, %u steps deep, %" PRIu64 " in the frontier\n",
                run->reported_s - run->began_s, report->states, report->depth,
                report->states - batch->first_number - batch->count);
    }
    return report->broken == 0 && (options->states_max == 0 || report->states <= options->states_max);
}

/* Returns false if the search is over. */
static bool expand_level(struct run *run)
{
    struct batch *batch = &run->batch;
    struct level level = run->next;
    run->next = (struct level){0};
    if (level.rest != NULL) need_file(fseek(level.rest, 0, SEEK_SET) == 0);
    bool continues = true;
    for (uint64_t left = level.count; left > 0 && continues; left -= batch->count) {
        batch->first_number += batch->count;
        batch->count = left < BATCH_WORLDS ? left : BATCH_WORLDS;
        level_take(&level, batch->worlds, batch->count * batch->world_bytes);
        continues = expand_batch(run);
    }
    level_free(&level);
    run->report->is_complete = continues && run->next.count == 0;
    return continues && run->next.count > 0;
}

void search(const struct bounds *bounds, struct catalog *catalog, const struct search_options *options,
            struct search_report *out)
{
    *out = (struct search_report){0};
    struct run run = {.batch = {.options = options, .world_bytes = world_bytes(bounds)}, .report = out};
    run.began_s = run.reported_s = clock_s();
    run.batch.worlds = mem_alloc(BATCH_WORLDS * run.batch.world_bytes);
    visited_grow(&run.batch.visited);
    run.workers = mem_alloc_zero(options->threads * sizeof run.workers[0]);
    for (uint32_t i = 0; i < options->threads; i++) {
        struct worker *worker = &run.workers[i];
        worker->batch = &run.batch;
        worker->explorer = (struct explorer){bounds, catalog, catalog_reader_new(catalog), search_on_step, worker};
    }

    struct step first;
    world_begin(&run.workers[0].explorer, &first);
    search_on_step(&run.workers[0], &first);
    keep_new_candidates(&run.workers[0]);
    collect(&run, &run.workers[0]);
    out->steps = 0;
    while (expand_level(&run) && ++out->depth < SEARCH_DEPTH_MAX) continue;
    out->seconds = clock_s() - run.began_s;

    for (uint32_t i = 0; i < options->threads; i++) {
        catalog_reader_free(run.workers[i].explorer.reader);
        buffer_free(&run.workers[i].worlds);
        buffer_free(&run.workers[i].links);
    }
    mem_free(run.workers);
    mem_free(run.batch.worlds);
    mem_free(run.batch.visited.slots);
    level_free(&run.next);
    buffer_free(&run.links);
}
