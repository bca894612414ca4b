#include "store/watched_ranges.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "store/store_request.h"

/* ---- targets ---- */

static struct watch_range_target *range_target_of(struct treap_link *link)
{
    return CONTAINER_OF(link, struct watch_range_target, link);
}

static const uint8_t *target_data(const struct watch_target *target)
{
    return (const uint8_t *)target + (target->is_range ? sizeof(struct watch_range_target) : sizeof *target);
}

static struct bytes target_key(const struct watch_target *target)
{
    return bytes_of(target_data(target), target->key_bytes);
}

static struct bytes target_end(const struct watch_target *target)
{
    return bytes_of(target_data(target) + target->key_bytes, target->end_bytes);
}

void watch_target_range(const struct watch_target *target, struct bytes *key, struct bytes *range_end)
{
    *key = target_key(target);
    *range_end = target->is_unbounded ? bytes_of("", 1) : target_end(target);
}

static uint64_t target_bytes(const struct watch_target *target)
{
    return (target->is_range ? sizeof(struct watch_range_target) : sizeof *target) + target->key_bytes +
           target->end_bytes + WATCH_ALLOCATION_OVERHEAD_BYTES;
}

/* ---- ranges ---- */

static int target_compare_ends(const struct watch_target *a, const struct watch_target *b)
{
    if (a->is_unbounded || b->is_unbounded) return (int)a->is_unbounded - (int)b->is_unbounded;
    return bytes_compare(target_end(a), target_end(b));
}

static int target_compare_range(const struct watch_target *target, struct bytes key, struct bytes end,
                                bool is_unbounded, unsigned classes)
{
    int compared = bytes_compare(key, target_key(target));
    if (compared != 0) return compared;
    if (is_unbounded || target->is_unbounded) {
        compared = (int)is_unbounded - (int)target->is_unbounded;
    } else {
        compared = bytes_compare(end, target_end(target));
    }
    return compared != 0 ? compared : (int)classes - (int)target->classes;
}

static int target_compare_links(const struct treap_link *link_a, const struct treap_link *link_b)
{
    const struct watch_target *a = &range_target_of((struct treap_link *)link_a)->target;
    const struct watch_target *b = &range_target_of((struct treap_link *)link_b)->target;
    return target_compare_range(b, target_key(a), target_end(a), a->is_unbounded, a->classes);
}

static void target_update_greatest(struct treap_link *link)
{
    struct watch_range_target *range = range_target_of(link);
    range->greatest = &range->target;
    const struct treap_link *below[] = {link->left, link->right};
    for (size_t i = 0; i < 2; i++) {
        if (!below[i]) continue;
        const struct watch_target *greatest = range_target_of((struct treap_link *)below[i])->greatest;
        if (target_compare_ends(greatest, range->greatest) > 0) range->greatest = greatest;
    }
}

static const struct treap_order range_order = {.compare = target_compare_links, .update = target_update_greatest};

static bool target_ends_after(const struct watch_target *target, struct bytes key)
{
    return target->is_unbounded || bytes_compare(key, target_end(target)) < 0;
}

void watch_matches_append(struct watch_matches *matches, struct watch_target *target)
{
    MEM_APPEND(matches->targets, matches->count, matches->capacity, target);
}

static void target_match_ranges(struct treap_link *link, struct bytes key, unsigned unwanted,
                                struct watch_matches *matches)
{
    while (link) {
        struct watch_range_target *range = range_target_of(link);
        if (!target_ends_after(range->greatest, key)) return;
        target_match_ranges(link->left, key, unwanted, matches);
        if (bytes_compare(key, target_key(&range->target)) < 0) return;
        if (target_ends_after(&range->target, key) && !(range->target.classes & unwanted))
            watch_matches_append(matches, &range->target);
        link = link->right;
    }
}

static struct watch_target *target_find_range(const struct watch_index *index, struct bytes key, struct bytes end,
                                              bool is_unbounded, unsigned classes)
{
    struct treap_link *link = index->ranges;
    while (link) {
        struct watch_target *target = &range_target_of(link)->target;
        int compared = target_compare_range(target, key, end, is_unbounded, classes);
        if (compared == 0) return target;
        link = compared < 0 ? link->left : link->right;
    }
    return NULL;
}

/* ---- keys ---- */

static uint64_t target_hash(const struct hash_link *link, uint64_t seed)
{
    return bytes_hash(target_key(CONTAINER_OF(link, struct watch_target, in_keys)), seed);
}

static struct watch_target *target_find_key(const struct watch_index *index, struct bytes key, unsigned classes)
{
    for (struct hash_link *link = hash_table_chain(&index->keys, bytes_hash(key, index->seed)); link;
         link = link->next) {
        struct watch_target *target = CONTAINER_OF(link, struct watch_target, in_keys);
        if (target->classes == classes && bytes_equal(target_key(target), key)) return target;
    }
    return NULL;
}

