#include "test/sim/faults/sim_live_copy.h"

#include "base/check.h"
#include "base/mem.h"

#define PART_BYTES_MAX (512u * 1024)
/* The longest time between two parts. */
#define WAIT_NS_MAX (300 * TIME_NS_PER_MS)

static struct sim_node *source_of(const struct sim_copier *copier)
{
    return &copier->cluster->nodes[copier->node];
}

static void end(struct sim_copier *copier)
{
    source_of(copier)->disk.copied = false;
    while (copier->path_count > 0) mem_free(copier->paths[--copier->path_count]);
    sim_world_cancel(copier->cluster->world, &copier->next);
}

/* Copies the next part. Returns false if the file has no more. */
static bool copy_part(struct sim_copier *copier)
{
    struct sim_disk *to = &copier->cluster->nodes[copier->cluster->node_count].disk;
    /* Small parts are as likely as large ones, so that the log often grows between two parts. */
    uint64_t size = (uint64_t)sim_up_to(&copier->random, PART_BYTES_MAX) / SIM_SECTOR_BYTES + 1;
    size *= SIM_SECTOR_BYTES; /* the device writes whole sectors */
    const char *path = copier->paths[copier->path_count - 1];
    bool more = sim_disk_copy_part(to, &source_of(copier)->disk, path, copier->offset, size);
    copier->offset += size;
    return more;
}

static void sim_copier_next_event(struct sim_event *event)
{
    struct sim_copier *copier = CONTAINER_OF(event, struct sim_copier, next);
    const struct sim_node *source = source_of(copier);
    bool vanished = sim_disk_find(&source->disk, copier->paths[copier->path_count - 1]) == NULL;
    if (source->state != SIM_NODE_UP || source->starts != copier->starts || (vanished && copier->disk_was_full)) {
        end(copier);
        return;
    }
    if (!copy_part(copier)) {
        mem_free(copier->paths[--copier->path_count]);
        copier->offset = 0;
    }
    if (copier->path_count > 0) {
        struct sim_world *world = copier->cluster->world;
        sim_world_schedule(world, event, world->now + sim_up_to(&copier->random, WAIT_NS_MAX));
        return;
    }
    end(copier);
    copier->done(copier);
}

/* Adds the file at a random place of the list. */
static void add_file(void *user, const char *path)
{
    struct sim_copier *copier = user;
    if (copier->path_count == SIM_COPIER_FILES_MAX) return;
    uint64_t place = random_below(&copier->random, copier->path_count + 1);
    copier->paths[copier->path_count++] = copier->paths[place];
    copier->paths[place] = mem_copy_string(path);
}

void sim_copier_init(struct sim_copier *copier, struct sim_cluster *cluster, void (*done)(struct sim_copier *copier))
{
    *copier = (struct sim_copier){.cluster = cluster, .done = done};
    copier->next =
        (struct sim_event){.run = sim_copier_next_event, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    sim_world_random(cluster->world, "copier", 0, &copier->random);
}

void sim_copier_free(struct sim_copier *copier)
{
    end(copier);
}

bool sim_copier_begin(struct sim_copier *copier, unsigned node)
{
    struct sim_cluster *cluster = copier->cluster;
    struct sim_node *source = &cluster->nodes[node], *copy = &cluster->nodes[cluster->node_count];
    if (copier->path_count > 0 || copy->state != SIM_NODE_DOWN) return false;
    CHECK(source->state == SIM_NODE_UP);
    sim_world_note(cluster->world, node, "is copied");
    copier->node = node;
    copier->starts = source->starts;
    copier->offset = 0;
    copier->disk_was_full = source->disk.capacity_bytes != 0;
    source->disk.copied = true;
    sim_disk_wipe(&copy->disk);
    sim_disk_each_file(&source->disk, "/data/", add_file, copier);
    sim_world_schedule(cluster->world, &copier->next, cluster->world->now);
    return true;
}
