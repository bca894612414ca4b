#include "kv/lease_queue.h"

#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"

#define LEASES 500

/* Returns the earliest deadline in the queue, without using the heap. */
static time_ns earliest(const struct lease *leases)
{
    time_ns first = TIME_NS_NEVER;
    for (int i = 0; i < LEASES; i++) {
        if (lease_queue_has(&leases[i]) && leases[i].deadline < first) first = leases[i].deadline;
    }
    return first;
}

static void lease_queue_verify(const struct lease_queue *queue)
{
    assert_true(queue->count <= queue->capacity);
    for (uint32_t slot = 1; slot <= queue->count; slot++) {
        assert_int_equal(queue->items[slot - 1].lease->heap_slot, slot);
        assert_true(slot == 1 || queue->items[slot / 2 - 1].due <= queue->items[slot - 1].due);
    }
}

static void assert_first(const struct lease_queue *queue, const struct lease *leases)
{
    lease_queue_verify(queue);
    const struct lease_due *first = lease_queue_first(queue);
    if (first == NULL) {
        assert_true(earliest(leases) == TIME_NS_NEVER);
        return;
    }
    assert_int_equal(first->due, earliest(leases));
    assert_int_equal(first->lease->deadline, first->due);
}

TEST(test_random)
{
    struct lease *leases = mem_alloc_zero(LEASES * sizeof leases[0]);
    struct lease_queue queue = {0};
    struct random random;
    random_seed(&random, 4);
    for (int step = 0; step < 20000; step++) {
        struct lease *lease = &leases[random_below(&random, LEASES)];
        time_ns due = (time_ns)random_below(&random, 300);
        if (!lease_queue_has(lease)) {
            lease->deadline = due;
            lease_queue_add(&queue, lease, due);
        } else if (random_chance(&random, 400)) {
            lease_queue_remove(&queue, lease);
            assert_false(lease_queue_has(lease));
        } else {
            lease->deadline = due;
            lease_queue_move(&queue, lease, due);
            assert_int_equal(lease_queue_due(&queue, lease), due);
        }
        if (step % 50 == 0) assert_first(&queue, leases);
    }
    time_ns last = 0;
    while (lease_queue_first(&queue) != NULL) {
        struct lease_due first = *lease_queue_first(&queue);
        assert_true(first.due >= last);
        last = first.due;
        lease_queue_remove(&queue, first.lease);
    }
    lease_queue_free(&queue);
    mem_free(leases);
}

TEST(test_filled_at_once)
{
    struct random random;
    random_seed(&random, 5);
    for (uint32_t count = 0; count <= LEASES; count += 1 + count / 3) {
        struct lease *leases = mem_alloc_zero(LEASES * sizeof leases[0]);
        struct lease_queue queue = {0};
        lease_queue_reserve(&queue, count);
        for (uint32_t i = 0; i < count; i++) {
            leases[i].heap_slot = 77; /* left over from an earlier queue */
            leases[i].deadline = (time_ns)random_below(&random, 100);
            lease_queue_add_unordered(&queue, &leases[i], leases[i].deadline);
        }
        lease_queue_order(&queue);
        assert_first(&queue, leases);
        lease_queue_free(&queue);
        mem_free(leases);
    }
}
