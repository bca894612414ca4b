#include "store/key_index.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"

/* The cost of one tree search, in key visits (base/work.h). */
#define SEEK_VISITS 4u
/* A tree node with fewer used slots than this takes slots from a sibling, or is merged with that sibling. */
#define LEAF_SLOTS_MIN (INDEX_LEAF_SLOTS / 4)
#define INNER_SLOTS_MIN (INDEX_INNER_SLOTS / 4)
_Static_assert(INNER_SLOTS_MIN >= 2, "an inner node must keep two children, so that each has a sibling");
_Static_assert(INDEX_LEAF_SLOTS <= UINT16_MAX && INDEX_INNER_SLOTS <= UINT16_MAX, "slot counts must fit into 16 bits");

/* Prefetch distance of a scan, in slots. */
#define PREFETCH_SLOTS 8u

/* The value of prefix_bytes while the hints of a node aren't valid. */
#define PREFIX_UNKNOWN UINT32_MAX

/* A separator key between two children of an inner node. When two leaves are split or rebalanced, it is created as a
   copy of the shortest prefix of the right leaf's first key that sorts after the left leaf's last key. */
struct separator {
    uint32_t size;
    uint8_t data[];
};

struct index_leaf {
    uint32_t prefix_bytes; /* length of the prefix shared by every key that can be in this leaf */
    uint16_t count;
    struct leaf_sum live;
    /* If deletion.revision is set, all records are logically deleted, and `live` is zero. */
    struct leaf_deletion deletion;
    int32_t hints[INDEX_LEAF_SLOTS];
    struct store_record *records[INDEX_LEAF_SLOTS];
};

struct index_inner {
    uint32_t prefix_bytes;
    uint16_t count;
    int32_t hints[INDEX_INNER_SLOTS]; /* hints of the separators; [0] is unused */
    /* [0] is NULL: the lower bound of the first child is stored in an ancestor */
    struct separator *separators[INDEX_INNER_SLOTS];
    void *children[INDEX_INNER_SLOTS];
    struct key_totals live[INDEX_INNER_SLOTS]; /* of the live keys below each child */
};

/* ---- key hints ---- */

/* Returns a key's hint: the four bytes that follow its first `skip` bytes, as a big-endian number, padded with zeros.
   Among keys that share their first `skip` bytes, a smaller key never has a larger hint. */
static inline int32_t key_hint(struct bytes key, uint32_t skip)
{
    uint32_t hint = 0;
    size_t left = key.size > skip ? key.size - skip : 0;
    if (left >= sizeof hint) {
        hint = __builtin_bswap32(get_u32(key.data + skip));
    } else {
        for (size_t i = 0; i < sizeof hint; i++) hint = hint << 8 | (i < left ? key.data[skip + i] : 0);
    }
    /* Map the unsigned range to the signed one, because SIMD comparisons are signed. */
    return (int32_t)(hint ^ 0x80000000u);
}

#define GROUP_HINTS 16u /* as large as a cache line */
#define LANES 4u
typedef int32_t lanes __attribute__((vector_size(LANES * sizeof(int32_t))));

/* Returns the number of the sorted `hints` below `hint`. One scan finds the group, and a SIMD scan counts within it.
   Neither branches on a comparison: a binary search would stall on cache misses and mispredicted branches. */
static unsigned key_hints_below(const int32_t *hints, unsigned count, int32_t hint)
{
    unsigned group = 0;
    for (unsigned i = GROUP_HINTS; i < count; i += GROUP_HINTS) group += hints[i] < hint;
    unsigned first = group * GROUP_HINTS, end = MIN(first + GROUP_HINTS, count);

    lanes below = {0}, next, wanted = {hint, hint, hint, hint};
    unsigned i = first;
    for (; i + LANES <= end; i += LANES) {
        memcpy(&next, hints + i, sizeof next);
        below -= next < wanted; /* a true vector comparison yields -1 */
    }
    unsigned sum = first + (unsigned)(below[0] + below[1] + below[2] + below[3]);
    for (; i < end; i++) sum += hints[i] < hint;
    return sum;
}

/* Compares two keys that share their first `skip` bytes. The result is that of bytes_compare. */
static int key_compare_after(struct bytes a, struct bytes b, uint32_t skip)
{
    size_t common = MIN(a.size, b.size) - skip;
    int order = common > 0 ? memcmp(a.data + skip, b.data + skip, common) : 0; /* an empty key may be NULL */
    if (order != 0) return order;
    return a.size < b.size ? -1 : a.size > b.size;
}

/* Returns the length of the keys' common prefix. */
static uint32_t key_common_prefix(struct bytes a, struct bytes b)
{
    size_t limit = MIN(a.size, b.size);
    size_t size = 0;
    while (size < limit && a.data[size] == b.data[size]) size++;
    return (uint32_t)size;
}

/* ---- searching a node ---- */

static struct bytes separator_bytes(const struct separator *separator)
{
    return bytes_of(separator->data, separator->size);
}

