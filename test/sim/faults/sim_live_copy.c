#include "test/sim/faults/sim_live_copy.h"

#include "base/check.h"
#include "base/mem.h"

#define PART_BYTES_MAX (512u * 1024)
/* The longest time between two parts. */
#define WAIT_NS_MAX (300 * TIME_NS_PER_MS)

static struct sim_node *source_of(const struct sim_live_copy *live_copy)
{
    return &live_copy->cluster->nodes[live_copy->node];
}

void sim_live_copy_stop(struct sim_live_copy *live_copy)
{
    source_of(live_copy)->disk.copied = false;
    while (live_copy->path_count > 0) mem_free(live_copy->paths[--live_copy->path_count]);
    sim_world_cancel(live_copy->cluster->world, &live_copy->next);
}

/* Copies the next part. Returns false if the file has no more. */
static bool copy_part(struct sim_live_copy *live_copy)
{
    struct sim_disk *to = &live_copy->cluster->clones[live_copy->node].disk;
    /* Small parts are as likely as large ones, so that the log often grows between two parts. */
    uint64_t size = (uint64_t)sim_up_to(&live_copy->random, PART_BYTES_MAX) / SIM_SECTOR_BYTES + 1;
    size *= SIM_SECTOR_BYTES; /* the device writes whole sectors */
    const char *path = live_copy->paths[live_copy->path_count - 1];
    bool more = sim_disk_copy_part(to, &source_of(live_copy)->disk, path, live_copy->offset, size);
    live_copy->offset += size;
    return more;
}

static void on_copy_step(struct sim_event *event)
{
    struct sim_live_copy *live_copy = CONTAINER_OF(event, struct sim_live_copy, next);
    const struct sim_node *source = source_of(live_copy);
    bool vanished = sim_disk_find(&source->disk, live_copy->paths[live_copy->path_count - 1]) == NULL;
    if (source->state != SIM_NODE_UP || source->starts != live_copy->starts || (vanished && live_copy->disk_was_full)) {
        sim_live_copy_stop(live_copy);
        live_copy->ended(live_copy, false);
        return;
    }
    if (!copy_part(live_copy)) {
        mem_free(live_copy->paths[--live_copy->path_count]);
        live_copy->offset = 0;
    }
    if (live_copy->path_count > 0) {
        struct sim_world *world = live_copy->cluster->world;
        sim_world_schedule(world, event, world->now + sim_up_to(&live_copy->random, WAIT_NS_MAX));
        return;
    }
    sim_live_copy_stop(live_copy);
    sim_disk_sync_all(&live_copy->cluster->clones[live_copy->node].disk); /* checks read only what is durable */
    live_copy->ended(live_copy, true);
}

/* Inserts the file at a random position in the list. */
static void add_file(void *user, const char *path)
{
    struct sim_live_copy *live_copy = user;
    if (live_copy->path_count == SIM_LIVE_COPY_FILES_MAX) return;
    uint64_t index = random_below(&live_copy->random, live_copy->path_count + 1);
    live_copy->paths[live_copy->path_count++] = live_copy->paths[index];
    live_copy->paths[index] = mem_copy_string(path);
}

void sim_live_copy_init(struct sim_live_copy *live_copy, struct sim_cluster *cluster, sim_live_copy_ended *ended)
{
    *live_copy = (struct sim_live_copy){.cluster = cluster, .ended = ended};
    live_copy->next = (struct sim_event){.run = on_copy_step, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    sim_world_random(cluster->world, "copier", 0, &live_copy->random);
}

void sim_live_copy_begin(struct sim_live_copy *live_copy, unsigned node)
{
    struct sim_cluster *cluster = live_copy->cluster;
    struct sim_node *source = &cluster->nodes[node], *copy = &cluster->clones[node];
    CHECK(source->state == SIM_NODE_UP && copy->state == SIM_NODE_DOWN && live_copy->path_count == 0);
    sim_world_note(cluster->world, node, "is copied in chunks");
    live_copy->node = node;
    live_copy->starts = source->starts;
    live_copy->offset = 0;
    live_copy->disk_was_full = source->disk.capacity_bytes != 0;
    source->disk.copied = true;
    sim_disk_wipe(&copy->disk);
    sim_disk_each_file(&source->disk, "/data/", add_file, live_copy);
    sim_world_schedule(cluster->world, &live_copy->next, cluster->world->now);
}