static void target_match_keys(const struct watch_index *index, struct bytes key, unsigned unwanted,
                              struct watch_matches *matches)
{
    if (index->keys.count == 0) return;
    /* Collect the matches in an array indexed by watch_class bits, so that they are appended in a deterministic order.
       The order of the hash chain depends on earlier insertions and removals. */
    struct watch_target *found[WATCH_CLASS_COUNT] = {NULL};
    bool any = false;
    for (struct hash_link *link = hash_table_chain(&index->keys, bytes_hash(key, index->seed)); link;
         link = link->next) {
        struct watch_target *target = CONTAINER_OF(link, struct watch_target, in_keys);
        if ((target->classes & unwanted) || !bytes_equal(target_key(target), key)) continue;
        found[target->classes] = target;
        any = true;
    }
    for (size_t i = 0; any && i < WATCH_CLASS_COUNT; i++) {
        if (found[i]) watch_matches_append(matches, found[i]);
    }
}

/* ---- the index ---- */

void watch_index_init(struct watch_index *index, uint64_t seed)
{
    *index = (struct watch_index){.seed = seed};
    TAILQ_INIT(&index->targets);
}

void watch_index_free(struct watch_index *index)
{
    CHECK(TAILQ_EMPTY(&index->targets) && index->keys.count == 0 && !index->ranges && index->memory_bytes == 0);
}

bool watch_range_is_empty(struct bytes key, struct bytes range_end)
{
    if (key.size == 0) key = bytes_of("", 1);
    return range_end.size > 0 && !range_is_endless(range_end) && bytes_compare(key, range_end) >= 0;
}

struct watch_target *watch_index_acquire(struct watch_index *index, struct bytes key, struct bytes range_end,
                                         unsigned classes)
{
    CHECK(classes < WATCH_CLASS_COUNT && !watch_range_is_empty(key, range_end));
    if (key.size == 0) key = bytes_of("", 1);
    CHECK(key.size <= UINT32_MAX && range_end.size <= UINT32_MAX);
    bool is_range = range_end.size > 0;
    bool is_unbounded = range_is_endless(range_end);
    if (is_unbounded) range_end = bytes_of(NULL, 0);
    struct watch_target *target = is_range ? target_find_range(index, key, range_end, is_unbounded, classes)
                                           : target_find_key(index, key, classes);
    if (!target) {
        size_t fixed_bytes = is_range ? sizeof(struct watch_range_target) : sizeof *target;
        target = mem_alloc(fixed_bytes + key.size + range_end.size);
        *target = (struct watch_target){
            .group = WATCH_GROUP_NONE,
            .key_bytes = (uint32_t)key.size,
            .end_bytes = (uint32_t)range_end.size,
            .classes = (uint8_t)classes,
            .is_range = is_range,
            .is_unbounded = is_unbounded,
        };
        TAILQ_INIT(&target->live);
        TAILQ_INSERT_TAIL(&index->targets, target, in_index);
        uint8_t *data = (uint8_t *)target + fixed_bytes;
        memcpy(data, key.data, key.size);
        if (range_end.size > 0) memcpy(data + key.size, range_end.data, range_end.size);
        index->memory_bytes += target_bytes(target);
        if (is_range) {
            struct treap_link *link = &CONTAINER_OF(target, struct watch_range_target, target)->link;
            link->priority = (uint32_t)random_mix(index->seed + ++index->drawn);
            treap_insert(&index->ranges, link, &range_order);
        } else {
            hash_table_insert(&index->keys, &target->in_keys, target_hash, index->seed);
        }
    }
    target->watcher_count++;
    return target;
}

void watch_index_release(struct watch_index *index, struct watch_target *target)
{
    CHECK(target->watcher_count > 0);
    if (--target->watcher_count > 0) return;
    CHECK(TAILQ_EMPTY(&target->live) && !target->catch_up_ring && target->group == WATCH_GROUP_NONE);
    TAILQ_REMOVE(&index->targets, target, in_index);
    if (target->is_range) {
        treap_remove(&index->ranges, &CONTAINER_OF(target, struct watch_range_target, target)->link, &range_order);
    } else {
        hash_table_remove(&index->keys, &target->in_keys, target_hash(&target->in_keys, index->seed));
        hash_table_shrink(&index->keys);
    }
    index->memory_bytes -= target_bytes(target);
    mem_free(target);
}

bool watch_target_matches(const struct watch_target *target, struct bytes key, unsigned unwanted)
{
    if (target->classes & unwanted) return false;
    if (!target->is_range) return bytes_equal(key, target_key(target));
    return bytes_compare(key, target_key(target)) >= 0 && target_ends_after(target, key);
}

void watch_index_match(const struct watch_index *index, struct bytes key, unsigned unwanted,
                       struct watch_matches *matches)
{
    target_match_keys(index, key, unwanted, matches);
    target_match_ranges(index->ranges, key, unwanted, matches);
}
