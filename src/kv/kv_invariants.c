/* kv_invariants.c - what is true of struct kv between two events. Tests and the simulator check it after each one. */
#include <sys/param.h>

#include "kv/kv_internal.h"

/* Some tests have a million leases, so a check visits only this many items of a list. */
#define VISITS_MAX 32u

static void lessor_check_invariants(const struct kv *kv)
{
    const struct lessor *lessor = &kv->lessor;
    const struct lease_queue *queue = &lessor->queue;
    if (!lessor->leads) {
        /* A deadline from an earlier term would expire a lease that another leader has renewed since. */
        CHECK(queue->count == 0 && lessor->revoke_count == 0 && lessor->resets.size == 0);
        return;
    }

    /* Each lease is queued, or its revoke is in flight. Any other would never expire. */
    size_t lease_count = store_lease_count(kv->store);
    CHECK(queue->count <= lease_count && lease_count <= queue->count + lessor->revoke_count);
    CHECK(lessor->revoke_count <= LESSOR_REVOKES_IN_FLIGHT_MAX);
    CHECK(lessor->resets.size % COMMAND_CHECKPOINT_ITEM_BYTES == 0);

    /* The queue is a heap, and the lessor visits a lease no later than at its deadline. */
    for (uint32_t i = 0; i < MIN(queue->count, VISITS_MAX); i++) {
        const struct lease_due *item = &queue->items[i];
        CHECK(item->lease->heap_slot == i + 1 && !item->lease->revoke_proposed);
        CHECK(i == 0 || queue->items[(i - 1) / 2].due <= item->due);
        CHECK(item->due <= item->lease->deadline || lessor_has_expired(kv, item->lease));
    }
}

static void lease_requests_check_invariants(const struct lease_requests *requests)
{
    /* A count that leaks would eventually reject all renewals as overload. */
    uint32_t pending_count = requests->own_count + requests->peer_count;
    CHECK(requests->head <= requests->count && pending_count <= requests->count - requests->head);
    CHECK((pending_count == 0) == (requests->head == requests->count));
    CHECK(requests->awaiting_apply_count <= pending_count);
    CHECK(requests->shares.taken == requests->own_count);

    /* No request misses its timeout. */
    for (uint32_t i = requests->head; i < MIN(requests->count, requests->head + VISITS_MAX); i++)
        CHECK(requests->items[i].state == LEASE_DONE || requests->deadline <= requests->items[i].deadline);
}

static void users_check_invariants(const struct users *users)
{
    /* Without root, nobody could change users, or turn authentication off. */
    if (users->enabled) {
        const struct user *root = users_find(users, bytes_of_string(USERS_ROOT));
        CHECK(root != NULL && user_has_role(root, bytes_of_string(USERS_ROOT)));
    }

    /* A new ID is a new revision, so the token of a deleted user never names a later one. */
    for (uint32_t i = 0; i < MIN(users->users.count, VISITS_MAX); i++) {
        CHECK(users->by_id[i]->id <= users->revision);
        CHECK(i == 0 || users->by_id[i - 1]->id < users->by_id[i]->id);
    }
}

void kv_check_invariants(const struct kv *kv)
{
    store_check_invariants(kv->store);
    lessor_check_invariants(kv);
    lease_requests_check_invariants(&kv->lease_requests);
    users_check_invariants(kv->users);

    /* Each lease counts against one owner's limit. */
    if (!kv->time->released) CHECK(kv->lease_shares.taken == store_lease_count(kv->store));

    /* Beyond these limits, the next snapshot couldn't be loaded. */
    CHECK(kv->alarms.count <= ALARMS_MAX && kv->prefix_quotas.count <= PREFIX_QUOTAS_MAX);
    CHECK(kv->times.segment_count <= REVISION_TIMES_SEGMENTS_MAX);
    CHECK(kv->times.markers.size <= (size_t)REVISION_TIMES_MARKERS_MAX * REVISION_TIMES_MARKER_BYTES);
}