static unsigned leaf_search(const struct index_leaf *leaf, struct bytes key, bool *found)
{
    int32_t hint = key_hint(key, leaf->prefix_bytes);
    unsigned low = key_hints_below(leaf->hints, leaf->count, hint);
    unsigned high = low;
    while (high < leaf->count && leaf->hints[high] == hint) high++;
    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        int order = key_compare_after(store_record_key(leaf->records[middle]), key, leaf->prefix_bytes);
        if (order == 0) {
            *found = true;
            return middle;
        }
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    *found = false;
    return low;
}

/* Returns the index of the child whose range contains `key`. */
static unsigned inner_search(const struct index_inner *inner, struct bytes key)
{
    int32_t hint = key_hint(key, inner->prefix_bytes);
    unsigned low = 1 + key_hints_below(inner->hints + 1, inner->count - 1u, hint);
    unsigned high = low;
    while (high < inner->count && inner->hints[high] == hint) high++;
    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        if (key_compare_after(separator_bytes(inner->separators[middle]), key, inner->prefix_bytes) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low - 1;
}

/* ---- nodes ---- */

static struct index_leaf *leaf_new(struct index *index)
{
    struct index_leaf *leaf = mem_alloc(sizeof *leaf);
    leaf->prefix_bytes = 0;
    leaf->count = 0;
    leaf->live = (struct leaf_sum){.count = 0};
    leaf->deletion.revision = 0;
    index->memory_bytes += sizeof *leaf;
    return leaf;
}

static struct index_inner *inner_new(struct index *index)
{
    struct index_inner *inner = mem_alloc(sizeof *inner);
    inner->prefix_bytes = 0;
    inner->count = 0;
    index->memory_bytes += sizeof *inner;
    return inner;
}

static void leaf_free(struct index *index, struct index_leaf *leaf)
{
    index->memory_bytes -= sizeof *leaf;
    mem_free(leaf);
}

static void inner_free(struct index *index, struct index_inner *inner)
{
    index->memory_bytes -= sizeof *inner;
    mem_free(inner);
}

static struct separator *separator_new(struct index *index, struct bytes key)
{
    struct separator *separator = mem_alloc(sizeof *separator + key.size);
    separator->size = (uint32_t)key.size;
    memcpy(separator->data, key.data, key.size);
    index->memory_bytes += sizeof *separator + key.size;
    return separator;
}

static void separator_free(struct index *index, struct separator *separator)
{
    if (!separator) return;
    index->memory_bytes -= sizeof *separator + separator->size;
    mem_free(separator);
}

static bool record_is_live(const struct store_record *record)
{
    return !store_record_is_tombstone(record);
}

static void leaf_sum_add(struct leaf_sum *sum, const struct store_record *record)
{
    sum->count++;
    if (store_record_lease(record) != 0) sum->leased++;
    sum->key_bytes += record->key_bytes;
    sum->value_bytes += record->value_bytes;
}

static void leaf_sum_subtract(struct leaf_sum *sum, const struct store_record *record)
{
    sum->count--;
    if (store_record_lease(record) != 0) sum->leased--;
    sum->key_bytes -= record->key_bytes;
    sum->value_bytes -= record->value_bytes;
}

static unsigned leaf_live_in(const struct index_leaf *leaf, unsigned from, unsigned to)
{
    /* Fast paths that avoid touching the records. */
    if (leaf->live.count == leaf->count) return to - from;
    if (leaf->live.count == 0) return 0;
    unsigned live = 0;
    for (unsigned i = from; i < to; i++) live += record_is_live(leaf->records[i]);
    return live;
}

static void totals_add(struct key_totals *totals, struct key_totals more)
{
    totals->keys += more.keys;
    totals->bytes += more.bytes;
}

static struct key_totals leaf_live(const struct index_leaf *leaf)
{
    return (struct key_totals){leaf->live.count, leaf->live.key_bytes + leaf->live.value_bytes};
}

static struct key_totals inner_live(const struct index_inner *inner, unsigned children)
{
    struct key_totals live = {0};
    for (unsigned i = 0; i < children; i++) totals_add(&live, inner->live[i]);
    return live;
}

static void leaf_set_prefix(struct index_leaf *leaf, uint32_t prefix_bytes)
{
    if (leaf->prefix_bytes == prefix_bytes) return;
    leaf->prefix_bytes = prefix_bytes;
    for (unsigned i = 0; i < leaf->count; i++) {
        leaf->hints[i] = key_hint(store_record_key(leaf->records[i]), prefix_bytes);
    }
}

static void inner_set_prefix(struct index_inner *inner, uint32_t prefix_bytes)
{
    inner->prefix_bytes = prefix_bytes;
    for (unsigned i = 1; i < inner->count; i++) {
        inner->hints[i] = key_hint(separator_bytes(inner->separators[i]), prefix_bytes);
    }
}

/* Returns the length of the prefix that all keys in a child node must share. That is the common prefix of the two
   separators around the child. `depth` is the level of the child's parent in the path. */
static uint32_t prefix_of_child(const struct index_path *path, unsigned depth, unsigned child)
{
    const struct separator *low = NULL;
    const struct separator *high = NULL;
    for (unsigned level = depth + 1; level-- > 0 && (!low || !high);) {
        const struct index_inner *inner = path->levels[level].inner;
        unsigned at = level == depth ? child : path->levels[level].child;
        if (!low && at > 0) low = inner->separators[at];
        if (!high && at + 1 < inner->count) high = inner->separators[at + 1];
    }
    return low && high ? key_common_prefix(separator_bytes(low), separator_bytes(high)) : 0;
}

/* ---- moving slots between siblings: the basis of splitting, merging and rebalancing ---- */

/* Moves slots between the arrays of two sibling nodes. If `moved` is positive, that many slots move from the start of
   `right` to `left`. If it is negative, -`moved` slots move from the end of `left` to `right`. */
#define SHIFT(left, right, array, moved)                                                                               \
    do {                                                                                                               \
        size_t one = sizeof(left)->array[0];                                                                           \
        if ((moved) > 0) {                                                                                             \
            memcpy((left)->array + (left)->count, (right)->array, (size_t)(moved)*one);                                \
            memmove((right)->array, (right)->array + (moved), (size_t)((right)->count - (moved)) * one);               \
        } else {                                                                                                       \
            memmove((right)->array - (moved), (right)->array, (right)->count * one);                                   \
            memcpy((right)->array, (left)->array + (left)->count + (moved), (size_t)(-(moved)) * one);                 \
        }                                                                                                              \
    } while (0)

static void leaf_shift(struct index_leaf *left, struct index_leaf *right, int moved)
{
    /* Hints (key_index.h) are relative to a leaf's prefix length. If the two leaves have different prefix lengths, the
       moved hints become invalid. Mark both leaves, so that leaf_set_prefix recomputes their hints. */
    if (right->count == 0) right->prefix_bytes = left->prefix_bytes;
    if (left->prefix_bytes != right->prefix_bytes) left->prefix_bytes = right->prefix_bytes = PREFIX_UNKNOWN;
    struct index_leaf *source = moved > 0 ? right : left, *destination = moved > 0 ? left : right;
    unsigned first = moved > 0 ? 0 : (unsigned)(left->count + moved), count = (unsigned)(moved > 0 ? moved : -moved);
    for (unsigned i = first; i < first + count; i++) {
        if (!record_is_live(source->records[i])) continue;
        leaf_sum_subtract(&source->live, source->records[i]);
        leaf_sum_add(&destination->live, source->records[i]);
    }
    SHIFT(left, right, hints, moved);
    SHIFT(left, right, records, moved);
    left->count = (uint16_t)(left->count + moved);
    right->count = (uint16_t)(right->count - moved);
}

/* Moves `moved` slots between two inner nodes, as SHIFT does. *between is the parent's separator between the two nodes.
   It is replaced by the separator at their new boundary, or by NULL if `right` becomes empty. */
static void inner_shift(struct index_inner *left, struct index_inner *right, int moved, struct separator **between)
{
    if (right->count > 0) right->separators[0] = *between;
    SHIFT(left, right, separators, moved);
    SHIFT(left, right, children, moved);
    SHIFT(left, right, live, moved);
    left->count = (uint16_t)(left->count + moved);
    right->count = (uint16_t)(right->count - moved);
    *between = NULL;
    if (right->count > 0) {
        *between = right->separators[0];
        right->separators[0] = NULL;
    }
}

static void inner_insert_child(struct index_inner *inner, unsigned at, void *child)
{
    unsigned after = inner->count - at;
    memmove(inner->hints + at + 1, inner->hints + at, after * sizeof inner->hints[0]);
    memmove(inner->separators + at + 1, inner->separators + at, after * sizeof inner->separators[0]);
    memmove(inner->children + at + 1, inner->children + at, after * sizeof inner->children[0]);
    memmove(inner->live + at + 1, inner->live + at, after * sizeof inner->live[0]);
    inner->separators[at] = NULL;
    inner->children[at] = child;
    inner->live[at] = (struct key_totals){0};
    inner->count++;
}

static void inner_remove_child(struct index_inner *inner, unsigned at)
{
    inner->count--;
    unsigned after = inner->count - at;
    memmove(inner->hints + at, inner->hints + at + 1, after * sizeof inner->hints[0]);
    memmove(inner->separators + at, inner->separators + at + 1, after * sizeof inner->separators[0]);
    memmove(inner->children + at, inner->children + at + 1, after * sizeof inner->children[0]);
    memmove(inner->live + at, inner->live + at + 1, after * sizeof inner->live[0]);
}

static void shift_leaves(struct index *index, struct index_path *path, unsigned depth, unsigned at, int moved)
{
    struct index_inner *parent = path->levels[depth].inner;
    struct index_leaf *left = parent->children[at];
    struct index_leaf *right = parent->children[at + 1];
    index_materialize_tombstones(left);
    index_materialize_tombstones(right);
    leaf_shift(left, right, moved);
    separator_free(index, parent->separators[at + 1]);
    if (right->count == 0) {
        leaf_free(index, right);
        inner_remove_child(parent, at + 1);
    } else {
        struct bytes low = store_record_key(left->records[left->count - 1]);
        struct bytes high = store_record_key(right->records[0]);
        struct bytes shortest = bytes_of(high.data, key_common_prefix(low, high) + 1);
        parent->separators[at + 1] = separator_new(index, shortest);
        parent->hints[at + 1] = key_hint(shortest, parent->prefix_bytes);
        parent->live[at + 1] = leaf_live(right);
        leaf_set_prefix(right, prefix_of_child(path, depth, at + 1));
    }
    parent->live[at] = leaf_live(left);
    leaf_set_prefix(left, prefix_of_child(path, depth, at));
}

static void shift_inners(struct index *index, struct index_path *path, unsigned depth, unsigned at, int moved)
{
    struct index_inner *parent = path->levels[depth].inner;
    struct index_inner *left = parent->children[at];
    struct index_inner *right = parent->children[at + 1];
    inner_shift(left, right, moved, &parent->separators[at + 1]);
    if (right->count == 0) {
        inner_free(index, right);
        inner_remove_child(parent, at + 1);
    } else {
        parent->hints[at + 1] = key_hint(separator_bytes(parent->separators[at + 1]), parent->prefix_bytes);
        parent->live[at + 1] = inner_live(right, right->count);
        inner_set_prefix(right, prefix_of_child(path, depth, at + 1));
    }
    parent->live[at] = inner_live(left, left->count);
    inner_set_prefix(left, prefix_of_child(path, depth, at));
}

/*
 * Moves `moved` slots to child `at` from its right sibling, or in the other direction if `moved` is negative, and
 * updates the separator, counts and hints. `depth` is the level of their parent in the path. Frees the right sibling if
 * it becomes empty.
 */
static void shift_children(struct index *index, struct index_path *path, unsigned depth, unsigned at, int moved)
{
    if (depth + 1 == index->height) {
        shift_leaves(index, path, depth, at, moved);
    } else {
        shift_inners(index, path, depth, at, moved);
    }
}

static unsigned child_slot_count(const struct index *index, const struct index_path *path, unsigned depth, unsigned at)
{
    const void *child = path->levels[depth].inner->children[at];
    return depth + 1 == index->height ? ((const struct index_leaf *)child)->count
                                      : ((const struct index_inner *)child)->count;
}

/* ---- insertion ---- */

static bool path_is_right_edge(const struct index *index, const struct index_path *path)
{
    for (unsigned level = 0; level < index->height; level++) {
        if (path->levels[level].child + 1 != path->levels[level].inner->count) return false;
    }
    return path->slot == path->leaf->count;
}

/* Moves slots from a full leaf to a sibling that is at most 3/4 full. Returns false if there is no such sibling. This
   keeps leaves about 85% full, instead of 50 to 70% with splitting alone. */
static bool leaf_spill_to_sibling(struct index *index, struct index_path *path)
{
    if (index->height == 0) return false;
    unsigned depth = index->height - 1;
    unsigned at = path->levels[depth].child;
    const unsigned sibling_slots_max = INDEX_LEAF_SLOTS * 3 / 4;
    if (at > 0) {
        unsigned left = child_slot_count(index, path, depth, at - 1);
        if (left <= sibling_slots_max) {
            shift_children(index, path, depth, at - 1, (int)(INDEX_LEAF_SLOTS - left) / 2);
            return true;
        }
    }
    if (at + 1 < path->levels[depth].inner->count) {
        unsigned right = child_slot_count(index, path, depth, at + 1);
        if (right <= sibling_slots_max) {
            shift_children(index, path, depth, at, -((int)(INDEX_LEAF_SLOTS - right) / 2));
            return true;
        }
    }
    return false;
}

/* Performs one step toward freeing a slot in the full leaf at `path`: moves slots to a sibling, splits a node, or adds
   a new root. Invalidates the path. The caller seeks again, and repeats until the leaf has a free slot. */
static void index_split_step(struct index *index, struct index_path *path)
{
    bool right_edge = path_is_right_edge(index, path);
    /* Try to move slots to a sibling instead of splitting, except if the new key is the largest in the tree. That
       suggests ascending inserts, for which the split below already leaves the left node nearly full. */
    if (!right_edge && leaf_spill_to_sibling(index, path)) return;

    /* A node can be split only if its parent has a free slot. So ascend from the leaf while the parent is full, and
       split the first node whose parent isn't. If even the root is full, add a new root. */
    unsigned depth = index->height;
    while (depth > 0 && path->levels[depth - 1].inner->count == INDEX_INNER_SLOTS) depth--;
    if (depth == 0) {
        CHECK(index->height < INDEX_HEIGHT_MAX);
        struct index_inner *root = inner_new(index);
        inner_insert_child(root, 0, index->root);
        root->live[0] = (struct key_totals){index->live, index->live_bytes};
        index->root = root;
        index->height++;
        return;
    }
    bool is_leaf = depth == index->height;
    void *right = is_leaf ? (void *)leaf_new(index) : (void *)inner_new(index);
    unsigned at = path->levels[depth - 1].child;
    inner_insert_child(path->levels[depth - 1].inner, at + 1, right);
    unsigned slots = is_leaf ? INDEX_LEAF_SLOTS : INDEX_INNER_SLOTS;
    /* If keys are being inserted in ascending order, leave the left node 7/8 full rather than half full. Its remaining
       eighth is headroom for out-of-order inserts. */
    unsigned moved = right_edge ? slots / 8 : slots / 2;
    shift_children(index, path, depth - 1, at, -(int)moved);
}

/* Adjusts the live-key totals of the leaf's ancestors and of the index. */
static void index_adjust_live(struct index *index, const struct index_path *path, int keys, int64_t bytes)
{
    struct key_totals change = {(uint64_t)(int64_t)keys, (uint64_t)bytes}; /* unsigned addition wraps around */
    for (unsigned level = 0; level < index->height; level++) {
        totals_add(&path->levels[level].inner->live[path->levels[level].child], change);
    }
    index->live += change.keys;
    index->live_bytes += change.bytes;
}

static void index_remove_live(struct index *index, const struct index_path *path, const struct store_record *record)
{
    index_adjust_live(index, path, -1, -(int64_t)store_payload_bytes(record));
    leaf_sum_subtract(&path->leaf->live, record);
}

/* Adds `record`, a key that has become live in the path's leaf, to the live-key totals of the leaf, its ancestors and
   the index. */
static void index_add_live(struct index *index, const struct index_path *path, const struct store_record *record)
{
    index_adjust_live(index, path, 1, (int64_t)store_payload_bytes(record));
    leaf_sum_add(&path->leaf->live, record);
}

void index_insert(struct index *index, struct index_path *path, struct store_record *record)
{
    struct bytes key = store_record_key(record);
    while (path->leaf->count == INDEX_LEAF_SLOTS) {
        index_split_step(index, path);
        index_seek(index, key, path);
    }
    CHECK(!path->found);
    struct index_leaf *leaf = path->leaf;
    unsigned after = leaf->count - path->slot;
    memmove(leaf->hints + path->slot + 1, leaf->hints + path->slot, after * sizeof leaf->hints[0]);
    memmove(leaf->records + path->slot + 1, leaf->records + path->slot, after * sizeof leaf->records[0]);
    leaf->hints[path->slot] = key_hint(key, leaf->prefix_bytes);
    leaf->records[path->slot] = record;
    leaf->count++;
    index->keys++;
    if (record_is_live(record)) index_add_live(index, path, record);
}

void index_append(struct index *index, struct store_record *record)
{
    struct index_path path = {.leaf = NULL};
    void *node = index->root;
    for (unsigned level = 0; level < index->height; level++) {
        struct index_inner *inner = node;
        path.levels[level].inner = inner;
        path.levels[level].child = inner->count - 1u;
        node = inner->children[inner->count - 1];
    }
    path.leaf = node;
    path.slot = path.leaf->count;
    index_insert(index, &path, record);
}

void index_replace(struct index *index, const struct index_path *path, struct store_record *record)
{
    struct index_leaf *leaf = path->leaf;
    const struct store_record *before = leaf->records[path->slot];
    bool was_live = record_is_live(before), is_live = record_is_live(record);
    leaf->records[path->slot] = record;
    if (was_live && is_live) {
        leaf_sum_subtract(&leaf->live, before);
        leaf_sum_add(&leaf->live, record);
        int64_t growth_bytes = (int64_t)record->value_bytes - (int64_t)before->value_bytes;
        if (growth_bytes != 0) index_adjust_live(index, path, 0, growth_bytes);
    } else if (is_live) {
        index_add_live(index, path, record);
    } else if (was_live) {
        index_remove_live(index, path, before);
    }
}

/* ---- deleting a leaf at a time ---- */

struct leaf_sum index_path_leaf_sum(const struct index_path *path, struct bytes end)
{
    const struct index_leaf *leaf = path->leaf;
    struct bytes last = store_record_key(leaf->records[leaf->count - 1]);
    bool ends_before = end.size == 0 || bytes_compare(last, end) < 0;
    return ends_before && leaf_live_in(leaf, 0, path->slot) == 0 ? leaf->live : (struct leaf_sum){.count = 0};
}

void index_delete_leaf(struct index *index, const struct index_path *path, const struct leaf_deletion *deletion)
{
    struct index_leaf *leaf = path->leaf;
    CHECK(leaf->deletion.revision == 0);
    index_adjust_live(index, path, -(int)leaf->live.count, -(int64_t)leaf_live(leaf).bytes);
    leaf->live = (struct leaf_sum){.count = 0};
    leaf->deletion = *deletion;
}

void index_materialize_tombstones(struct index_leaf *leaf)
{
    if (leaf->deletion.revision == 0) return;
    struct leaf_deletion deletion = leaf->deletion;
    leaf->deletion.revision = 0;
    for (unsigned i = 0; i < leaf->count; i++) {
        if (i + PREFETCH_SLOTS < leaf->count) __builtin_prefetch(leaf->records[i + PREFETCH_SLOTS]);
        if (record_is_live(leaf->records[i])) leaf->records[i] = deletion.factory->create(&deletion, leaf->records[i]);
    }
}

store_revision index_pending_revision(const struct index_leaf *leaf)
{
    return leaf->deletion.revision;
}

/* ---- removal ---- */

void index_remove(struct index *index, struct index_path *path)
{
    struct index_leaf *leaf = path->leaf;
    CHECK(path->slot < leaf->count);
    const struct store_record *record = leaf->records[path->slot];
    if (record_is_live(record)) index_remove_live(index, path, record);
    leaf->count--;
    unsigned after = leaf->count - path->slot;
    memmove(leaf->hints + path->slot, leaf->hints + path->slot + 1, after * sizeof leaf->hints[0]);
    memmove(leaf->records + path->slot, leaf->records + path->slot + 1, after * sizeof leaf->records[0]);
    index->keys--;

    for (unsigned depth = index->height; depth-- > 0;) {
        bool is_leaf = depth + 1 == index->height;
        unsigned at = path->levels[depth].child;
        unsigned count_min = is_leaf ? LEAF_SLOTS_MIN : INNER_SLOTS_MIN;
        if (child_slot_count(index, path, depth, at) >= count_min) break;
        if (at > 0) at--;
        int left = (int)child_slot_count(index, path, depth, at);
        int right = (int)child_slot_count(index, path, depth, at + 1);
        /* Merge two nodes only if the result is at most 3/4 full. Otherwise the next few inserts could split it
           again. */
        unsigned slots = is_leaf ? INDEX_LEAF_SLOTS : INDEX_INNER_SLOTS;
        if (left + right > (int)slots * 3 / 4) {
            shift_children(index, path, depth, at, (right - left) / 2);
            break;
        }
        shift_children(index, path, depth, at, right);
    }
    while (index->height > 0 && ((struct index_inner *)index->root)->count == 1) {
        struct index_inner *root = index->root;
        index->root = root->children[0];
        index->height--;
        inner_free(index, root);
    }
}

/* ---- reading ---- */

void index_init(struct index *index)
{
    *index = (struct index){.root = NULL};
    index->root = leaf_new(index);
}

static void index_free_subtree(struct index *index, void *node, unsigned height)
{
    if (height == 0) {
        leaf_free(index, node);
        return;
    }
    struct index_inner *inner = node;
    for (unsigned i = 0; i < inner->count; i++) {
        separator_free(index, inner->separators[i]);
        index_free_subtree(index, inner->children[i], height - 1);
    }
    inner_free(index, inner);
}

void index_free(struct index *index)
{
    if (!index->root) return;
    index_free_subtree(index, index->root, index->height);
    CHECK(index->memory_bytes == 0);
    index->root = NULL;
}

struct store_record *index_find(const struct index *index, struct bytes key)
{
    work_add_key_visits(SEEK_VISITS);
    void *node = index->root;
    for (unsigned level = 0; level < index->height; level++) {
        const struct index_inner *inner = node;
        node = inner->children[inner_search(inner, key)];
    }
    struct index_leaf *leaf = node;
    bool found;
    unsigned slot = leaf_search(leaf, key, &found);
    if (!found) return NULL;
    index_materialize_tombstones(leaf);
    return leaf->records[slot];
}

/* Prefetches the cache lines of `size` bytes. */
static void prefetch_bytes(const void *data, size_t size)
{
    for (size_t at = 0; at < size; at += CACHE_LINE_BYTES) __builtin_prefetch((const uint8_t *)data + at);
}

void index_prefetch(const struct index *index, const struct bytes *keys, unsigned count)
{
    void *nodes[INDEX_PREFETCH_MAX];
    CHECK(count <= INDEX_PREFETCH_MAX);
    for (unsigned i = 0; i < count; i++) nodes[i] = index->root;
    for (unsigned level = 0; level < index->height; level++) {
        bool above_leaves = level + 1 == index->height;
        size_t searched =
            above_leaves ? offsetof(struct index_leaf, records) : offsetof(struct index_inner, separators);
        for (unsigned i = 0; i < count; i++) {
            const struct index_inner *inner = nodes[i];
            nodes[i] = inner->children[inner_search(inner, keys[i])];
            prefetch_bytes(nodes[i], searched);
        }
    }
    const struct index_leaf *leaf;
    unsigned slots[INDEX_PREFETCH_MAX];
    for (unsigned i = 0; i < count; i++) {
        leaf = nodes[i];
        slots[i] = key_hints_below(leaf->hints, leaf->count, key_hint(keys[i], leaf->prefix_bytes));
        __builtin_prefetch(&leaf->records[slots[i]]);
    }
    for (unsigned i = 0; i < count; i++) {
        leaf = nodes[i];
        if (slots[i] < leaf->count) prefetch_bytes(leaf->records[slots[i]], 2 * CACHE_LINE_BYTES);
    }
}

void index_seek(const struct index *index, struct bytes key, struct index_path *path)
{
    work_add_key_visits(SEEK_VISITS);
    void *node = index->root;
    for (unsigned level = 0; level < index->height; level++) {
        struct index_inner *inner = node;
        unsigned child = inner_search(inner, key);
        path->levels[level].inner = inner;
        path->levels[level].child = child;
        node = inner->children[child];
    }
    path->leaf = node;
    index_materialize_tombstones(path->leaf);
    path->slot = leaf_search(path->leaf, key, &path->found);
}

struct store_record *index_path_record(const struct index *index, struct index_path *path)
{
    if (path->slot < path->leaf->count) return path->leaf->records[path->slot];
    /* Advance to the next leaf: ascend to the first node with a child further right, then descend along the left
       edge. */
    unsigned level = index->height;
    while (level > 0 && path->levels[level - 1].child + 1 == path->levels[level - 1].inner->count) level--;
    if (level == 0) return NULL;
    path->levels[level - 1].child++;
    void *node = path->levels[level - 1].inner->children[path->levels[level - 1].child];
    for (; level < index->height; level++) {
        path->levels[level].inner = node;
        path->levels[level].child = 0;
        node = path->levels[level].inner->children[0];
    }
    path->leaf = node;
    path->slot = 0;
    index_materialize_tombstones(path->leaf);
    return path->leaf->records[0];
}

struct store_record *index_path_neighbor(const struct index_path *path, int distance)
{
    int slot = (int)path->slot + distance;
    return slot >= 0 && slot < path->leaf->count ? path->leaf->records[slot] : NULL;
}

void index_path_next(struct index_path *path)
{
    path->slot++;
    /* Records are scattered in memory, so prefetch the one that the scan will soon reach. */
    unsigned ahead = path->slot + PREFETCH_SLOTS;
    if (ahead < path->leaf->count) __builtin_prefetch(path->leaf->records[ahead]);
}

/* Returns the first child, from `child` on, that has live keys. Returns the number of children if there is none. */
static unsigned first_live_child(const struct index_inner *inner, unsigned child)
{
    while (child < inner->count && inner->live[child].keys == 0) child++;
    return child;
}

/* Advances to the start of the next leaf with a live key. Returns false if there is none. */
static bool path_next_live_leaf(const struct index *index, struct index_path *path)
{
    for (unsigned level = index->height; level > 0; level--) {
        struct index_inner *inner = path->levels[level - 1].inner;
        unsigned child = first_live_child(inner, path->levels[level - 1].child + 1);
        if (child == inner->count) continue;
        path->levels[level - 1].child = child;
        void *node = inner->children[child];
        for (; level < index->height; level++) {
            inner = node;
            child = first_live_child(inner, 0);
            CHECK(child < inner->count);
            path->levels[level].inner = inner;
            path->levels[level].child = child;
            node = inner->children[child];
        }
        path->leaf = node;
        path->slot = 0;
        return true;
    }
    return false;
}

struct store_record *index_path_seek_live(const struct index *index, struct index_path *path)
{
    do {
        const struct index_leaf *leaf = path->leaf;
        if (leaf->live.count == 0) continue;
        /* Fast path that avoids touching the record. */
        if (leaf->live.count == leaf->count && path->slot < leaf->count) return leaf->records[path->slot];
        for (; path->slot < leaf->count; path->slot++) {
            if (record_is_live(leaf->records[path->slot])) return leaf->records[path->slot];
        }
    } while (path_next_live_leaf(index, path));
    return NULL;
}

void index_path_prefetch(const struct index_path *path)
{
    unsigned ahead = path->slot + PREFETCH_SLOTS;
    if (ahead >= path->leaf->count) return;
    const uint8_t *record = (const uint8_t *)path->leaf->records[ahead];
    __builtin_prefetch(record, 1);
    __builtin_prefetch(record + CACHE_LINE_BYTES);
}

/* How many bytes of a record a scan prefetches. This covers a small record. For a larger one, the hardware prefetcher
   takes over. */
#define PREFETCH_VALUE_BYTES (6 * CACHE_LINE_BYTES)

void index_path_prefetch_value(const struct index_path *path)
{
    unsigned ahead = path->slot + PREFETCH_SLOTS;
    if (ahead >= path->leaf->count) return;
    const uint8_t *record = (const uint8_t *)path->leaf->records[ahead];
    for (size_t offset = 0; offset < PREFETCH_VALUE_BYTES; offset += CACHE_LINE_BYTES)
        __builtin_prefetch(record + offset);
}

uint32_t index_first(const struct index *index, const struct store_record **out, uint32_t max)
{
    uint32_t count = 0;
    struct index_path path;
    index_seek(index, bytes_of(NULL, 0), &path);
    while (count < max && index_path_record(index, &path) != NULL) {
        uint32_t left = path.leaf->count - path.slot, copied = MIN(left, max - count);
        memcpy(out + count, path.leaf->records + path.slot, copied * sizeof out[0]);
        path.slot += copied;
        count += copied;
    }
    work_add(count);
    return count;
}

uint64_t index_count_below(const struct index *index, struct bytes key)
{
    struct index_path path;
    index_seek(index, key, &path);
    uint64_t live = leaf_live_in(path.leaf, 0, path.slot);
    for (unsigned level = 0; level < index->height; level++) {
        live += inner_live(path.levels[level].inner, path.levels[level].child).keys;
    }
    return live;
}

struct key_totals index_totals_below(const struct index *index, struct bytes key)
{
    struct index_path path;
    index_seek(index, key, &path);
    struct key_totals live = {0};
    for (unsigned i = 0; i < path.slot; i++) {
        const struct store_record *record = path.leaf->records[i];
        if (record_is_live(record)) totals_add(&live, (struct key_totals){1, store_payload_bytes(record)});
    }
    work_add_key_visits(path.slot);

    for (unsigned level = 0; level < index->height; level++) {
        totals_add(&live, inner_live(path.levels[level].inner, path.levels[level].child));
    }
    return live;
}

/* Subtracts `part` from *offset, unless it exceeds it in keys or in bytes. Returns false in that case. */
static bool totals_skip(struct key_totals *offset, struct key_totals part)
{
    if (part.keys > offset->keys || part.bytes > offset->bytes) return false;
    offset->keys -= part.keys;
    offset->bytes -= part.bytes;
    return true;
}

struct store_record *index_select(const struct index *index, struct key_totals offset)
{
    if (index->live <= offset.keys && index->live_bytes <= offset.bytes) return NULL;
    const void *node = index->root;
    for (unsigned level = 0; level < index->height; level++) {
        const struct index_inner *inner = node;
        unsigned child = 0;
        while (totals_skip(&offset, inner->live[child])) child++;
        node = inner->children[child];
    }

    const struct index_leaf *leaf = node;
    for (unsigned slot = 0;; slot++) {
        struct store_record *record = leaf->records[slot];
        work_add_key_visits(1);
        if (!record_is_live(record)) continue;
        if (!totals_skip(&offset, (struct key_totals){1, store_payload_bytes(record)})) return record;
    }
}

/* ---- verifying ---- */

struct index_verifier {
    const struct store_record *last; /* the previous record in key order */
    uint64_t keys;
    uint64_t memory_bytes;
};

static void index_verify_bounds(struct bytes key, const struct separator *low, const struct separator *high,
                                uint32_t prefix)
{
    CHECK(!low || bytes_compare(separator_bytes(low), key) <= 0);
    CHECK(!high || bytes_compare(key, separator_bytes(high)) < 0);
    CHECK(prefix == 0 || (low && key_common_prefix(separator_bytes(low), key) >= prefix));
}

static struct key_totals index_verify_leaf(struct index_verifier *verifier, const struct index_leaf *leaf,
                                           const struct separator *low, const struct separator *high)
{
    struct leaf_sum live = {.count = 0};
    for (unsigned i = 0; i < leaf->count; i++) {
        const struct store_record *record = leaf->records[i];
        struct bytes key = store_record_key(record);
        index_verify_bounds(key, low, high, leaf->prefix_bytes);
        CHECK(leaf->hints[i] == key_hint(key, leaf->prefix_bytes));
        CHECK(!verifier->last || bytes_compare(store_record_key(verifier->last), key) < 0);
        verifier->last = record;
        if (record_is_live(record) && leaf->deletion.revision == 0) leaf_sum_add(&live, record);
    }
    CHECK(leaf->count <= INDEX_LEAF_SLOTS);
    CHECK(leaf->live.count == live.count && leaf->live.leased == live.leased);
    CHECK(leaf->live.key_bytes == live.key_bytes && leaf->live.value_bytes == live.value_bytes);
    verifier->keys += leaf->count;
    verifier->memory_bytes += sizeof *leaf;
    return leaf_live(leaf);
}

/* Verifies a node, and returns the totals of its live keys. */
static struct key_totals index_verify_node(struct index_verifier *verifier, const void *node, unsigned height,
                                           const struct separator *low, const struct separator *high)
{
    if (height == 0) {
        CHECK(((const struct index_leaf *)node)->count > 0);
        return index_verify_leaf(verifier, node, low, high);
    }
    const struct index_inner *inner = node;
    CHECK(inner->count >= 2 && inner->count <= INDEX_INNER_SLOTS);
    CHECK(!inner->separators[0]);
    verifier->memory_bytes += sizeof *inner;
    struct key_totals live = {0};
    for (unsigned i = 0; i < inner->count; i++) {
        if (i > 0) {
            struct bytes separator = separator_bytes(inner->separators[i]);
            index_verify_bounds(separator, low, high, inner->prefix_bytes);
            CHECK(inner->hints[i] == key_hint(separator, inner->prefix_bytes));
            verifier->memory_bytes += sizeof(struct separator) + separator.size;
        }
        struct key_totals below =
            index_verify_node(verifier, inner->children[i], height - 1, i > 0 ? inner->separators[i] : low,
                              i + 1u < inner->count ? inner->separators[i + 1] : high);
        CHECK(inner->live[i].keys == below.keys && inner->live[i].bytes == below.bytes);
        totals_add(&live, below);
    }
    return live;
}

void index_verify(const struct index *index)
{
    struct index_verifier verifier = {.last = NULL};
    struct key_totals live = index->height == 0 ? index_verify_leaf(&verifier, index->root, NULL, NULL)
                                                : index_verify_node(&verifier, index->root, index->height, NULL, NULL);
    CHECK(live.keys == index->live && live.bytes == index->live_bytes);
    CHECK(verifier.keys == index->keys);
    CHECK(verifier.memory_bytes == index->memory_bytes);
}
