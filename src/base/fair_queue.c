#include "base/fair_queue.h"

#include "base/mem.h"
#include "base/random.h"
#include "base/types.h"

struct fair_lane {
    struct hash_link link;
    uint64_t hash; /* identifies the owner, since random_mix is a bijection */
    TAILQ_ENTRY(fair_lane) in_queue;
    struct fair_item *first, **end;
};

static uint64_t lane_hash(const struct hash_link *link, uint64_t seed)
{
    (void)seed;
    return ((const struct fair_lane *)link)->hash;
}

void fair_queue_push(struct fair_queue *queue, struct fair_item *item, uint64_t owner, bool is_urgent, uint64_t seed)
{
    if (queue->count++ == 0) TAILQ_INIT(&queue->lanes);
    uint64_t hash = random_mix(owner ^ seed);
    struct hash_link *link = hash_table_chain(&queue->by_owner, hash);
    while (link != NULL && lane_hash(link, 0) != hash) link = link->next;

    struct fair_lane *lane = (struct fair_lane *)link;
    if (lane == NULL) {
        lane = mem_alloc(sizeof *lane);
        *lane = (struct fair_lane){.hash = hash, .end = &lane->first};
        hash_table_insert(&queue->by_owner, &lane->link, lane_hash, 0);
        if (is_urgent) {
            TAILQ_INSERT_HEAD(&queue->lanes, lane, in_queue);
        } else {
            TAILQ_INSERT_TAIL(&queue->lanes, lane, in_queue);
        }
    }
    item->next = NULL;
    *lane->end = item;
    lane->end = &item->next;
}

/* Offers the item to which *at points, and unlinks it if it is taken. */
static bool lane_offer(struct fair_queue *queue, struct fair_lane *lane, struct fair_item **at, fair_queue_taker *take,
                       void *user)
{
    struct fair_item *next = (*at)->next;
    if (!take(*at, user)) return false;
    *at = next;
    if (next == NULL) lane->end = at;
    queue->count--;
    return true;
}

static void lane_free(struct fair_queue *queue, struct fair_lane *lane)
{
    TAILQ_REMOVE(&queue->lanes, lane, in_queue);
    hash_table_remove(&queue->by_owner, &lane->link, lane->hash);
    mem_free(lane);
    if (queue->count == 0) hash_table_free(&queue->by_owner);
}

void fair_queue_serve(struct fair_queue *queue, fair_queue_taker *take, void *user)
{
    for (struct fair_lane *lane = TAILQ_FIRST(&queue->lanes), *next; lane != NULL; lane = next) {
        next = TAILQ_NEXT(lane, in_queue);
        if (!lane_offer(queue, lane, &lane->first, take, user)) continue;
        if (lane->first == NULL) {
            lane_free(queue, lane);
            continue;
        }
        TAILQ_REMOVE(&queue->lanes, lane, in_queue);
        TAILQ_INSERT_TAIL(&queue->lanes, lane, in_queue);
        if (next == NULL) next = lane; /* it was the last one, so it has the next turn, too */
    }
}

void fair_queue_sweep(struct fair_queue *queue, fair_queue_taker *take, void *user)
{
    for (struct fair_lane *lane = TAILQ_FIRST(&queue->lanes), *next; lane != NULL; lane = next) {
        next = TAILQ_NEXT(lane, in_queue);
        for (struct fair_item **at = &lane->first; *at != NULL;) {
            if (!lane_offer(queue, lane, at, take, user)) at = &(*at)->next;
        }
        if (lane->first == NULL) lane_free(queue, lane);
    }
}
