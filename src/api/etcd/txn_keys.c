#include "api/etcd/txn_keys.h"

#include "base/sort.h"
#include "base/work.h"

/* The work limit for the duplicate key check. Realistic transactions stay far below it. */
#define DUPLICATE_CHECK_WORK_MAX (4u * WORK_STEP_MAX)

/* Sorted, without duplicates. */
struct key_set {
    const struct bytes **keys;
    size_t count;
};

/* The keys from `first` up to, but not including, `end`. The spans of a set are sorted, and none contains another. */
struct delete_span {
    struct bytes first, end;
    bool one; /* only the key `first` */
};

struct span_set {
    const struct delete_span **spans;
    size_t count;
};

struct touched {
    struct key_set puts;
    struct span_set deletes;
};

static int by_bytes(const void *a, const void *b, const void *user)
{
    (void)user;
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

static int by_first(const void *a, const void *b, const void *user)
{
    (void)user;
    return bytes_compare(((const struct delete_span *)a)->first, ((const struct delete_span *)b)->first);
}

static bool span_reaches(const struct delete_span *span, struct bytes key)
{
    return span->one ? bytes_compare(key, span->first) <= 0 : bytes_compare(key, span->end) < 0;
}

/* Returns true if the key is in one of the spans. */
static bool span_set_covers(const struct span_set *set, struct bytes key)
{
    size_t low = 0, high = set->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (bytes_compare(set->spans[middle]->first, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low > 0 && span_reaches(set->spans[low - 1], key);
}

static bool key_set_contains(const struct key_set *set, const struct bytes *key)
{
    size_t low = 0, high = set->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = bytes_compare(*set->keys[middle], *key);
        if (order == 0) return true;
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return false;
}

/* Removes the spans that are contained in others. The set must be sorted. */
static void span_set_tidy(struct span_set *set)
{
    size_t kept = 0;
    for (size_t i = 0; i < set->count; i++) {
        const struct delete_span *span = set->spans[i], *last = kept > 0 ? set->spans[kept - 1] : NULL;
        bool begins_inside = last != NULL && span_reaches(last, span->first);
        if (begins_inside && (span->one || (!last->one && bytes_compare(span->end, last->end) <= 0))) continue;
        set->spans[kept++] = span;
    }
    set->count = kept;
}

/* Returns the union of two sets, either of which may be empty. */
static struct span_set span_set_union(struct arena *arena, const struct span_set *a, const struct span_set *b)
{
    if (b->count == 0) return *a;
    struct span_set both = {.spans = arena_alloc(arena, (a->count + b->count) * sizeof both.spans[0])};
    work_add((a->count + b->count) * WORK_COMPARE);
    size_t i = 0, j = 0;
    while (i < a->count || j < b->count) {
        bool takes_a = j == b->count || (i < a->count && by_first(a->spans[i], b->spans[j], NULL) <= 0);
        both.spans[both.count++] = takes_a ? a->spans[i++] : b->spans[j++];
    }
    span_set_tidy(&both);
    return both;
}

static struct key_set key_set_union(struct arena *arena, const struct key_set *a, const struct key_set *b)
{
    if (b->count == 0) return *a;
    struct key_set both = {.keys = arena_alloc(arena, (a->count + b->count) * sizeof both.keys[0])};
    work_add((a->count + b->count) * WORK_COMPARE);
    size_t i = 0, j = 0;
    while (i < a->count || j < b->count) {
        int order = i == a->count ? 1 : j == b->count ? -1 : bytes_compare(*a->keys[i], *b->keys[j]);
        both.keys[both.count++] = order <= 0 ? a->keys[i] : b->keys[j];
        i += order <= 0;
        j += order >= 0;
    }
    return both;
}

/* Returns true if one of the keys is deleted, or is in `puts` but not in `excused` (which may be NULL). */
static bool keys_conflict(const struct key_set *keys, const struct touched *touched, const struct key_set *excused)
{
    for (size_t i = 0; i < keys->count; i++) {
        if (key_set_contains(&touched->puts, keys->keys[i]) &&
            (excused == NULL || !key_set_contains(excused, keys->keys[i])))
            return true;
        if (span_set_covers(&touched->deletes, *keys->keys[i])) return true;
    }
    return false;
}

static struct span_set own_deletes(struct arena *arena, const struct txn_op *ops, uint32_t count)
{
    struct span_set set = {.spans = arena_alloc(arena, (count + 1) * sizeof set.spans[0])};
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind != TXN_DELETE) continue;
        const struct delete_request *delete = &ops[i].delete;
        /* As in etcd, an end of "\0" doesn't mean 'all keys from this one on' here, so such a delete covers nothing. */
        if (delete->range_end.size > 0 && bytes_compare(delete->key, delete->range_end) >= 0) continue;
        struct delete_span *span = arena_alloc(arena, sizeof *span);
        *span =
            (struct delete_span){.first = delete->key, .end = delete->range_end, .one = delete->range_end.size == 0};
        set.spans[set.count++] = span;
    }
    sort_pointers((const void **)set.spans, set.count, by_first, NULL);
    span_set_tidy(&set);
    return set;
}

/* Collects the keys of the puts directly in this list. Returns false if there are duplicates. */
static bool own_puts(struct arena *arena, const struct txn_op *ops, uint32_t count, struct key_set *out)
{
    *out = (struct key_set){.keys = arena_alloc(arena, (count + 1) * sizeof out->keys[0])};
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind == TXN_PUT) out->keys[out->count++] = &ops[i].put.key;
    }
    sort_pointers((const void **)out->keys, out->count, by_bytes, NULL);
    for (size_t i = 1; i < out->count; i++) {
        if (bytes_equal(*out->keys[i - 1], *out->keys[i])) return false;
    }
    return true;
}

