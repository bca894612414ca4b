#include "base/hash_table.h"

#include "base/check.h"
#include "base/mem.h"

#define BUCKETS_MIN 16u /* a power of two */

/* Returns the largest power of two that is at most `number`, which must not be 0. */
static size_t power_of_two_within(size_t number)
{
    return (size_t)1 << (63 - __builtin_clzll(number));
}

static struct hash_link **bucket_of(const struct hash_table *table, uint64_t hash)
{
    size_t power = power_of_two_within(table->bucket_count);
    size_t index = hash & (2 * power - 1);
    return &table->buckets[index < table->bucket_count ? index : index - power];
}

void hash_table_free(struct hash_table *table)
{
    mem_free(table->buckets);
    *table = (struct hash_table){0};
}

struct hash_link *hash_table_chain(const struct hash_table *table, uint64_t hash)
{
    return table->count == 0 ? NULL : *bucket_of(table, hash);
}

/* Adds a bucket, and moves the entries that now map to it out of their old bucket. Both chains keep their order. */
static void split_bucket(struct hash_table *table, uint64_t (*hash_of)(const struct hash_link *link, uint64_t seed),
                         uint64_t seed)
{
    size_t added = table->bucket_count++;
    size_t power = power_of_two_within(added);
    if (added == power) table->buckets = mem_realloc(table->buckets, 2 * power * sizeof table->buckets[0]);

    struct hash_link **from = &table->buckets[added - power];
    struct hash_link **to = &table->buckets[added];
    while (*from != NULL) {
        struct hash_link *link = *from;
        if (hash_of(link, seed) & power) {
            *from = link->next;
            *to = link;
            to = &link->next;
        } else {
            from = &link->next;
        }
    }
    *to = NULL;
}

void hash_table_insert(struct hash_table *table, struct hash_link *link,
                       uint64_t (*hash_of)(const struct hash_link *link, uint64_t seed), uint64_t seed)
{
    if (table->bucket_count == 0) {
        table->buckets = mem_alloc_zero(BUCKETS_MIN * sizeof table->buckets[0]);
        table->bucket_count = BUCKETS_MIN;
    } else if (table->count == table->bucket_count) {
        split_bucket(table, hash_of, seed);
    }

    struct hash_link **bucket = bucket_of(table, hash_of(link, seed));
    link->next = *bucket;
    *bucket = link;
    table->count++;
}

void hash_table_remove(struct hash_table *table, struct hash_link *link, uint64_t hash)
{
    CHECK(table->count > 0);
    struct hash_link **at = bucket_of(table, hash);
    for (; *at != link; at = &(*at)->next) CHECK(*at != NULL);
    *at = link->next;
    table->count--;
}

/* Undoes the last split. */
static void merge_bucket(struct hash_table *table)
{
    size_t removed = --table->bucket_count;
    size_t power = power_of_two_within(removed);

    struct hash_link **end = &table->buckets[removed - power];
    while (*end != NULL) end = &(*end)->next;
    *end = table->buckets[removed];

    if (removed == power) table->buckets = mem_realloc(table->buckets, power * sizeof table->buckets[0]);
}

void hash_table_shrink(struct hash_table *table)
{
    if (table->count == 0) hash_table_free(table);
    while (table->bucket_count > BUCKETS_MIN && table->bucket_count > 2 * table->count) merge_bucket(table);
}

struct hash_link *hash_table_next(const struct hash_table *table, struct hash_cursor *cursor)
{
    while (cursor->next == NULL) {
        if (cursor->next_bucket == table->bucket_count) return NULL;
        cursor->next = table->buckets[cursor->next_bucket++];
    }
    struct hash_link *link = cursor->next;
    cursor->next = link->next;
    return link;
}

size_t hash_table_memory_bytes(const struct hash_table *table)
{
    if (table->bucket_count == 0) return 0;
    return 2 * power_of_two_within(table->bucket_count - 1) * sizeof table->buckets[0];
}
