#include "kv/lease_queue.h"

#include "base/check.h"
#include "base/mem.h"

#define CAPACITY_MIN 64u

/* Slots are counted from 1, so the parent of slot i is i / 2. A heap_slot of 0 means that the lease is in no queue. */
static struct lease_due *heap_item(const struct lease_queue *queue, uint32_t slot)
{
    return &queue->items[slot - 1];
}

static void heap_set(struct lease_queue *queue, uint32_t slot, struct lease_due item)
{
    *heap_item(queue, slot) = item;
    item.lease->heap_slot = slot;
}

static uint32_t heap_smaller_child(const struct lease_queue *queue, uint32_t slot)
{
    uint32_t child = 2 * slot;
    return child < queue->count && heap_item(queue, child + 1)->due < heap_item(queue, child)->due ? child + 1 : child;
}

static void heap_sift_down(struct lease_queue *queue, uint32_t slot, struct lease_due item)
{
    while (slot <= queue->count / 2) {
        uint32_t child = heap_smaller_child(queue, slot);
        if (heap_item(queue, child)->due >= item.due) break;
        heap_set(queue, slot, *heap_item(queue, child));
        slot = child;
    }
    heap_set(queue, slot, item);
}

/* Stores the item in the vacant `slot`, and sifts it up or down to restore the heap order. */
static void heap_reposition(struct lease_queue *queue, uint32_t slot, struct lease_due item)
{
    while (slot > 1 && heap_item(queue, slot / 2)->due > item.due) {
        heap_set(queue, slot, *heap_item(queue, slot / 2));
        slot /= 2;
    }
    heap_sift_down(queue, slot, item);
}

void lease_queue_free(struct lease_queue *queue)
{
    mem_free(queue->items);
    *queue = (struct lease_queue){0};
}

void lease_queue_reserve(struct lease_queue *queue, uint32_t count)
{
    if (count <= queue->capacity) return;
    queue->items = mem_realloc(queue->items, count * sizeof queue->items[0]);
    queue->capacity = count;
}

static uint32_t heap_add_slot(struct lease_queue *queue)
{
    if (queue->count == queue->capacity) {
        lease_queue_reserve(queue, queue->capacity == 0 ? CAPACITY_MIN : 2 * queue->capacity);
    }
    return ++queue->count;
}

void lease_queue_add_unordered(struct lease_queue *queue, struct lease *lease, time_ns due)
{
    heap_set(queue, heap_add_slot(queue), (struct lease_due){.due = due, .lease = lease});
}

void lease_queue_order(struct lease_queue *queue)
{
    for (uint32_t slot = queue->count / 2; slot >= 1; slot--) heap_sift_down(queue, slot, *heap_item(queue, slot));
}

const struct lease_due *lease_queue_first(const struct lease_queue *queue)
{
    return queue->count == 0 ? NULL : heap_item(queue, 1);
}

void lease_queue_add(struct lease_queue *queue, struct lease *lease, time_ns due)
{
    CHECK(!lease_queue_has(lease));
    heap_reposition(queue, heap_add_slot(queue), (struct lease_due){.due = due, .lease = lease});
}

static uint32_t heap_slot_of(const struct lease_queue *queue, const struct lease *lease)
{
    CHECK(lease->heap_slot >= 1 && lease->heap_slot <= queue->count &&
          heap_item(queue, lease->heap_slot)->lease == lease);
    return lease->heap_slot;
}

void lease_queue_move(struct lease_queue *queue, struct lease *lease, time_ns due)
{
    heap_reposition(queue, heap_slot_of(queue, lease), (struct lease_due){.due = due, .lease = lease});
}

void lease_queue_remove(struct lease_queue *queue, struct lease *lease)
{
    uint32_t slot = heap_slot_of(queue, lease);
    struct lease_due last = *heap_item(queue, queue->count--);
    if (last.lease != lease) heap_reposition(queue, slot, last);
    lease->heap_slot = 0;
}

time_ns lease_queue_due(const struct lease_queue *queue, const struct lease *lease)
{
    return heap_item(queue, heap_slot_of(queue, lease))->due;
}