/* Collects the changed keys. Returns false if a key is changed twice, or if the work limit is reached. */
static bool collect_changed_keys(struct arena *arena, const struct txn_op *ops, uint32_t count, uint64_t work_end,
                                 struct touched *out)
{
    *out = (struct touched){.deletes = own_deletes(arena, ops, count)};
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind != TXN_NESTED) continue;
        if (work_done() >= work_end) return false;
        const struct txn *nested = &ops[i].nested;
        struct touched then, otherwise;
        if (!collect_changed_keys(arena, nested->success, nested->success_count, work_end, &then)) return false;
        if (!collect_changed_keys(arena, nested->failure, nested->failure_count, work_end, &otherwise)) return false;
        if (keys_conflict(&then.puts, out, NULL)) return false;
        out->puts = key_set_union(arena, &out->puts, &then.puts);
        if (keys_conflict(&otherwise.puts, out, &then.puts)) return false;
        out->puts = key_set_union(arena, &out->puts, &otherwise.puts);
        /* The deletes are added only now, because one branch may put a key that the other one deletes. As in etcd, a
           delete doesn't conflict with puts before it. */
        out->deletes = span_set_union(arena, &out->deletes, &then.deletes);
        out->deletes = span_set_union(arena, &out->deletes, &otherwise.deletes);
    }
    struct key_set own;
    if (!own_puts(arena, ops, count, &own) || keys_conflict(&own, out, NULL)) return false;
    out->puts = key_set_union(arena, &out->puts, &own);
    return true;
}

enum etcd_txn_keys etcd_txn_keys(const struct txn *txn, struct arena *arena)
{
    struct touched touched;
    uint64_t work_end = work_done() + DUPLICATE_CHECK_WORK_MAX;
    bool are_distinct = collect_changed_keys(arena, txn->success, txn->success_count, work_end, &touched) &&
                        collect_changed_keys(arena, txn->failure, txn->failure_count, work_end, &touched);
    if (are_distinct) return ETCD_TXN_KEYS_DISTINCT;
    return work_done() < work_end ? ETCD_TXN_KEYS_CHANGED_TWICE : ETCD_TXN_KEYS_TOO_MANY;
}
